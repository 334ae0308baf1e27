"""Finds what is lost: the quorum, nodes and storage pools."""

from __future__ import annotations

from typing import Final

from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL, node_names
from girginosvm.features.monitoring.alert.rules.rule import RESTART_MS, first_names
from girginosvm.features.monitoring.incident.moves import find_moves
from girginosvm.features.monitoring.incident.responses import IncidentCause
from girginosvm.features.monitoring.incident.sightings import Sightings
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.update_turns import nodes_in_turn
from girginosvm.features.storage.shared_pool.service import UNCLAIMED
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record

# A host that has gone off on purpose is missed only by VMs that should run. One in maintenance may take them down with
# it, so it counts only if it has vanished while a guest was running.
_NODES: Final = f"""
SELECT node.id, node.name, node.reported_at_ms, away.since_ms, ifnull(load.vms, 0) AS vms,
  {UNRESPONSIVE_SQL} AS is_unresponsive,
  CASE WHEN EXISTS (SELECT 1 FROM node_cordon c WHERE c.node = node.id AND holder IN ('maintenance', 'drain'))
    THEN NOT EXISTS (SELECT 1 FROM vm JOIN vm_found f ON f.vm = vm.id WHERE vm.node = node.id AND f.state = 'running')
  WHEN EXISTS (SELECT 1 FROM node_cordon c WHERE c.node = node.id AND holder = 'shutdown')
    THEN NOT EXISTS (SELECT 1 FROM vm WHERE vm.node = node.id AND power = 'on' AND doomed = '')
  ELSE 0 END AS is_excused
FROM node LEFT JOIN node_away away ON away.node = node.id LEFT JOIN node_load load ON load.node = node.id
ORDER BY vms DESC, node.name"""
# A node reports a pool only when it has news, so the last report is that of the loss.
_POOLS: Final = """
SELECT f.*, pool.name, s.lost_at_ms, s.pool IS NOT NULL AS is_shared, (SELECT count(*) FROM vm WHERE vm.node = f.node
  AND EXISTS (SELECT 1 FROM vm_disk d WHERE d.vm = vm.id AND d.pool = f.pool)) AS vms
FROM pool_found f JOIN pool ON pool.id = f.pool LEFT JOIN shared_pool_node s ON s.pool = f.pool AND s.node = f.node
WHERE f.problem <> '' ORDER BY vms DESC, pool.name, f.node"""


class _Node(Record, frozen=True, kw_only=True):
    id: str
    name: str
    reported_at_ms: int
    since_ms: int | None
    vms: int
    is_unresponsive: bool
    is_excused: bool


class _Pool(Record, frozen=True, kw_only=True):
    pool: str
    node: str
    name: str
    problem: str
    problem_code: str = ""
    vms: int
    at_ms: int
    lost_at_ms: int | None
    is_shared: bool

    @property
    def is_missed(self) -> bool:
        """A volume group need not be on a node without disks in it. Older nodes do not say whether that is the case."""
        return self.vms > 0 or self.problem_code not in ("", "volume-group-missing")


def find_causes(reader: Reader, seen: Sightings) -> list[IncidentCause]:
    """Return all that is lost: the quorum first, then nodes, then pools, each with the most VMs first."""
    nodes = _lost_nodes(reader, seen)
    return [*_lost_quorum(seen), *nodes, *_lost_pools(reader, {node.name for node in nodes})]


def is_anything_lost(db: Database) -> bool:
    """Return whether the database alone shows an incident: a node or a storage pool is missed."""
    away = {row.id: row.is_excused for row in db.load(_Node, _NODES) if row.is_unresponsive}
    return not all(away.values()) or any(row.is_missed and row.node not in away for row in db.load(_Pool, _POOLS))


def _lost_quorum(seen: Sightings) -> list[IncidentCause]:
    if seen.cut_off is None:
        return []
    since = _ago(seen, seen.view.leader_silent_ms)
    why = seen.cut_off.text
    return [IncidentCause(kind="quorum", since=since, says=why, why=why, reason=seen.cut_off)]


