"""Finds the VMs that have come back with their failed host, and those that can now return to it."""

from __future__ import annotations

import shlex
from collections.abc import Iterator, Mapping
from typing import Final

from girginosvm.features.ha.planned_move.failback_service import displaced_vms
from girginosvm.features.monitoring.alert.rules.vms import vm_reference
from girginosvm.features.monitoring.incident.moves import Move
from girginosvm.features.monitoring.incident.responses import IncidentCommand, IncidentTask, TaskKind
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_MAX_NAMES: Final = 10
_LAST_EVENT: Final = """(SELECT at_ms FROM event WHERE noun = 'node' AND subject_id = node.id AND kind = '{}'
  ORDER BY log_index DESC, n DESC LIMIT 1)"""
# Only an absence that was not planned starts the alert.
_ABSENCES: Final = f"""
SELECT *, EXISTS (SELECT 1 FROM alert WHERE rule = 'node-unreachable' AND object = a.id AND started_ms > 0
  AND (cleared_ms = 0 AND ended_ms = 0 OR max(cleared_ms, ended_ms) >= away_ms)) AS has_alert
FROM (SELECT id, name, {_LAST_EVENT.format("node.away")} AS away_ms, {_LAST_EVENT.format("node.back")} AS back_ms
  FROM node WHERE id NOT IN (SELECT node FROM node_away)) a
WHERE back_ms >= ? AND away_ms <= back_ms ORDER BY name"""
_STAYED: Final = """SELECT id FROM vm WHERE node = ?1 AND created_at_ms <= ?2 AND NOT EXISTS (SELECT 1 FROM operation o
  WHERE o.subject_id = vm.id AND o.kind = 'vm.migrate' AND o.state = 'done' AND o.created_at_ms >= ?2) ORDER BY id"""
_RECOVERED: Final = """SELECT vm.name, vm.project FROM vm_recovered r JOIN vm ON vm.id = r.vm
WHERE r.node = ?1 AND r.at_ms >= ?2 AND vm.node <> ?1 AND vm.doomed = ''
  AND vm.id NOT IN (SELECT vm FROM former_node WHERE node = ?1) ORDER BY vm.name, vm.id"""


class Absence(Record, frozen=True, kw_only=True):
    """The last time for which a node was unreachable."""

    id: str
    name: str
    away_ms: int
    back_ms: int
    has_alert: bool


def ended_absences(reader: Reader, since_ms: int, moves: Mapping[str, Move]) -> list[Absence]:
    """Return the absences that have ended since this time, if they have raised an alert or made a VM leave."""
    left = {move.former_node for move in moves.values()}
    return [each for each in reader.load(Absence, _ABSENCES, (since_ms,)) if each.has_alert or each.name in left]


def returned_vms(reader: Reader, absences: list[Absence]) -> dict[str, int]:
    """Return when the node of each VM has come back, for the VMs that were on it all the time."""
    return {vm: each.back_ms for each in absences for vm in reader.column(_STAYED, (each.id, each.away_ms))}


def ways_back(reader: Reader, absences: list[Absence]) -> Iterator[tuple[IncidentTask, IncidentCommand]]:
    """Yield how the VMs that have left these nodes can return. Those that are on their way are left out."""
    for node in absences:
        coming, name = set(reader.column("SELECT vm FROM vm_home WHERE node = ?", (node.id,))), shlex.quote(node.name)
        if names := [vm.name for vm in displaced_vms(reader, node.id) if vm.id not in coming]:
            says = f"{node.name} is back, and the VMs that have failed over from it can return while they run"
            command = IncidentCommand(f"girginosvm ha failback {name}", f"migrates these VMs back to {node.name}")
            yield _task("failback", node, names, says), command
        if rows := reader.all(_RECOVERED, (node.id, node.away_ms)):
            says = f"{node.name} is back, and the VMs that were recovered from backups can migrate to it"
            first = vm_reference(rows[0]["project"], rows[0]["name"])
            command = IncidentCommand(f"girginosvm vm migrate {first} --node {name}", "moves one of these VMs back")
            yield _task("move-back", node, [row["name"] for row in rows], says), command


def _task(kind: TaskKind, node: Absence, names: list[str], says: str) -> IncidentTask:
    return IncidentTask(kind=kind, count=len(names), names=names[:_MAX_NAMES], says=says, node=node.name)
