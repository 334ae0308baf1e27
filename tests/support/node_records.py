"""Adds nodes, pools and VMs to an engine."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.core.parsing.units import GIB
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.storage.pool.commands import ReportPool
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.feature_engine import FACTS, NODE, Engine


def find_pool(engine: Engine, name: str = "default") -> str:
    """The id of a pool."""
    return str(engine.rows("SELECT id FROM pool WHERE name = ?", name)[0]["id"])


def add_node(engine: Engine, node: str, *, memory_gb: int = 16, os: str = FACTS.os, **fields: Any) -> None:
    """Report a node. Its name is its id, or ``h1`` for the engine's own node."""
    facts = msgspec.structs.replace(FACTS, os=os, memory_bytes=memory_gb * GIB, firmwares=fields.pop("firmwares", ()))
    name = "h1" if node == NODE else node
    engine.run(ReportNode(node=node, name=name, facts=facts, **fields), node=node)


def add_pool(engine: Engine, node: str, *, free_gb: int = 200, pool: str = "default", **fields: Any) -> None:
    """Report a pool on a node."""
    size = free_gb * GIB
    values = {"capacity_bytes": size, "free_bytes": size, "allocated_bytes": 0} | fields
    engine.run(ReportPool(pool=find_pool(engine, pool), node=node, **values), node=node)


def create_cluster(engine: Engine, *nodes: str) -> str:
    """Create a cluster of n1 and these nodes, each with 16 GiB of memory and a pool of 200 GiB. Returns the id of an
    image."""
    image = engine.furnish()
    for node in nodes:
        add_node(engine, node)
        add_pool(engine, node)
    return image


def create_vm(engine: Engine, name: str, **fields: Any) -> dict[str, Any]:
    """Create a VM from the first image on the first network. Returns the command's result."""
    ids = {
        table: engine.rows(f"SELECT id FROM {table} ORDER BY created_index")[0]["id"] for table in ("image", "network")
    }
    result: dict[str, Any] = engine.run(CreateVm(**({"name": name, "pool": find_pool(engine), **ids} | fields)))
    return result