def _ago(seen: Sightings, age_ms: int | None) -> str | None:
    """Return the time to the second, so that it stays the same from one request to the next."""
    return None if age_ms is None else rfc3339((seen.now_ms - age_ms) // 1000 * 1000)


def _updating_nodes(reader: Reader, seen: Sightings) -> set[str]:
    """Return the nodes whose absence an update explains. It leaves the host on, and the guests where they are."""
    turns = {node: at_ms for node, at_ms in nodes_in_turn(reader).items() if at_ms > seen.now_ms - RESTART_MS}
    if not turns:
        return set()
    names, moves = node_names(reader), find_moves(reader, min(turns.values())).values()
    return {
        node
        for node, at_ms in turns.items()
        if node not in seen.dark_hosts
        if not any(move.former_node == names.get(node) and move.at_ms >= at_ms for move in moves)
    }


def _lost_nodes(reader: Reader, seen: Sightings) -> list[IncidentCause]:
    view, causes, updating = seen.view, [], _updating_nodes(reader, seen)
    for row in reader.load(_Node, _NODES):
        if seen.cut_off:  # the leader's last report is old. Of observers, another observer knows no more than that
            is_reached = view.is_reachable(row.id) if view.members else None
            is_away = is_reached is False or (is_reached is None and row.since_ms is not None)
        else:
            is_away = row.since_ms is not None
        is_needed = seen.cut_off is not None and row.id in view.quorum_voters
        if row.id == view.node or ((row.is_excused or row.id in updating) and not is_needed):
            continue
        if is_away:
            # The last leader would have reported a node that it had missed before.
            since = rfc3339(row.since_ms) if row.since_ms else _ago(seen, view.leader_silent_ms)
            causes.append(_node_cause(seen, row.id, row.name, since, row.vms))
        elif row.is_unresponsive and not seen.cut_off:
            says = f"node {row.name} is reachable, but has stopped reporting its state"
            since, answers = rfc3339(row.reported_at_ms), row.id in seen.hosts
            causes.append(
                IncidentCause(
                    kind="silent", id=row.id, name=row.name, since=since, vms=row.vms, host_answers=answers, says=says
                )
            )
    return causes + _lost_witnesses(seen, set() if seen.cut_off else updating)


def _lost_witnesses(seen: Sightings, updating: set[str]) -> list[IncidentCause]:
    """Return the witnesses that this node misses. The leader reports nothing about them."""
    view = seen.view
    return [
        _node_cause(seen, row.id, row.name, _ago(seen, view.silent_ms.get(row.id)), 0)
        for row in view.rows
        if row.witness and row.id in view.quorum_voters - view.reachable - updating
        if view.silent_ms.get(row.id, UNREACHABLE_AFTER_MS) >= UNREACHABLE_AFTER_MS
    ]


def _node_cause(seen: Sightings, node: str, name: str, since: str | None, vms: int) -> IncidentCause:
    answers = node in seen.hosts
    says = f"node {name} is unreachable" + (" for the cluster, but its host is on and answers" if answers else "")
    return IncidentCause(kind="node", id=node, name=name, since=since, vms=vms, host_answers=answers, says=says)


def _lost_pools(reader: Reader, lost_nodes: set[str]) -> list[IncidentCause]:
    names = node_names(reader)
    losses: dict[tuple[str, str], list[_Pool]] = {}
    for row in reader.load(_Pool, _POOLS):
        if row.is_shared and is_rehearsal(reader):  # it never connects
            continue
        if row.is_missed and row.node in names and names[row.node] not in lost_nodes:
            losses.setdefault((row.pool, "" if row.is_shared else row.node), []).append(row)
    causes = (_pool_cause(rows, tuple(sorted(names[row.node] for row in rows))) for rows in losses.values())
    return sorted(causes, key=lambda cause: -cause.vms)


def _pool_cause(rows: list[_Pool], nodes: tuple[str, ...]) -> IncidentCause:
    first, node = rows[0], first_names(nodes)
    return IncidentCause(
        kind="pool",
        id=first.pool,
        name=first.name,
        node=node,
        nodes=nodes if first.is_shared else (),
        unclaimed=first.problem_code == UNCLAIMED,
        since=rfc3339(min(row.lost_at_ms or row.at_ms for row in rows)),
        vms=sum(row.vms for row in rows),
        says=f"storage pool {first.name} on {node} cannot be used: {first.problem}",
        why=first.problem,
    )
