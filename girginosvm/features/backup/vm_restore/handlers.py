"""Restores a backup on the node of its VM."""

from __future__ import annotations

import asyncio
import contextlib
import re
from functools import partial
from typing import Final, cast

from msgspec.structs import replace

from girginosvm.core.backup.destinations import RepositorySpec
from girginosvm.core.backup.firmware_files import FIRMWARE_FILES
from girginosvm.core.backup.restores import RestoreDisks, TargetDisk
from girginosvm.core.errors import HostError, NotFound
from girginosvm.core.host.host_types import DiskSpec
from girginosvm.core.texts.messages import message
from girginosvm.features.backup.vm_backup.manifest import MANIFEST_FILE, check_manifest, disk_file
from girginosvm.features.backup.vm_backup.places import original_of
from girginosvm.features.backup.vm_backup.records import StoredBackup, get_backup
from girginosvm.features.backup.vm_backup.reporting import deliver
from girginosvm.features.backup.vm_backup.repositories import DAMAGED, read_backup
from girginosvm.features.backup.vm_restore import firmware
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks
from girginosvm.features.backup.vm_restore.in_place import InPlaceTask
from girginosvm.features.backup.vm_restore.live_pull import LivePull
from girginosvm.features.backup.vm_restore.new_vm import LiveTask, NewVmTask
from girginosvm.features.backup.vm_restore.older_backups import TakeOlderBackup
from girginosvm.features.backup.vm_restore.task import RestoreTask
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.tasks import decode_task, task_ended
from girginosvm.state.reader import Reader

_PACK: Final = re.compile(r"\bdata/([0-9a-f]{64})\b")
_RESTART_PAUSE_S: Final = 15.0


async def _restore_new_vm(work: TaskContext, task: NewVmTask) -> None:
    task, files = await fill_new_vm(work, task)
    work.commit()
    await _set_up_firmware(work, task, files)


async def fill_new_vm[T: RestoreTask](work: TaskContext, task: T) -> tuple[T, dict[str, bytes]]:
    """Write the disks. Returns the task as it is then, and the files for the VM's firmware. It can be cancelled."""
    files = None
    if not await _has_disks(work):
        await work.show(message("step.restoring"))
        files = await _write_disks(work, task)
    task = await _reload(work, task)
    if firmware.has_firmware_state(work.vm):
        files = files or await _read_files(work, task)
    return task, files or {}


async def _set_up_firmware(work: TaskContext, task: RestoreTask, files: dict[str, bytes]) -> None:
    backup = await work.node.read(lambda reader: get_backup(reader, task.backup))
    if backup.vm == work.vm.id:
        await firmware.keep_files_of_deleted_vm(work)
    if firmware.has_firmware_state(work.vm):
        await firmware.install_files(work, work.vm, files)
        await work.steps.report_firmware(work.vm)


async def _restore_live(work: TaskContext, task: LiveTask) -> None:
    """The guest changes disks, UEFI variables and TPM from the report on. So they are set up only before it."""
    try:
        if not await _has_disks(work):
            task, place, files = await _create_disks(work, task)
            report = await _build_report(work, task, place, files)
            await LivePull(work, task).attach()
            await work.reload()
            await _set_up_firmware(work, task, files)
            await deliver(work.node, report)
        await LivePull(work, await _reload(work, task)).run()
    finally:
        work.node.host.overlays.forget(work.vm.id)


async def _restore_in_place(work: TaskContext, task: InPlaceTask) -> None:
    files = None
    if not await _has_disks(work):
        async with work.beside_guest(message("step.restoring")):
            files = await _write_disks(work, task)
    task = await _reload(work, task)
    restored = replace(work.vm, firmware=task.firmware, options=task.with_firmware(work.vm.options))
    changes_firmware = task.restores_system and any(map(firmware.has_firmware_state, (work.vm, restored)))
    if changes_firmware:
        files = files or await _read_files(work, task)
    work.commit()
    await work.reload()
    await work.steps.run(work.vm, plans.PowerOff("it is restored from a backup"))
    if task.copies_kept:
        await _copy_kept_disks(work, task)
    if changes_firmware:
        await firmware.keep_old_files(work)
        await firmware.install_files(work, replace(restored, generation=work.vm.generation), files or {})


