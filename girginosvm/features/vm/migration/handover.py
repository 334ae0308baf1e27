"""Decides how a VM without a guest moves: as a copy of its files, or with replicated disks by a handover.

A handover is a migration in which the source only gives its disks up. It becomes a DRBD secondary, which fails while a
program has them open, and completes the migration when it has seen that. So it needs no answer from libvirt.
"""

from __future__ import annotations

from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm, find_observed
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import kept_power
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


@since(level=3, before=legacy.can_hand_over)
def can_hand_over(db: Reader | Tx, row: Vm) -> bool:
    """Return whether a VM has no guest, and a standby node that can use its disks.

    A forced stop counts at once, since a node whose libvirt is broken cannot confirm it.
    """
    found = find_observed(db, row.id)
    is_off = found is not None and found.state in ("stopped", "crashed")
    if not (is_off or (row.power, row.stop_mode) == ("off", "force")):
        return False
    # On shared pools, this is only for a VM that does not start, or whose host shuts down: the others move offline.
    return fences.can_fail_over(db, row.id) and not moves_offline(db, row)


def is_handed_over(db: Reader | Tx, vm: str) -> bool:
    """Return whether the migration of a VM is a handover."""
    return db.one("SELECT 1 FROM vm_handover WHERE vm = ?", (vm,)) is not None


def is_protected_without_copy(db: Reader | Tx, row: Vm) -> bool:
    """Return whether a VM's node has lost its copy while the VM was protected, so that it has written nothing alone."""
    is_protected = db.one("SELECT 1 FROM replica_set WHERE vm = ? AND protected = 1", (row.id,))
    return bool(is_protected) and replicas.is_copy_down(db, row.id, row.node)


def begin_handover(tx: Tx, row: Vm) -> Vm:
    """Mark the migration that begins in this entry as a handover, and return the VM.

    Its new generation keeps the node from a start that it has planned already.
    """
    tx.insert("vm_handover", vm=row.id, needs_connection=int(not is_protected_without_copy(tx, row)))
    rows.next_generation(tx, row.id, power=kept_power(tx, row))
    return get_vm(tx, row.id)


@since(level=3, before=legacy.moves_offline)
def moves_offline(db: Reader | Tx, row: Vm) -> bool:
    """Return whether a VM has no replicated disks, is off, and stays off until a user starts it."""
    found = find_observed(db, row.id)
    if found is None or found.state not in ("stopped", "crashed") or replicas.uses_replicas(db, row.id):
        return False
    has_shut_down = (found.state, found.reason, found.generation) == ("stopped", "shutdown", row.generation)
    return row.power == "off" or has_shut_down
