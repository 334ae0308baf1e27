"""Other features use these functions to keep the reserved memory free when a replicated VM is added, grows or moves.

Other VMs need nothing of this, since placement reads the reserve of each node by itself.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Final, Literal

import msgspec

from girginosvm.core.errors import ResourceExhausted
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.capabilities import IDLE_HUGE_PAGES
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_sql
from girginosvm.features.cluster.node.reserved_memory import RESERVE_HINT, reserved_bytes
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.reserve.schema import RESERVES_SQL, SHARES_SQL
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

Scope = Literal["node", "domain", "none"]
SCOPE_HELP: Final = "Reserve memory for the failure of any one node or of any one failure domain, or reserve none."
UNUSED_SQL: Final = f"""SELECT id AS node, node.memory_bytes - reserve_bytes - ifnull(load.memory_bytes, 0)
    - ifnull(idle.bytes, 0) + {overcommit_sql("node")} AS bytes
  FROM node LEFT JOIN node_load load ON load.node = id LEFT JOIN ({IDLE_HUGE_PAGES}) idle ON idle.node = id"""


def load_scope(db: Database) -> Scope:
    """Return the kind of failure for which memory is reserved. It is ``none`` below feature level 3."""
    scope: Scope = db.value("SELECT scope FROM reserve_policy WHERE id = 1") or "none"
    return scope


def is_inherited(db: Database) -> bool:
    """Whether no memory is reserved only because the cluster has had replicated disks before its upgrade."""
    return bool(db.value("SELECT inherited FROM reserve_policy WHERE id = 1"))


def set_scope(tx: Tx, scope: Scope) -> None:
    """Set the kind of failure for which memory is reserved. Nodes that lack this memory keep their VMs."""
    if tx.execute("UPDATE reserve_policy SET scope = ?1, inherited = 0 WHERE scope <> ?1 OR inherited", (scope,)):
        tx.event("cluster.reserve-set", "cluster", "", event_text(f"cluster.reserve-set.{scope}"))


def unused_memory(db: Database) -> dict[str, int]:
    """Return the bytes of memory that no VM has, by node. The reserve is a part of them."""
    return db.mapping(f"{UNUSED_SQL} ORDER BY id")


def taken_over(db: Database, node: str, scope: Scope) -> dict[str, int]:
    """Return the memory that each standby node would take over if ``node`` failed; for the scope ``domain``, together
    with its failure domain."""
    domain = db.value("SELECT domain FROM node_domain WHERE node = ?", (node,)) if scope == "domain" else None
    sources = "vm.node IN (SELECT ?1 UNION SELECT node FROM node_domain WHERE domain = ?2)"
    return db.mapping(
        f"SELECT node, sum(bytes) FROM ({SHARES_SQL.format(condition=sources)}) "
        "WHERE source = ?1 OR unit = 'domain ' || ?2 GROUP BY node ORDER BY node",
        (node, domain),
    )


def kept_from_copy(db: Database, node: str) -> dict[str, int]:
    """Return the reserved memory that a VM of ``node`` cannot count on when it gets a standby node, by candidate.

    It shares the reserve with the VMs of other nodes, so only those count that would fail over together with it.
    """
    scope = load_scope(db)
    return {} if scope == "none" else taken_over(db, node, scope)


def kept_from_move(db: Database, vm: str, standby: str, *, moved: Collection[str] = ()) -> int:
    """Return the reserved memory that a replicated VM may not use when it moves to its standby node.

    That is the reserve without this VM. It is nothing if the reserve shrinks by all that the VM takes, since such a
    move makes no shortage worse. The VMs in ``moved`` count as having moved already.
    """
    if not reserved_bytes(db, standby):
        return 0
    before, after = (_reserve_without(db, standby, vms) for vms in (sorted(moved), sorted({*moved, vm})))
    size_bytes = db.value("SELECT memory_bytes FROM vm WHERE id = ?", (vm,))
    return 0 if after + size_bytes <= before else after


def _reserve_without(db: Database, standby: str, vms: list[str]) -> int:
    reserves = RESERVES_SQL.format(condition="r.node = ? AND r.vm NOT IN (SELECT value FROM json_each(?))")
    sql = f"SELECT {load_scope(db)}_bytes FROM ({reserves})"
    return db.value(sql, (standby, msgspec.json.encode(vms).decode())) or 0


@contextmanager
def keeping_reserve(tx: Tx, vm: str) -> Iterator[None]:
    """Raise ResourceExhausted ``memory-short`` if the block enlarges a VM beyond what its standby node can reserve."""
    node = tx.value("SELECT node FROM vm WHERE id = ?", (vm,))
    standbys = protections.other_nodes(tx, vm, node)
    before = kept_from_copy(tx, node) if standbys else {}
    yield
    after = kept_from_copy(tx, node) if standbys else {}
    for standby in standbys:
        needed_bytes = after.get(standby, 0)
        if needed_bytes <= before.get(standby, 0):
            continue
        unused_bytes = unused_memory(tx).get(standby, 0)
        if needed_bytes > unused_bytes:
            detail = phrase(
                "standby node {node} would have to reserve {needed} of memory for a failover, and has {free}",
                node=nodes.node_name(tx, standby),
                needed=format_size(needed_bytes),
                free=format_size(max(0, unused_bytes)),
            )
            raise ResourceExhausted("memory-short", detail, hint=RESERVE_HINT)