async def _copy_kept_disks(work: TaskContext, task: InPlaceTask) -> None:
    """Copy the replicated disks that stay. Each attempt does it again, since the guest may have run after a crash."""
    await work.wait_for_disks()
    await work.show(message("step.copying-disks"))
    volumes = work.node.host.volumes
    for disk in await _new_disks(work, task):
        if disk.number in (task.kept or ()):
            source = work.vm.disk(disk.number)
            await volumes.remove(disk.path)
            await work.steps.run(work.vm, plans.EnsureVolume(disk))
            target = DiskSpec(disk.path, disk.format, "")
            await volumes.copy(DiskSpec(source.path, source.format, ""), target, disk.size_bytes)


async def _has_disks(work: TaskContext) -> bool:
    """Read the task again: after a power failure, this node has only now caught up with the log."""
    await work.reload()
    task = work.vm.task and decode_task(work.vm.task)
    return isinstance(task, RestoreTask) and task.has_disks


async def _reload[T: RestoreTask](work: TaskContext, task: T) -> T:
    """Return the task as the log has it now. It may have another backup."""
    await work.reload()
    if work.vm.task is None or work.vm.task.created_index != work.index:
        raise task_ended(work.vm.id)
    return cast(T, decode_task(work.vm.task))


async def _write_disks(work: TaskContext, task: RestoreTask) -> dict[str, bytes]:
    """Write all disks and record that in the log. Returns the other files of the backup."""
    task, place, files = await _create_disks(work, task)
    await deliver(work.node, await _build_report(work, task, place, files))
    return files


async def _create_disks[T: RestoreTask](work: TaskContext, task: T) -> tuple[T, str, dict[str, bytes]]:
    """Returns the task with the backup that could be read, the ID of the place that was read, and its other files."""
    suspects: list[str] = []
    async with contextlib.AsyncExitStack() as turn:
        if not task.has_incomplete_disks:
            await _wait_for_turn(work, turn)
        while True:
            task = await _reload(work, task)
            backup = await work.node.read(partial(get_backup, backup=task.backup))
            try:
                return task, *await read_backup(work.node, backup, partial(_fill_volumes, work, task, suspects))
            except HostError as error:
                if error.code != DAMAGED or not await _take_older_backup(work, task):
                    raise


async def _take_older_backup(work: TaskContext, task: RestoreTask) -> bool:
    """Return whether the log has given the task another backup."""
    if not task.fallback:
        return False
    try:
        await deliver(
            work.node, TakeOlderBackup(vm=work.vm.id, node=work.node.node, task=work.index, damaged=task.backup)
        )
    except NotFound:
        return False
    if not task.has_incomplete_disks:
        await work.show(message("step.restoring-older"))
    return True


async def _fill_volumes(
    work: TaskContext, task: RestoreTask, suspects: list[str], place: StoredBackup, repository: RepositorySpec
) -> tuple[str, dict[str, bytes]]:
    """Write new volumes from one place. Those of a live restore get only their zeros, which takes seconds.

    Returns the ID of the place, and the other files of the backup.
    ``suspects`` collects the damaged packs: older backups often need them, too.
    """
    saved_bytes = {disk.number: disk.size_bytes for disk in place.spec.disks}  # a new disk may be larger
    kept = (task.kept or ()) if isinstance(task, InPlaceTask) else ()
    volumes, disks = work.node.host.volumes, [disk for disk in await _new_disks(work, task) if disk.number not in kept]
    async with contextlib.AsyncExitStack() as writing:
        targets = []
        for disk in disks:
            await volumes.remove(disk.path)  # a crash or another place may have left a part of the data
            await work.steps.run(work.vm, plans.EnsureVolume(disk))
            opened = await writing.enter_async_context(volumes.fill(DiskSpec(disk.path, disk.format, "")))
            name, size_bytes = disk_file(disk.number), saved_bytes[disk.number]
            targets.append(TargetDisk(name=name, path=opened.path, format=opened.format, size_bytes=size_bytes))
        job = replace(_files_job(place, repository), disks=tuple(targets), only_zeros=task.has_incomplete_disks)
        try:
            return place.id, await _run(work, replace(job, suspects=tuple(suspects)))
        except HostError as error:
            suspects += _PACK.findall(error.detail)
            raise


