"""Finds the VMs that have to leave a host before it goes off."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.ha.planned_move import host_shutdown_legacy
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import ALL_NODES, PROTECTIONS
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.handover import can_hand_over
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.target_choice import has_target, standby_of
from girginosvm.features.vm.pause.records import runs_or_rests
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

CORDON_HOLDER: Final = "shutdown"
# A guest that has shut itself down stays off, so it need not move.
_LEAVING: Final = f"""SELECT vm.* FROM {PROTECTIONS} s JOIN vm ON vm.id = s.vm LEFT JOIN ha_vm h ON h.vm = vm.id
  WHERE vm.node = ?1 AND ?2 IN ('', vm.id) AND vm.power = 'on' AND vm.doomed = '' AND NOT ifnull(h.paused, 0)
  AND NOT {activity.has_work("vm.id", activity.MIGRATION)}
  AND NOT EXISTS (SELECT 1 FROM vm_found f WHERE f.vm = vm.id AND f.generation = vm.generation
    AND f.state = 'stopped' AND f.reason = 'shutdown')
  ORDER BY ifnull(h.priority, 0) DESC, vm.memory_bytes, vm.id"""
# A migration ends only when the VM runs on its target, which may need the vote of this node until then.
_MOVING: Final = f"""SELECT count(*) FROM vm WHERE id IN (
    SELECT m.vm FROM vm_migration m JOIN {PROTECTIONS} USING (vm) WHERE ?1 IN (source, target) AND source <> target)
  OR id IN (SELECT vm FROM {ALL_NODES} WHERE node = ?1) AND node NOT IN (SELECT node FROM node_away)
    AND EXISTS (SELECT 1 FROM operation o WHERE o.subject_id = vm.id AND o.state = 'running' AND o.kind = 'vm.migrate')
"""


class Remaining(msgspec.Struct, frozen=True):
    """What a host that shuts down has to wait for, with the IDs of VMs in the order in which they move.

    ``moving`` is the number of migrations in progress. ``live`` can migrate now, ``off`` can start on their standby
    nodes now, and ``not_off_yet`` can do so when their guests are reported as off. ``busy`` VMs
    have to wait a moment, since a node is still deleting what an earlier attempt has left.
    """

    moving: int
    live: tuple[str, ...]
    off: tuple[str, ...]
    not_off_yet: tuple[str, ...]
    busy: frozenset[str]

    def ready(self, vms: list[str]) -> list[str]:
        """Return those of ``vms`` that are not busy."""
        return [vm for vm in vms if vm not in self.busy]


def is_shutting_down(db: Reader | Tx, node: str) -> bool:
    """Return whether a node has reported that its host shuts down, and has not reported its return."""
    return db.one("SELECT 1 FROM node_cordon WHERE node = ? AND holder = ?", (node, CORDON_HOLDER)) is not None


@since(level=3, before=host_shutdown_legacy.takes_part_in_failover)
def takes_part_in_failover(reader: Reader, node: str) -> bool:
    """Return whether automatic failover is on, and a prepared VM has this node. Other hosts just go off."""
    return load_policy(reader).armed and reader.one(f"SELECT 1 FROM {ALL_NODES} WHERE node = ?", (node,)) is not None


def leaving_vms(db: Reader | Tx, node: str, vm: str = "") -> list[Vm]:
    """Return the VMs of a node that a failover would start elsewhere and that are not moving; or only ``vm``."""
    rows = db.load(Vm, _LEAVING, (node, vm)) if load_policy(db).armed else []
    return [row for row in rows if fences.can_fail_over(db, row.id)]


def count_moving(reader: Reader, node: str) -> int:
    """Return the number of migrations that a host waits for. Those of VMs that are not prepared do not count."""
    return int(reader.value(_MOVING, (node,)))


def load_remaining(reader: Reader, node: str) -> Remaining:
    """Return the moves that are in progress or possible. A VM whose standby node cannot take it is left out."""
    live, off, not_off_yet = [], [], []
    for row in leaving_vms(reader, node):
        if not _can_boot_on_standby(reader, row):
            continue
        if can_hand_over(reader, row):
            off.append(row.id)
            continue
        not_off_yet.append(row.id)
        if runs_or_rests(reader, row.id) and has_target(reader, row, uses_reserve=True):
            live.append(row.id)
    busy = frozenset(reader.column("SELECT DISTINCT vm FROM vm_leftover ORDER BY vm"))
    return Remaining(count_moving(reader, node), tuple(live), tuple(off), tuple(not_off_yet), busy)


def _can_boot_on_standby(reader: Reader, row: Vm) -> bool:
    """Return whether the VM could be handed over if it had no guest, which is the case after a forced stop."""
    stopped = msgspec.structs.replace(row, power="off", stop_mode="force")
    is_address_taken = address_conflict(reader, row.id, standby_of(reader, row))
    return not is_address_taken and has_target(reader, stopped, uses_reserve=True)
