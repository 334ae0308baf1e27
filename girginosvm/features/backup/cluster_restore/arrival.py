"""What happens when a host from before the restore brings a VM: the join calls these functions.

If two hosts have the same VM, the one that loses ends its guest as after a failover, and its disks are retained. A disk
in a shared pool is the same one for both, and stays with the VM.
"""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.cluster_restore import copies
from girginosvm.features.backup.cluster_restore.contest import Claim, newcomer_wins
from girginosvm.features.backup.cluster_restore.notes import member_name
from girginosvm.features.replication.replica import returning_copies
from girginosvm.features.shared import activity
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_retained_disk_at, is_shared_path, user_of_disk
from girginosvm.features.vm.expected_vm import service as expected
from girginosvm.features.vm.expected_vm.records import find_expected
from girginosvm.features.vm.migration.takeover import discard_guest
from girginosvm.features.vm.vm.desired_state import ImportedDisk
from girginosvm.features.vm.vm.records import Vm, disks_of, has_only_shared_disks
from girginosvm.features.vm.vm.rows import retain_disk
from girginosvm.features.vm.vm.tasks import has_guest
from girginosvm.state import removals, row_copies
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class Return(msgspec.Struct, frozen=True, kw_only=True):
    """What a host from before the restore has of a VM now.

    ``generation``: that of its database or of its domain, whichever is higher. ``may_resume``: the VM is off although
    its desired state is on, and not because its guest has shut down or has left the host.
    """

    generation: int
    has_guest: bool
    may_resume: bool = False


def replaces(tx: Tx, present: Vm, node: str, found: Return) -> bool:
    """Remove the cluster's VM if the one on ``node`` has the better claim, and return whether it has.

    Raises Conflict ``vm-brought`` if the two cannot be compared. The host's VM then stays an unmanaged one.
    """
    row = find_expected(tx, present.id)
    is_moving = activity.is_busy(tx, present.id, activity.MIGRATION)
    if row is None or present.node == node or is_moving:
        raise Conflict("vm-brought", phrase("VM {name} is already in the cluster", name=present.name))
    is_used = row.is_used or (present.power == "on" if row.state == "restored" else present.node != row.brought_to)
    if is_used and _has_shared_disks(tx, present.id):
        return False
    runs = has_guest(tx, present.id) or present.power == "on"
    claim = Claim(generation=row.brought_generation, has_guest=runs, is_used=is_used)
    if not newcomer_wins(claim, Claim(generation=found.generation, has_guest=found.has_guest)):
        return False
    for disk in disks_of(tx, present.id):
        if disk.is_volume:
            retain_disk(tx, present, disk)
    for holder, copy in returning_copies.retain_all(tx, present.id, present.name).items():
        copies.store_waiting(tx, holder, copy)
    removals.delete(tx, "vm", present.id)
    expected.put_back(tx, row)
    _end_guest(tx, present, loser=present.node, winner=node, generation=max(present.generation, row.brought_generation))
    return True


@since(level=5, before=lambda *_: False)
def _has_shared_disks(tx: Tx, vm: str) -> bool:
    """The guest on a returning host may have the same disks, and its memory no longer fits what was written there."""
    return has_only_shared_disks(tx, vm)


def give_way(tx: Tx, present: Vm, node: str, found: Return, disks: tuple[ImportedDisk, ...]) -> None:
    """Keep what ``node`` has of a VM that stays on another node. Its replicated disks follow as a returning copy."""
    for disk in disks:
        if disk.is_volume and not (is_shared_path(disk.path) and _is_known(tx, node, disk.path)):
            pool, image = row_copies.pool_id(tx, disk.pool), "" if disk.full_copy else disk.image
            storage.retain_disk(
                tx,
                node,
                disk.path,
                pool=pool,
                size_bytes=disk.size_bytes,
                image=image,
                vm_name=present.name,
                vm=present.id,
            )
    _end_guest(tx, present, loser=node, winner=present.node, generation=found.generation)


def _is_known(tx: Tx, node: str, path: str) -> bool:
    return bool(user_of_disk(tx, node, path) or find_retained_disk_at(tx, node, path))


def _end_guest(tx: Tx, vm: Vm, *, loser: str, winner: str, generation: int) -> None:
    discard_guest(tx, loser, vm, generation)
    names = {"node": member_name(tx, winner), "other": member_name(tx, loser)}
    expected.record_rival(tx, vm.id, names["other"])
    tx.event("vm.brought-twice", "vm", vm.id, event_text("vm.brought-twice", name=vm.name, **names))


def complete(tx: Tx, vm: str, found: Return) -> None:
    """Record the return of a VM whose rows are complete, and give it its second copy if that is here already."""
    resumes = found.may_resume and is_paused(tx)
    expected.record_return(tx, vm, found.generation, is_held=not found.has_guest, resumes=resumes)
    copies.attach_waiting(tx, vm)
