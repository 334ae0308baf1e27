"""Asks a source about its disks. A format is never guessed from the data, which the guest controls."""

from __future__ import annotations

import posixpath
from collections.abc import Sequence
from typing import Final

import msgspec

from girginosvm.core.converter.source import SourceDisk
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import values
from girginosvm.daemon.converter.source_host import SourceHost, script

_FORMATS: Final = ("raw", "qcow2", "qed", "vmdk", "vdi", "vpc", "vhdx")
_PLACES: Final = ("/", "rbd:", "iscsi://", "gluster")
_MAX_PATH_LENGTH: Final = 1024


class _Image(msgspec.Struct, rename="kebab"):
    """What ``qemu-img info`` says about one image of a chain."""

    filename: str
    virtual_size: int
    encrypted: bool = False


async def describe_disk(
    host: SourceHost, name: str, path: str, disk_format: str, backing_files: Sequence[str] = ()
) -> SourceDisk:
    """Check that a disk can be read, and find its size. ``backing_files`` are those that its platform prescribes."""
    if disk_format not in _FORMATS:
        raise values.unsupported_disk(name, disk_format)
    if not path.startswith(_PLACES) or len(path) > _MAX_PATH_LENGTH or not path.isprintable():
        raise values.unsupported_disk(name, path)
    size = (await write_stamp(host, path)).partition(" ")[0]
    if disk_format != "raw" or not path.startswith("/"):
        chain = await _backing_chain(host, name, path, disk_format)
        if any(image.encrypted for image in chain):
            raise values.unsupported_disk(name, "LUKS")
        found = [posixpath.basename(image.filename) for image in chain[1 : len(backing_files) + 1]]
        if found != [posixpath.basename(file) for file in backing_files]:
            raise values.unsupported_disk(name, "backingStore")
        size = str(chain[0].virtual_size)
    if not (size_bytes := values.number(path, size)):
        raise values.not_understood(f"{path}: 0 B")
    return SourceDisk(name=values.printable(name), path=path, format=disk_format, size_bytes=size_bytes)


async def write_stamp(host: SourceHost, path: str) -> str:
    """Return a text that begins with the size, and changes with each write. Disks in the network have none."""
    if not path.startswith("/"):
        return ""
    if not (stamp := await host.shell(script("disk_state.sh"), path)):
        raise values.missing(path)
    return stamp


async def _backing_chain(host: SourceHost, name: str, path: str, disk_format: str) -> list[_Image]:
    if not await host.python() or not await host.shell("command -v qemu-nbd || true"):
        raise Conflict(
            "import-unsupported",
            phrase("disk {name} can only be read with python3 and qemu-nbd", name=values.printable(name)),
            hint=phrase("install them on the source"),
        )
    answer = await host.text("qemu-img", "info", "-U", "--backing-chain", "--output=json", "-f", disk_format, path)
    try:
        chain = msgspec.json.decode(answer, type=list[_Image])
    except msgspec.DecodeError, RecursionError:
        chain = []
    if not chain:
        raise values.not_understood(answer)
    return chain
