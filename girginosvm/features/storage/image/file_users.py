"""Deletes the file of an image only if no disk on this host needs it, whatever the database says."""

from __future__ import annotations

import os
from collections.abc import Iterable
from pathlib import Path

from girginosvm.core.errors import HostError, InUse
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.system import path_checks
from girginosvm.core.system.storage_threads import is_remote_file
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record


class DiskFile(Record, frozen=True, kw_only=True):
    """A disk that no VM has. ``pool`` is empty if it is outside all pools."""

    path: str
    pool: str


async def delete_unused(context: NodeContext, file: Path, other_disks: Iterable[DiskFile] = ()) -> None:
    """Delete the file of an image. Raises InUse ``image-in-use`` if a disk of a domain, managed or not, a retained disk
    or one of ``other_disks`` is based on it, or if that cannot be ruled out now."""
    try:
        user = await _find_user(context, os.path.realpath(file), other_disks) if path_checks.exists(file) else ""
    except HostError as error:
        detail = phrase(
            "{path} is not deleted yet, since a disk may need it: {reason}", path=str(file), reason=error.cause
        )
        raise InUse("image-in-use", detail) from error
    if user:
        detail = phrase("{path} is deleted when the disk {disk} no longer needs it", path=str(file), disk=user)
        raise InUse("image-in-use", detail)
    await context.host.images.remove(file)


async def _find_user(context: NodeContext, file: str, other_disks: Iterable[DiskFile]) -> str:
    def retained_disks(reader: Reader) -> list[DiskFile]:
        return reader.load(DiskFile, "SELECT * FROM disk_kept WHERE node = ? ORDER BY path", (context.node,))

    disks: list[tuple[str, str]] = []  # with their formats
    for domain in await context.host.domains.observe():
        if domain.power is PowerState.UNKNOWN:
            raise HostError("libvirt-timeout", phrase("libvirt does not describe {domain}", domain=domain.name))
        for disk in domain.disks:
            is_own_drive = domain.managed and disk.read_only  # the database knows it, and a guest may keep an old one
            if os.path.isabs(disk.path) and not is_own_drive and not is_remote_file(disk.path):
                if os.path.realpath(disk.path) == file:
                    return disk.path
                disks.append((disk.path, disk.format))
    for row in (*await context.read(retained_disks), *other_disks):
        # The name of the disk of an adopted VM says nothing about its format.
        disks.append((context.host_path(row.path), format_of(row.path)) if row.pool else (row.path, "qcow2"))
    for path, disk_format in disks:
        if is_remote_file(path):  # a pool on NFS has its own copies of images
            continue
        if file in map(os.path.realpath, await context.host.volumes.backing_chain(path, disk_format)):
            return path
    return ""
