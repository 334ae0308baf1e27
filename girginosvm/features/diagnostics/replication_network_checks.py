"""The check of the separate network for replicated disks."""

from __future__ import annotations

from typing import Final

from girginosvm.features.diagnostics.facts import Facts
from girginosvm.features.diagnostics.messages import check_result
from girginosvm.features.diagnostics.responses import Check

_NAME: Final = "replication-network"


def check_replication_network(facts: Facts) -> list[Check]:
    """The host has its ``replication_address``, and all nodes for VMs can use that network with it."""
    network = facts.replication_network
    if network is None:
        return []
    address, names = network.address, ", ".join(network.nodes_outside)
    if not network.is_on_host:
        return [check_result(_NAME, "warn", "replication-network.missing", "replication-network", address=address)]
    if names:
        return [check_result(_NAME, "warn", "replication-network.partial", "replication-network", names=names)]
    return [check_result(_NAME, "ok", "replication-network.ok", address=address)]
