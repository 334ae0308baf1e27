"""Lets a restore continue with an older backup when the cluster has chosen one that turns out to be damaged.

The VM keeps its name, its addresses and its size. It gets the disks of the older backup, with the settings that belong
to them, as in a restore in place.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from itertools import islice
from typing import Annotated, Final

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import NotFound, Problem
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.backup.cluster_restore.lines import Lines, own_cluster
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup.records import StoredBackup, backups_of, find_backup, get_backup
from girginosvm.features.backup.vm_backup.scan_results import unreachable_destinations
from girginosvm.features.backup.vm_backup.service import (
    has_lost_its_node,
    hold_places,
    needed_node,
    readable_places,
    release_backups,
)
from girginosvm.features.backup.vm_restore.in_place import InPlaceTask, require_firmware, system_of
from girginosvm.features.backup.vm_restore.ownership import has_changed_hands, is_of_other_customer
from girginosvm.features.backup.vm_restore.request import bytes_by_pool, choose_pools, new_disks
from girginosvm.features.backup.vm_restore.task import Fallback, RestoreTask
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool.space import bytes_on_file_system
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_space
from girginosvm.features.vm.vm.options import forget_removed_disks, get_options, options_of, store_options
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_MAX_TRIES: Final = 20  # of backups that do not fit the VM's node; no other entry is applied meanwhile


@action(
    "POST /v1/vms/{vm}/restore/older-backup",
    permission="vm.report",
    summary="Continue a restore with an older backup",
    audit="continue the restore of VM {vm} with an older backup",
    response=dict[str, str],
    levels=(5,),
)
class TakeOlderBackup(Command, frozen=True, kw_only=True):
    """Sent by a node that has met damage, and could read the backup nowhere. It is refused if a user has named the
    backup, if the guest may have run, or if no older backup fits."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]
    damaged: Annotated[str, field("ID of the backup that cannot be read.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if not isinstance(task, RestoreTask):
            raise tasks.task_ended(self.vm)
        if task.backup != self.damaged:  # the report was repeated
            return {"backup": task.backup}
        vm, damaged = get_vm(tx, self.vm), get_backup(tx, self.damaged)
        if task.fallback and not task.has_disks and not (task.fallback.is_strict and _unread_places(tx, damaged)):
            for older in islice(_older_backups(tx, vm, damaged, task.fallback), _MAX_TRIES):
                with contextlib.suppress(Problem), tx.savepoint():
                    _continue_with(tx, vm, task, damaged, older)
                    return {"backup": older.id}
        raise NotFound("vm-backup-missing", phrase("VM {name} has no older backup that can be taken", name=vm.name))


def _unread_places(tx: Tx, backup: StoredBackup) -> list[StoredBackup]:
    """Return the places that may be intact. The node has marked each one in which it has met damage."""
    return [each for each in readable_places(tx, backup) if not (each.damage or has_lost_its_node(tx, each))]


def _older_backups(tx: Tx, vm: Vm, damaged: StoredBackup, fallback: Fallback) -> Iterator[StoredBackup]:
    """Yield the intact ones of the same owner that the VM's node can read, the best one first."""
    silent, lines, owner = {*fallback.avoided, *unreachable_destinations(tx)}, Lines(tx), _owner(tx, damaged)
    older = [each for each in backups_of(tx, damaged.vm) if each.taken_at_ms < damaged.taken_at_ms]
    if damaged.cluster != (own := own_cluster(tx)):  # this cluster's backups of the VM may be those of a drill
        older = [each for each in older if each.cluster != own]
    for each in sorted(older, key=lambda each: (each.destination in silent, -each.taken_at_ms)):
        if each.damage or each.deleter or has_lost_its_node(tx, each) or needed_node(tx, each) not in ("", vm.node):
            continue
        line_s = each.spec.line_s
        is_in_doubt = line_s != damaged.spec.line_s and lines.is_other(each.cluster, line_s, each.taken_at_ms)
        if not is_in_doubt and fallback.project in ("", each.project) and _owner(tx, each) == owner:
            yield each


def _owner(tx: Tx, backup: StoredBackup) -> tuple[object, ...]:
    return customer_of_project(tx, backup.project), is_of_other_customer(tx, backup), has_changed_hands(tx, backup)


def _continue_with(tx: Tx, vm: Vm, task: RestoreTask, damaged: StoredBackup, older: StoredBackup) -> None:
    """Raises the reason if the backup does not fit."""
    if isinstance(task, InPlaceTask):
        task, remarks = task.book_disks_again(tx, vm, older)
    else:
        require_firmware(tx, vm, older.spec)
        remarks, system = _fit_disks(tx, vm, older), system_of(older)
        rows.update_vm(tx, vm.id, firmware=system.firmware)
        store_options(tx, vm.id, system.with_firmware(get_options(tx, vm.id)))
        if (later := task.with_later_system(tx, vm, older)) is None:
            _give_system(tx, get_vm(tx, vm.id), older)
        task = replace(later or task, backup=older.id)
    tasks.update_task(tx, vm.id, task)
    operation = tx.value("SELECT operation FROM vm_task WHERE vm = ?", (vm.id,))
    release_backups(tx, operation)
    hold_places(tx, older.id, operation)
    taken = phrase(
        "backup {damaged} is damaged, so the older backup {backup} of {time} is taken",
        damaged=damaged.id,
        backup=older.id,
        time=rfc3339(older.taken_at_ms),
    )
    unread = [
        phrase(
            "backup {backup} could not be read at destination {name}, and may be intact there",
            backup=each.id,
            name=get_destination(tx, each.destination).name,
        )
        for each in _unread_places(tx, damaged)
    ]
    log_remarks(tx, vm, operation, [taken, *unread, *remarks])


def log_other_place(tx: Tx, vm: Vm, backup: str, place: str) -> None:
    """Remark that a restore has read its backup at another destination than the chosen one."""
    chosen, read = find_backup(tx, backup), find_backup(tx, place)
    if chosen and read and chosen.id != read.id:
        remark = phrase(
            "the backup was not available at destination {chosen}, so it was read from destination {other}",
            chosen=get_destination(tx, chosen.destination).name,
            other=get_destination(tx, read.destination).name,
        )
        log_remarks(tx, vm, tx.value("SELECT operation FROM vm_task WHERE vm = ?", (vm.id,)), [remark])


def log_remarks(tx: Tx, vm: Vm, operation: str, remarks: list[Message]) -> None:
    """Write an event for each remark on the choice of a backup. The operation shows them, too."""
    for remark in remarks:
        text = event_text("vm.restore-remark", name=vm.name, remark=[remark])
        tx.event("vm.restore-remark", "vm", vm.id, text, operation=operation)


@since(level=5, before=lambda *_: list[Message]())
def newer_damage(tx: Tx, backup: StoredBackup) -> list[Message]:
    """Return a remark if a newer backup than this one is known to be damaged."""
    newer = tx.load_one(
        StoredBackup,
        "SELECT * FROM vm_backup WHERE vm = ? AND taken_at_ms > ? AND damage <> '' "
        "ORDER BY taken_at_ms DESC, id LIMIT 1",
        (backup.vm, backup.taken_at_ms),
    )
    if newer is None:
        return []
    reason = phrase("the backup was found damaged: {reason}", reason=newer.damage)
    return [phrase("the newer backup of {time} is not taken: {reason}", time=rfc3339(newer.taken_at_ms), reason=reason)]


def _give_system(tx: Tx, vm: Vm, backup: StoredBackup) -> None:
    """Give a new VM the remaining settings that belong to the disks of a backup."""
    if backup.vm == vm.id:  # in a copy, cloud-init runs again
        system_of(backup).restore_system(tx, vm)
    store_options(tx, vm.id, get_options(tx, vm.id).taking(options_of("user-data"), backup.spec.options))
    forget_removed_disks(tx, vm.id)


def _fit_disks(tx: Tx, vm: Vm, backup: StoredBackup) -> list[Message]:
    """Give a VM that has not run the disks for a backup. One that is large enough stays. Returns remarks."""
    present, saved = {disk.n: disk for disk in disks_of(tx, vm.id)}, {disk.number: disk for disk in backup.spec.disks}
    fitting = {n for n, disk in present.items() if n in saved and disk.size_bytes >= saved[n].size_bytes}
    added = [disk for number, disk in saved.items() if number not in fitting]
    pools = choose_pools(tx, added, {d.number: present.get(d.number, present[min(present)]).pool for d in added})
    for number in sorted(present.keys() - fitting):
        rows.delete_disk(tx, vm.id, number)
    needs = bytes_by_pool(pools)
    for pool in needs:
        require_space(tx, vm.node, pool, bytes_on_file_system(tx, vm.node, pool, needs))
    for number in sorted(present.keys() - fitting):
        rows.discard_disk(tx, vm, present[number])
    for disk in new_disks(tx, vm.id, pools):
        rows.insert_disk(tx, disk)
    return [
        *(phrase("the backup has no disk {number}", number=n) for n in present if n not in saved),
        *(
            phrase("disk {number} was removed after the backup, and comes back", number=n)
            for n in saved
            if n not in present
        ),
    ]
