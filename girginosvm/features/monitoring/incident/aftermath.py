"""Says when the last incident has ended, and what remains to be done."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.checklist.failover_line import NEEDS_FAILOVER
from girginosvm.features.monitoring.incident.responses import IncidentCommand, IncidentTask, TaskKind
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import PROTECTIONS
from girginosvm.state.reader import Reader

_MAX_NAMES: Final = 10
# The alerts know which absences were planned. A lost quorum has none, since no alert can start without one.
_LAST_END: Final = """SELECT max(
  ifnull((SELECT max(iif(cleared_ms > 0, cleared_ms, ended_ms)) FROM alert
    WHERE rule IN ('node-unreachable', 'node-silent', 'pool-unavailable', 'pool-unclaimed') AND started_ms > 0), 0),
  ifnull((SELECT max(at_ms) FROM event WHERE noun = 'cluster' AND kind = 'cluster.quorum-lost'), 0))"""
_UNPROTECTED: Final = f"""
SELECT vm.name FROM vm LEFT JOIN {PROTECTIONS} s ON s.vm = vm.id LEFT JOIN ha_vm h ON h.vm = vm.id
WHERE NOT ifnull(s.protected, 0) AND NOT ifnull(h.paused, 0) AND vm.node NOT IN (SELECT node FROM node_away)
  AND vm.power = 'on' AND (s.vm IS NOT NULL OR {NEEDS_FAILOVER})
ORDER BY vm.name, vm.id"""
_OLD_DISKS: Final = """
SELECT DISTINCT d.vm_name FROM recovered_disk r CROSS JOIN disk_kept d ON d.id = r.id
WHERE NOT d.deleting AND (d.node IN (SELECT node FROM node_away)) = ? ORDER BY d.vm_name"""
_SAYS: Final = {
    "unprotected": "VMs that are not protected now, and would not restart after another failure",
    "old-disks": (
        "recovered VMs whose old disks are retained; the old disks have the data that was written after the backups"
    ),
    "away": (
        "recovered VMs whose old disks are retained on a node that is still away; the disks "
        "can be used when that node returns"
    ),
}
COMMANDS: Final = {
    "unprotected": IncidentCommand("girginosvm ha status", "says why each VM is not protected"),
    "old-disks": IncidentCommand(
        "girginosvm storage disk list",
        "lists the old disks; copy what you need from them, then delete them. The steps are in the manual: "
        "/docs/repair/recovery#the-old-disks",
    ),
}


def last_end_ms(reader: Reader) -> int:
    """Return when a node, a pool or the quorum has last come back, or 0."""
    return int(reader.value(_LAST_END))


def remaining_tasks(reader: Reader) -> list[IncidentTask]:
    """Return what a person still has to look after. While failover is off, no VM is expected to be protected."""
    unprotected = reader.column(_UNPROTECTED)
    has_old_disks = reader.one("SELECT 1 FROM recovered_disk LIMIT 1") is not None
    tasks = (
        _task("unprotected", unprotected if unprotected and load_policy(reader).armed else []),
        _task("old-disks", reader.column(_OLD_DISKS, (False,)) if has_old_disks else []),
        _task("away", reader.column(_OLD_DISKS, (True,)) if has_old_disks else []),
    )
    return [task for task in tasks if task.count]


def _task(kind: TaskKind, names: list[str]) -> IncidentTask:
    return IncidentTask(kind=kind, count=len(names), names=names[:_MAX_NAMES], says=_SAYS[kind])
