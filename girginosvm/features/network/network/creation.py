"""Stores a new network. All versions of the commands that create one share these steps."""

from __future__ import annotations

import itertools
from typing import Any, Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import ensure_project
from girginosvm.features.network.network import shared_bridges
from girginosvm.features.network.network.records import NetworkDefinition, network_named, networks_on_bridge
from girginosvm.state.tx import Tx

_MAX_NETWORKS: Final = 65535


def require_free_names(tx: Tx, definition: NetworkDefinition) -> None:
    """Raise Conflict ``network-exists`` if another network has the name, or has the bridge and cannot share it."""
    named = network_named(tx, definition.name)
    for other in [named] if named else networks_on_bridge(tx, definition.bridge):
        detail = phrase("network {name} already exists, on bridge {bridge}", name=other.name, bridge=other.bridge)
        if named:
            raise Conflict("network-exists", detail)
        if obstacle := shared_bridges.find_sharing_obstacle(tx, definition, other):
            raise Conflict("network-exists", detail, hint=obstacle)


def free_number(tx: Tx) -> int:
    """Choose the number of a new network.

    Numbers are used again as late as possible, because an unreachable node may still have a deleted VPC.
    """
    first = tx.index % _MAX_NETWORKS
    for number in itertools.chain(range(first + 1, _MAX_NETWORKS + 1), range(1, first + 1)):
        if tx.one("SELECT 1 FROM network WHERE number = ?", (number,)) is None:
            return number
    raise Conflict(
        "network-taken",
        phrase("the cluster has {max_networks} networks; delete unused ones", max_networks=f"{_MAX_NETWORKS:,}"),
    )


def insert_network(tx: Tx, *, name: str, bridge: str, **columns: Any) -> str:
    """Insert the row of a network, log that, and return its ID. All networks on one bridge get the same number."""
    if others := networks_on_bridge(tx, bridge):
        columns["number"] = others[0].number
    network = tx.new_id()
    tx.insert("network", id=network, created_index=tx.index, name=name, bridge=bridge, **columns)
    ensure_project(tx, columns.get("project", ""))
    tx.event("network.added", "network", network, event_text("network.added", name=name, bridge=bridge))
    return network
