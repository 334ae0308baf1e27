"""Stores the last reports of the nodes on the redundancy of Ceph, and says whether Ceph can do without a host."""

from __future__ import annotations

from typing import Annotated, Final, Literal, cast

import msgspec

from girginosvm.core.storage.ceph_redundancy import HostPart, Redundancy
from girginosvm.core.storage.shared import CephSettings
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.host_turns import last_turn_end_ms
from girginosvm.features.storage.shared_pool import service
from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pools
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_Reason = tuple[Literal["ceph-degraded", "ceph-quorum", "ceph-unknown"], Message]
# Ceph needs about 25 s to notice that a host has failed.
_NOTICE_MS: Final = 60_000
_JUST_LOST: Final = """SELECT node FROM node_away JOIN ceph_host USING (node)
  WHERE pool = ? AND node <> ? AND part <> 'none' AND since_ms > ? ORDER BY node"""


class RedundancyReport(Redundancy, frozen=True, kw_only=True):
    """``asked_ms`` is the time of the last log entry that the node had before it asked Ceph."""

    asked_ms: Annotated[int, msgspec.Meta(ge=0, le=2**47)]


class _Stored(Record, frozen=True, kw_only=True):
    failed_checks: str
    asked_ms: int


@since(level=5, before=lambda *_, **__: cast("RedundancyReport | None", None))
def news(reader: Reader, pool: str, node: str, found: Redundancy, asked_ms: int) -> RedundancyReport | None:
    """Return the report about what a node has found, or None if the database has that, and needs no newer one."""
    stored = _current(reader, pool)
    if stored and (stored.failed_checks, _part(reader, pool, node)) == (", ".join(found.failed_checks), found.part):
        return None
    return RedundancyReport(failed_checks=found.failed_checks, part=found.part, asked_ms=asked_ms)


def store(tx: Tx, pool: str, node: str, report: RedundancyReport) -> None:
    """Store a report. Its checks do not replace those of a node that has asked later."""
    tx.execute("INSERT OR REPLACE INTO ceph_host VALUES (?, ?, ?)", (pool, node, report.part))
    tx.execute(
        "INSERT INTO ceph_redundancy VALUES (?, ?, ?) ON CONFLICT DO UPDATE "
        "SET failed_checks = excluded.failed_checks, asked_ms = excluded.asked_ms WHERE excluded.asked_ms >= asked_ms",
        (pool, ", ".join(report.failed_checks), min(report.asked_ms, tx.log_time_ms)),
    )


@since(level=5, before=lambda *_: list[_Reason]())
def reasons_to_stay_up(reader: Reader, node: str, name: str) -> list[_Reason]:
    """Return a code and a reason for each Ceph cluster that cannot do without the host of the member ``name``."""
    reasons: dict[str, _Reason] = {}
    for pool in shared_pools(reader):
        if isinstance(settings := pool.settings, CephSettings) and (reason := _reason(reader, pool, node, name)):
            reasons.setdefault(settings.fsid or pool.id, reason)
    return list(reasons.values())


def _reason(reader: Reader, pool: SharedPool, node: str, name: str) -> _Reason | None:
    """A host that has not reported its part, such as a witness, may have daemons. Stopped ones may start unseen."""
    part = _part(reader, pool.id, node)
    if part == "none" or (part == "stopped" and service.reaches(reader, pool.id, node)):
        return None
    runs = phrase("Ceph may run on {node}", node=name)
    if part in ("running", "quorum"):
        runs = phrase("Ceph runs on {node}", node=name)
    stored = _current(reader, pool.id)
    if not service.reaching_nodes(reader, pool.id):
        text = phrase(
            "{runs}, and no node reaches storage pool {pool} to ask for its health", runs=runs, pool=pool.name
        )
        return "ceph-unknown", text
    if stored and stored.failed_checks:
        text = phrase("{runs}, and lacks redundancy: {checks}", runs=runs, checks=stored.failed_checks)
        return "ceph-degraded", text
    if part == "quorum" and reader.one("SELECT 1 FROM node WHERE id <> ? LIMIT 1", (node,)):
        return "ceph-quorum", phrase("the monitors of Ceph would have no quorum without {node}", node=name)
    if lost := reader.value(_JUST_LOST, (pool.id, node, reader.log_time_ms - _NOTICE_MS)):
        text = phrase(
            "{runs}, and may not have noticed yet that {other} is unreachable", runs=runs, other=node_name(reader, lost)
        )
        return "ceph-unknown", text
    if stored is None:
        return "ceph-unknown", phrase("{runs}, and has not reported its health since a host last came back", runs=runs)
    return None


def _part(db: Database, pool: str, node: str) -> HostPart:
    return db.value("SELECT part FROM ceph_host WHERE pool = ? AND node = ?", (pool, node)) or "unknown"


def _current(db: Database, pool: str) -> _Stored | None:
    """Return the stored checks, unless a host has returned since Ceph was asked."""
    returned_ms = max(db.value("SELECT ifnull(max(at_ms), 0) FROM node_return"), last_turn_end_ms(db))
    return db.load_one(_Stored, "SELECT * FROM ceph_redundancy WHERE pool = ? AND asked_ms >= ?", (pool, returned_ms))
