"""What is wrong with a pool on a LUN that its nodes still reach. Alerts and `doctor` share these findings."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, Literal, NamedTuple

from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.cluster.node.service import node_names
from girginosvm.features.monitoring.alert.rules.rule import HOUR_MS, command, first_names
from girginosvm.features.storage.lun_pool.records import LunNode, lun_nodes
from girginosvm.features.storage.shared_pool import service
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# Arrays limit the number of registrations, and each new login leaves one behind.
_MANY_STALE_REGISTRATIONS: Final = 32
_FORGOTTEN_IS_NEWS_MS: Final = HOUR_MS
_NODE_FENCES: Final = """SELECT node, problem FROM disk_client
  WHERE state = 'fencing' AND pool = ? AND vm = '' ORDER BY since_ms, node"""
# A volume counts only while another node waits for it: the guests of an absent node may still run.
_HOLDERS: Final = """SELECT node FROM lun_turn WHERE pool = ?1
  UNION SELECT node FROM lun_volume WHERE pool = ?1 AND asked_ms > 0 ORDER BY 1"""


class LunFinding(NamedTuple):
    """``setup`` is how the administrator has set the LUN up, and raises no alert of its own."""

    kind: Literal["forgotten", "waiting", "degraded", "setup"]
    text: Message
    advice: Message


def lun_findings(db: Reader, pool: SharedPool, now_ms: int) -> list[LunFinding]:
    """Return the findings about a claimed pool on a LUN, the worst first. Any other pool has none."""
    if pool.kind.fence != "reservation" or not pool.is_claimed:
        return []
    rows, reaching = lun_nodes(db, pool.id), service.reaching_nodes(db, pool.id)
    current = [row for row in rows if row.node in reaching]  # the reports of the others may be old
    return [*_forgotten(db, pool, now_ms), *_waits(db, pool), *_degraded(pool, current, rows), *_setup(pool, current)]


def _forgotten(db: Reader, pool: SharedPool, now_ms: int) -> Iterator[LunFinding]:
    at_ms = db.value("SELECT forgotten_at_ms FROM lun_state WHERE pool = ?", (pool.id,))
    if at_ms and now_ms < at_ms + _FORGOTTEN_IS_NEWS_MS:
        yield LunFinding(
            "forgotten",
            phrase("the array has lost the reservation of the LUN, so a fenced host could write for a moment"),
            phrase("find the cause in the log of the array; if a host was fenced, check the disks of its former VMs"),
        )


def _waits(db: Reader, pool: SharedPool) -> Iterator[LunFinding]:
    names, absent, fences = node_names(db), absent_nodes(db), db.all(_NODE_FENCES, (pool.id,))
    for row in fences:
        text = phrase(
            "node {node} is not fenced yet: {why}",
            node=names.get(row["node"], row["node"]),
            why=row["problem"] or phrase("no node has reported on that fence"),
        )
        yield LunFinding("waiting", text, command(f"girginosvm storage pool check {pool.name}"))
    admitted = db.column(
        "SELECT node FROM disk_client WHERE vm = '' AND pool = ? AND state = 'open' ORDER BY node", (pool.id,)
    )
    for node in db.column(_HOLDERS, (pool.id,)):
        if node in absent and node in admitted:
            text = phrase("changes of disks wait for node {node}, which is unreachable", node=names[node])
            advice = phrase(
                "bring that node back, or pause its VMs in this pool: girginosvm storage pool fence {name} {node}",
                name=pool.name,
                node=names[node],
            )
            yield LunFinding("waiting", text, advice)


def _degraded(pool: SharedPool, current: list[LunNode], rows: list[LunNode]) -> Iterator[LunFinding]:
    if impaired := [row for row in current if row.paths_up < row.paths]:
        nodes = first_names(f"{row.name} ({row.paths_up}/{row.paths})" for row in impaired)
        yield LunFinding(
            "degraded",
            phrase("only some paths to the LUN are up: {nodes}", nodes=nodes),
            phrase("check the cables, the switches and the ports of the array; on the host: multipath -ll"),
        )
    sized = [row for row in current if row.size_bytes]
    if smaller := [row for row in sized if row.size_bytes < max(each.size_bytes for each in sized)]:
        text = phrase(
            "the pool cannot grow, because these nodes still see a smaller LUN: {nodes}",
            nodes=first_names(f"{row.name} ({format_size(row.size_bytes)})" for row in smaller),
        )
        advice = phrase("on these hosts, rescan the paths, and run: multipathd resize map NAME")
        yield LunFinding("degraded", text, advice)
    count, paths = max((row.registrations for row in current), default=0), sum(row.paths for row in rows)
    if count >= paths + _MANY_STALE_REGISTRATIONS:
        text = phrase(
            "the LUN has {count} registrations for {paths} paths, and arrays limit their number",
            count=count,
            paths=paths,
        )
        advice = phrase(
            "for each node in turn, move its VMs away, and run: girginosvm storage pool fence {name} NODE",
            name=pool.name,
        )
        yield LunFinding("degraded", text, advice)


def _setup(pool: SharedPool, current: list[LunNode]) -> Iterator[LunFinding]:
    if service.manual_failover_reason(pool):
        yield LunFinding(
            "setup",
            phrase("the array has TAS=0, so its VMs do not fail over automatically"),
            phrase("set TAS on the array, and run: girginosvm storage pool check {name}", name=pool.name),
        )
    if single := [row.name for row in current if row.paths == 1]:
        yield LunFinding(
            "setup",
            phrase("these nodes have only one path to the LUN: {nodes}", nodes=first_names(single)),
            phrase("give each host a second path, over another switch"),
        )
