"""Finds the disks that a lost VM has left in shared pools. They have all its writes, so they beat any backup."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from typing import Final

from girginosvm.core.errors import SafetyCheckFailed, Unavailable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import VmSpec
from girginosvm.features.backup.vm_restore.request import RestoreRequest
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.storage.pool.records import find_retained_disk_at, is_shared_path, user_of_disk
from girginosvm.features.storage.shared_pool.records import shared_pools
from girginosvm.features.storage.shared_pool.service import unclaimed_reason
from girginosvm.features.storage.shared_pool.unused_disks import is_listed
from girginosvm.features.vm.expected_vm import lost_rows
from girginosvm.state.records import Database, Record
from girginosvm.state.versions import since

DESPITE_HINT: Final = phrase("to restore the backup anyway, add --despite-disks")
# What follows the ID of a VM in the name of a disk that was created for it: its number, and perhaps serial numbers.
_NUMBER: Final = re.compile(r"-(\d{1,2})(?:-\d+)*(?:\.qcow2|\.raw)?")


class IntactDisk(Record, frozen=True, kw_only=True):
    """A disk in a shared pool that no VM has."""

    path: str
    pool: str
    size_bytes: int


def find_intact_disks(db: Database, vm: str) -> dict[int, list[IntactDisk]]:
    """Return the disks that a lost VM may have used last, by their number. Normally each number has one.

    Those are the disks that the database knew, and any that were created for the VM later. A user can choose by
    retaining the others: such a disk counts only if the database knew it and nothing else has its number.
    """
    former = {row["path"]: row["n"] for row in lost_rows.kept(db, vm, "vm_disk") if is_shared_path(row["path"])}
    numbers = dict(former)
    for path in db.column("SELECT path FROM unused_disk WHERE creator = ? ORDER BY path", (vm,)):
        if (match := _NUMBER.fullmatch(path.rpartition(vm)[2])) and not _was_of_other_vm(db, vm, path):
            numbers.setdefault(path, int(match[1]))
    found: defaultdict[int, list[IntactDisk]] = defaultdict(list)
    retained: defaultdict[int, list[IntactDisk]] = defaultdict(list)
    for path, number in numbers.items():
        if row := find_retained_disk_at(db, "", path):
            if path in former and not row.deleting:
                disk = IntactDisk(path=path, pool=row.pool, size_bytes=row.size_bytes)
                (found if _was_retained_at_loss(db, vm, row.id) else retained)[number].append(disk)
        elif not user_of_disk(db, "", path):
            found[number] += db.load(IntactDisk, "SELECT * FROM unused_disk WHERE path = ?", (path,))
    return dict(sorted((retained | {number: disks for number, disks in found.items() if disks}).items()))


def _was_retained_at_loss(db: Database, vm: str, disk: str) -> bool:
    """The removal of a lost node retains the disks that its VMs were using. No user has set those aside."""
    sql = "SELECT 1 FROM disk_kept d JOIN lost_row r USING (created_index) WHERE d.id = ? AND r.vm = ? LIMIT 1"
    return db.one(sql, (disk, vm)) is not None


def _was_of_other_vm(db: Database, vm: str, path: str) -> bool:
    """A disk keeps its name when it is attached to another VM."""
    sql = "SELECT 1 FROM lost_row WHERE part = 'vm_disk' AND content ->> 'path' = ? AND vm <> ? LIMIT 1"
    return db.one(sql, (path, vm)) is not None


def paths_of(disks: Iterable[Iterable[IntactDisk]]) -> str:
    """Return the paths of these disks for a message."""
    return ", ".join(disk.path for each in disks for disk in each)


def require_pools_seen(db: Database, vm: str, spec: VmSpec | None, request: RestoreRequest) -> list[Message]:
    """Raise a problem unless it is known what is left in the shared pools of a lost VM. ``spec`` is that of a backup.

    A pool that is not claimed may be lost, and is passed over if the request replaces it. Returns remarks about those.
    """
    former = {row["pool"] for row in lost_rows.kept(db, vm, "vm_disk")}
    names, remarks = {disk.pool for disk in spec.disks} if spec else set(), []
    for pool in () if is_rehearsal(db) else shared_pools(db):
        if is_listed(db, pool.id) or not (pool.id in former or pool.name in names):
            continue
        if pool.is_claimed:
            detail = phrase("no node has listed the disks in storage pool {name} since its claim", name=pool.name)
            hint = phrase(
                "try again in a few seconds; --despite-disks would restore the backup, which lacks newer writes"
            )
            raise Unavailable("pool-unavailable", detail, hint=hint, retry_after_s=5)
        if not (request.pool or pool.name in request.pools):
            hint = phrase("the pool may have the VM's disks; if the pool is lost, name another one with --pool")
            raise SafetyCheckFailed("pool-unclaimed", unclaimed_reason(pool.name), hint=hint)
        remarks.append(phrase("storage pool {name} is not claimed, and may have newer disks of it", name=pool.name))
    return remarks


@since(level=5, before=lambda *_, **__: [])
def require_no_newer_disks(db: Database, spec: VmSpec, request: RestoreRequest, *, is_deleted: bool) -> list[Message]:
    """Raise SafetyCheckFailed ``disks-intact`` if a backup would take the place of newer disks. Returns remarks.

    ``restore-all`` brings back no VM that ``is_deleted``. Its disks may be old orphans, or a restored center may not
    know that the VM has come back and written to them.
    """
    paths = paths_of(find_intact_disks(db, spec.id).values())
    if request.despite_disks:
        return [phrase("it does not use its newer disks, which stay in their pool: {paths}", paths=paths)] * bool(paths)
    if paths and is_deleted:
        raise SafetyCheckFailed(
            "disks-intact",
            phrase(
                "VM {name} was deleted, but has left disks that may be newer than the backup: {paths}",
                name=spec.name,
                paths=paths,
            ),
            hint=phrase(
                "to restore the backup, add --despite-disks; the disks are kept, and you can attach them "
                "after this command: girginosvm storage disk retain PATH"
            ),
        )
    if paths:
        raise SafetyCheckFailed(
            "disks-intact",
            phrase("VM {name} has disks that are newer than the backup: {paths}", name=spec.name, paths=paths),
            hint=phrase(
                "to use these disks: girginosvm vm backup restore --all --vm {name}; to restore the backup "
                "anyway, add --despite-disks",
                name=spec.name,
            ),
        )
    return require_pools_seen(db, spec.id, spec, request)
