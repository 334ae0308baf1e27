"""What a node does to make an image or an export of one of its VMs."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any, Final

from girginosvm.core.errors import disk_error
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.image.service import file_name
from girginosvm.features.transfer.vm_export import ova
from girginosvm.features.transfer.vm_export.disk_copies import copy_disks
from girginosvm.features.transfer.vm_export.pieces import delete_pieces, piece_path
from girginosvm.features.transfer.vm_export.tasks import ExportTask, ImageTask
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import TaskResult


async def _make_image(work: TaskContext, task: ImageTask) -> TaskResult:
    """A lost node that joins again may repeat a task that the cluster has completed. That image must not change."""
    if await work.node.read(lambda reader: find_image(reader, task.image)):
        return {}
    target = work.node.image_path(file_name(task.image, "qcow2"))
    try:
        (file,), _ = await copy_disks(work, {task.disk: target}, "qcow2")
    except BaseException:
        await work.node.host.images.remove(target)
        raise
    return {"sha256": file.sha256, "size_bytes": file.file_bytes, "virtual_bytes": file.virtual_bytes}


async def _make_export(work: TaskContext, task: ExportTask) -> TaskResult:
    """The disks are the pieces with odd numbers. The others have what an OVA has before, between and after them."""
    await _delete_export(work, task)
    paths = [piece_path(work.node, task.export, number) for number in range(2 * len(task.disks) + 1)]
    targets = dict(zip(task.disks, paths[1::2], strict=True))
    files, consistency = await copy_disks(work, targets, "vmdk" if task.type == "ova" else "qcow2")
    size_bytes = sum(file.file_bytes for file in files)
    if task.type == "ova":
        spec = await work.node.read(lambda reader: load_spec(reader, get_vm(reader, work.vm.id)))
        frame = ova.frame(spec, files, work.node.log_clock.now_ms() // 1000)
        await asyncio.to_thread(_write_files, dict(zip(paths[::2], frame, strict=True)))
        size_bytes += sum(map(len, frame))
    return {"size_bytes": size_bytes, "consistency": consistency}


def _write_files(contents: dict[Path, bytes]) -> None:
    for path, content in contents.items():
        try:
            path.write_bytes(content)
            fsync_path(path)
            fsync_path(path.parent)
        except OSError as error:
            raise disk_error("directory-refused", str(path), error) from error


async def _delete_export(work: TaskContext, task: ExportTask) -> None:
    await delete_pieces(work.node, task.export)


HANDLERS: Final[dict[type, Any]] = {
    ImageTask: TaskHandler(_make_image),
    ExportTask: TaskHandler(_make_export, undo=_delete_export),
}
