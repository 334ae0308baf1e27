"""Copies disks of a VM into files as they are at one moment, by the same means as a backup reads them."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Coroutine
from functools import partial
from pathlib import Path
from typing import Any, Final

from girginosvm.core.backup.exports import Export, ExportConsistency, ExportSpec
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ImageFacts
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.scratch import scratch_pool, watch_scratch
from girginosvm.features.cluster.operation.service import part_of
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.vm.on_host.shared_state import disk_readers
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext

# It names the dirty bitmaps, so that those of backups are left alone.
_DESTINATION: Final = "export"


async def copy_disks(
    work: TaskContext, targets: dict[int, Path], disk_format: str
) -> tuple[list[ImageFacts], ExportConsistency]:
    """Write each disk to the file that ``targets`` has for its number. After an error the files are of no use.

    The guest can be started and stopped meanwhile, which raises HostError ``export-interrupted``.
    """
    node, vm, exports = work.node, work.vm.id, work.node.host.disk_exports
    pool = await node.read(lambda reader: scratch_pool(reader, vm))
    spec = ExportSpec(
        vm=vm,
        backup=str(work.index),
        destination=_DESTINATION,
        disks={f"disk{disk.number}": disk_spec(work.vm, disk) for disk in work.vm.disks},
        scratch_directory=node.host_path(pool.path),
    )
    disk_readers(node).exporting_vms.add(vm)
    try:
        export = await exports.begin(spec)
        async with work.beside_guest(message("step.copying-disks")):
            writing = _write(work, export, targets, disk_format)
            try:
                files = await (writing if export.consistency == "stopped" else _beside_watch(work, pool, writing))
            except HostError:
                await _require_intact(work)  # an interruption explains the error
                raise
            await _require_intact(work)
    finally:
        disk_readers(node).exporting_vms.discard(vm)
        with contextlib.suppress(HostError):  # then the reconciler of backups ends it
            await exports.finish(vm, succeeded=False)
    return files, export.consistency


async def _require_intact(work: TaskContext) -> None:
    """End the reading of the disks. It does not count as a success, for which the host would keep its bitmaps."""
    if not await work.node.host.disk_exports.finish(work.vm.id, succeeded=False):
        detail = phrase("VM {name} was started or stopped while its disks were copied", name=work.vm.name)
        raise HostError("export-interrupted", detail)


async def _write(work: TaskContext, export: Export, targets: dict[int, Path], disk_format: str) -> list[ImageFacts]:
    disks, subject = {disk.name: disk for disk in export.disks}, part_of(work.vm.id, f"task-{work.index}")

    def show(done: int, percent: float) -> None:
        work.node.progress[subject] = int((100 * done + percent) / len(targets))

    try:
        return [
            await work.node.host.images.copy_disk(disks[f"disk{number}"], path, disk_format, partial(show, done))
            for done, (number, path) in enumerate(targets.items())
        ]
    finally:
        work.node.progress.pop(subject, None)


async def _beside_watch(
    work: TaskContext, pool: Pool, writing: Coroutine[Any, Any, list[ImageFacts]]
) -> list[ImageFacts]:
    """Give up before the space for what the guest overwrites runs out, because its writes would fail then."""
    try:
        async with asyncio.TaskGroup() as group:
            watcher = group.create_task(watch_scratch(work.node, work.vm.id, pool))
            files = await writing
            watcher.cancel()
    except ExceptionGroup as errors:
        error = errors.exceptions[0]
        if isinstance(error, HostError) and error.code == "backup-scratch-full":
            detail = phrase("pool {pool} has too little free space for what the guest overwrites", pool=pool.name)
            error = HostError("disk-full", detail)
        raise error from None
    return files