async def _build_report(
    work: TaskContext, task: RestoreTask, place: str, files: dict[str, bytes]
) -> ReportRestoredDisks:
    """Raises an error if the files are not those of the task's backup."""
    backup = await work.node.read(lambda reader: get_backup(reader, task.backup))
    content = files.get(MANIFEST_FILE, b"")
    original = await work.node.read(lambda reader: original_of(reader, task.backup))
    manifest = check_manifest(content, backup=original, vm=backup.vm, taken_at_ms=backup.taken_at_ms)
    return ReportRestoredDisks(
        vm=work.vm.id, node=work.node.node, task=work.index, user_data=manifest.user_data, place=place
    )


async def _wait_for_turn(work: TaskContext, writing: contextlib.AsyncExitStack) -> None:
    slots = work.node.workers.restore_slots
    must_wait = slots.locked()
    if must_wait:
        await work.show(message("step.restore-queued"))
    await writing.enter_async_context(slots)
    if must_wait:
        await work.show(message("step.restoring"))


async def _read_files(work: TaskContext, task: RestoreTask) -> dict[str, bytes]:
    backup = await work.node.read(lambda reader: get_backup(reader, task.backup))
    return await read_backup(work.node, backup, lambda place, repository: _run(work, _files_job(place, repository)))


def _files_job(place: StoredBackup, repository: RepositorySpec) -> RestoreDisks:
    return RestoreDisks(
        repository=repository, snapshot=place.snapshot, disks=(), files=(MANIFEST_FILE, *FIRMWARE_FILES)
    )


async def _run(work: TaskContext, job: RestoreDisks) -> dict[str, bytes]:
    return await work.node.workers.run(job, operation=work.vm.task.operation if work.vm.task else None)


async def _new_disks(work: TaskContext, task: RestoreTask) -> list[DesiredDisk]:
    def load(reader: Reader) -> list[DesiredDisk]:
        return [
            DesiredDisk(
                path=work.node.host_path(disk.path),
                format=disk.format,
                size_bytes=disk.size_bytes,
                pool=work.node.host_path(get_pool(reader, disk.pool).path),
                number=disk.n,
            )
            for disk in task.new_disks(reader, work.vm.id)
        ]

    return await work.node.read(load)


async def _remove_new_disks(work: TaskContext, task: RestoreTask) -> None:
    """They may have filled the file system that the log needs. The end of the task lets the node try again."""
    for disk in await _new_disks(work, task):
        if disk.is_shared:  # only the log knows whether another node uses it by now
            continue
        with contextlib.suppress(HostError):
            await work.node.host.volumes.remove(disk.path)


async def _undo_live(work: TaskContext, task: LiveTask) -> None:
    """Disks that a guest may have written go only with their VM."""
    if not await _has_disks(work):
        await _remove_new_disks(work, task)
    elif not work.vm.deletion:  # the log starts the task again, and an error that lasts must not fill it
        await asyncio.sleep(_RESTART_PAUSE_S)


async def _undo_in_place(work: TaskContext, task: InPlaceTask) -> None:
    await _remove_new_disks(work, task)
    await firmware.put_old_files_back(work)


HANDLERS: Final[dict[type, object]] = {
    NewVmTask: TaskHandler(_restore_new_vm, undo=_remove_new_disks),
    LiveTask: TaskHandler(_restore_live, undo=_undo_live),
    InPlaceTask: TaskHandler(_restore_in_place, undo=_undo_in_place),
}
