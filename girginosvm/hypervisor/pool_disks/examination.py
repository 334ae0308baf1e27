"""Decides for each disk of the host whether it is empty, belongs to a pool of ours, or is neither."""

from __future__ import annotations

import asyncio
import errno
import os
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import HostDisk, given_to
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.pool_disks import contents, inventory
from girginosvm.hypervisor.pool_disks.contents import Stamp
from girginosvm.hypervisor.process import run_checked

HAS_DATA: Final = phrase("it has data of an unknown kind")
_TIMEOUT_S: Final = 20.0
_MAX_PARALLEL: Final = 4
_being_read: Final[set[str]] = set()  # the paths of disks, so that one that hangs takes only one thread


class Examined(NamedTuple):
    """A disk. It has a ``stamp`` only if it is ours. ``is_labelled``: it is then a physical volume of LVM.

    Of one that ``is_locked``, that is not known.
    """

    disk: HostDisk
    stamp: Stamp | None = None
    is_labelled: bool = False
    is_locked: bool = False

    @property
    def path(self) -> str:
        """Its device."""
        return f"/dev/{self.disk.name}"

    @property
    def data_path(self) -> str:
        """The device that LVM uses."""
        return mapping_of(self.stamp.uuid) if self.stamp and self.stamp.is_encrypted else self.path


def mapping_of(uuid: str) -> str:
    """Return the device that shows an encrypted disk in clear text while it is unlocked."""
    return f"/dev/mapper/gvmcrypt-{uuid}"


class _Signature(msgspec.Struct, frozen=True):
    type: str
    uuid: str | None = None

    def is_of(self, stamp: Stamp) -> bool:
        return (self.uuid or "").replace("-", "") == stamp.uuid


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


async def find_encrypted(pool: str) -> list[tuple[str, Stamp]]:
    """Return name and stamp of the disks with a complete LUKS header of this pool, also those of other hosts."""

    async def stamp_of(name: str) -> Stamp | None:
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                stamp = await asyncio.to_thread(_read, f"/dev/{name}", os.open, contents.read_stamp)
                if stamp is None or stamp.pool != pool or not stamp.has_keys:
                    return None
                signatures = await find_signatures(f"/dev/{name}")
        except OSError, HostError:
            return None
        return stamp if any(each.is_of(stamp) for each in signatures) else None

    names = [disk.name for disk in await asyncio.to_thread(inventory.list_devices)]
    stamps = await asyncio.gather(*map(stamp_of, names))
    return [(name, stamp) for name, stamp in zip(names, stamps, strict=True) if stamp]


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
    if stamp and _has_stayed_ours(stamp, signatures):
        lasting_id = stamp.disk if disk.id.startswith(inventory.TEMPORARY) else disk.id
        own = replace(disk, id=lasting_id, pool=stamp.pool, reason=given_to(stamp.pool))
        if not stamp.is_encrypted:
            return Examined(own, stamp, is_labelled=bool(signatures))
        if not await asyncio.to_thread(os.path.exists, mapping_of(stamp.uuid)):
            return Examined(own, stamp, is_locked=stamp.has_keys)
        inside = await find_signatures(mapping_of(stamp.uuid))
        return Examined(own, stamp, is_labelled=any(each.is_of(stamp) for each in inside))
    if signatures:
        kinds = ", ".join(sorted({each.type for each in signatures}))
        return Examined(replace(disk, reason=phrase("it has data: {kinds}", kinds=kinds)))
    has_data = await asyncio.to_thread(_read, path, contents.open_exclusively, contents.has_data)
    return Examined(replace(disk, reason=HAS_DATA if has_data else None))


def _has_stayed_ours(stamp: Stamp, signatures: list[_Signature]) -> bool:
    """Encrypted data can look like a signature by chance. So a LUKS header with the UUID of the stamp is enough."""
    own = [each.is_of(stamp) for each in signatures]
    return all(own) or (stamp.is_encrypted and any(own))


def _read[T](path: str, open_disk: Callable[[str, int], int], read: Callable[[int], T]) -> T:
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
