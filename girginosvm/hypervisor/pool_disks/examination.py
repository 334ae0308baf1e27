"""Decides for each disk of the host whether it is empty, belongs to a pool of ours, or is neither."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple, TypeVar

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import HostDisk, given_to
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.pool_disks import contents, inventory
from girginosvm.hypervisor.pool_disks.contents import Stamp
from girginosvm.hypervisor.process import run_checked

T = TypeVar("T")
HAS_DATA: Final = phrase("it has data of an unknown kind")
_TIMEOUT_S: Final = 20.0
_MAX_PARALLEL: Final = 4
_being_read: Final[set[str]] = set()  # the paths of disks, so that one that hangs takes only one thread


class Examined(NamedTuple):
    """A disk. It has a ``stamp`` only if it is ours. ``is_labelled``: it is then a physical volume of LVM."""

    disk: HostDisk
    stamp: Stamp | None = None
    is_labelled: bool = False

    @property
    def path(self) -> str:
        """Its device."""
        return f"/dev/{self.disk.name}"


class _Signature(msgspec.Struct, frozen=True):
    type: str
    uuid: str | None = None


async def examine_all(vm_disks: Mapping[str, str]) -> list[Examined]:
    """Examine all disks and arrays. One that cannot be read is not empty."""
    users = await asyncio.to_thread(inventory.find_users, vm_disks)
    slots = asyncio.Semaphore(_MAX_PARALLEL)

    async def examine(disk: HostDisk) -> Examined:
        if user := users.get(f"/dev/{disk.name}"):
            return Examined(replace(disk, reason=disk.reason or user))
        try:
            async with slots, asyncio.timeout(_TIMEOUT_S):
                return await _examine(disk)
        except (OSError, HostError) as error:
            return Examined(replace(disk, reason=disk.reason or describe_error(error)))

    return await asyncio.gather(*map(examine, await asyncio.to_thread(inventory.list_devices)))


def describe_error(error: OSError | HostError) -> Message:
    """Return why a disk cannot be used after this error."""
    if isinstance(error, TimeoutError):
        return phrase("it does not answer")
    if isinstance(error, OSError) and error.errno == errno.EBUSY:
        return phrase("it is mounted, or in use by the kernel or a program")
    return phrase("access to it has failed: {reason}", reason=error.strerror if isinstance(error, OSError) else error)


async def _examine(disk: HostDisk) -> Examined:
    path = f"/dev/{disk.name}"
    stamp = await asyncio.to_thread(_read, path, os.open, contents.read_stamp)
    if stamp and stamp.host != inventory.host_id():
        return Examined(
            replace(disk, reason=phrase("another host has given it to storage pool {pool}", pool=stamp.pool))
        )
    if disk.reason and not stamp:
        return Examined(disk)
    signatures = await find_signatures(path)
    # A stamp can outlive its pool, if the disk was formatted by hand.
    if stamp and all((each.uuid or "").replace("-", "") == stamp.uuid for each in signatures):
        lasting_id = stamp.disk if disk.id.startswith(inventory.TEMPORARY) else disk.id
        own = replace(disk, id=lasting_id, pool=stamp.pool, reason=given_to(stamp.pool))
        return Examined(own, stamp, is_labelled=bool(signatures))
    if signatures:
        kinds = ", ".join(sorted({each.type for each in signatures}))
        return Examined(replace(disk, reason=phrase("it has data: {kinds}", kinds=kinds)))
    has_data = await asyncio.to_thread(_read, path, contents.open_exclusively, contents.has_data)
    return Examined(replace(disk, reason=HAS_DATA if has_data else None))


def _read(path: str, open_disk: Callable[[str, int], int], read: Callable[[int], T]) -> T:
    if path in _being_read:
        raise TimeoutError
    _being_read.add(path)
    try:
        descriptor = open_disk(path, os.O_RDONLY)
        try:
            return read(descriptor)
        finally:
            os.close(descriptor)
    finally:
        _being_read.discard(path)


async def find_signatures(path: str) -> list[_Signature]:
    """Return the file systems, partition tables and other formats that libblkid finds. This erases nothing."""
    text = await run_checked("wipefs", "--no-act", "--json", "--output", "TYPE,UUID", path)
    try:
        return msgspec.json.decode(text, type=dict[str, list[_Signature]])["signatures"] if text.strip() else []
    except (ValueError, KeyError) as error:
        raise HostError("program-failed", phrase("the answer of wipefs cannot be read")) from error
