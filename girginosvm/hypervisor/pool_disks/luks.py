"""LUKS2 on the disks of a real host, with cryptsetup(8). It gets keys in files that exist only in memory."""

from __future__ import annotations

import asyncio
import contextlib
import os
import uuid
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.pool_disks import group_of
from girginosvm.core.storage.pool_keys import NO_CRYPTSETUP
from girginosvm.core.system import linux_calls
from girginosvm.core.texts.messages import Message
from girginosvm.hypervisor.pool_disks import contents, examination, inventory, thin_pool, writes
from girginosvm.hypervisor.pool_disks.examination import mapping_of
from girginosvm.hypervisor.pool_disks.unlocking import CLUSTER_SLOT, HOST_SLOT, EncryptedDisk
from girginosvm.hypervisor.process import is_installed, run
from girginosvm.hypervisor.storage import lvm
from girginosvm.hypervisor.storage.pool_places import LockRecords

_WRONG_KEY: Final = 2  # an exit code of cryptsetup
_TIMEOUT_S: Final = 120
# The keys are random, so a slow derivation would add nothing. The default one takes seconds and 1 GiB for each disk.
_DERIVATION: Final = ("--pbkdf", "pbkdf2", "--pbkdf-force-iterations", "1000")
_FORMAT: Final = (
    *("--type", "luks2", "--cipher", "aes-xts-plain64", "--key-size", "512", "--subsystem", "girginosvm"),
    *("--luks2-metadata-size", "16k", "--luks2-keyslots-size", "2m", "--offset", str(contents.LUKS_BYTES // 512)),
)


@contextlib.contextmanager
def _in_memory(content: bytes) -> Iterator[int]:
    with os.fdopen(linux_calls.memfd_create("girginosvm"), "r+b", buffering=0) as file:
        file.write(content)
        yield file.fileno()


async def _cryptsetup(*arguments: str | int, allowed: int = 0) -> int:
    """Run cryptsetup, and return 0 or the ``allowed`` exit code. A number stands for the file with that descriptor."""
    if not is_installed("cryptsetup"):
        raise HostError("program-missing", NO_CRYPTSETUP)
    words = [word if isinstance(word, str) else f"/proc/self/fd/{word}" for word in arguments]
    files = tuple(word for word in arguments if isinstance(word, int))
    result = await run("cryptsetup", "--batch-mode", *words, descriptors=files, timeout_s=_TIMEOUT_S, ends_with_us=True)
    if result.code not in (0, allowed):
        raise HostError(
            "program-failed", f"cryptsetup failed with exit code {result.code}: {result.err.strip()[-300:]}"
        )
    return result.code


async def make_header(stamp: contents.Stamp, sector_bytes: int, host_key: str, cluster_key: str) -> bytes:
    """Return a new header with both keys. It is made in memory, since cryptsetup would erase the stamp of the disk."""
    names = ("--uuid", str(uuid.UUID(stamp.uuid)), "--label", group_of(stamp.pool), "--sector-size", str(sector_bytes))
    with _in_memory(b"") as header, _in_memory(host_key.encode()) as first, _in_memory(cluster_key.encode()) as second:
        os.ftruncate(header, 2 * contents.LUKS_BYTES)
        options = (*_DERIVATION, "--key-file", first, "--key-slot")
        await _cryptsetup("luksFormat", *_FORMAT, *names, *options, str(HOST_SLOT), header)
        await _cryptsetup("luksAddKey", *options, str(CLUSTER_SLOT), header, second)
        return os.pread(header, contents.LUKS_BYTES, 0)


async def close(disk_uuid: str) -> None:
    """Lock a disk, unless it is locked. Raises HostError if it is in use."""
    if os.path.exists(mapping := mapping_of(disk_uuid)):
        await _cryptsetup("close", os.path.basename(mapping))


class HostLuks:
    """The interface ``Luks``."""

    def __init__(self, root: Path) -> None:
        self._locks = LockRecords(root)

    def host_id(self) -> str:
        """See ``Luks``."""
        return inventory.host_id()

    async def list_disks(self, pool: str) -> list[EncryptedDisk]:
        """See ``Luks``."""
        return [EncryptedDisk(name, stamp.uuid, stamp.host) for name, stamp in await examination.find_encrypted(pool)]

    def is_open(self, disk: EncryptedDisk) -> bool:
        """See ``Luks``."""
        return os.path.exists(mapping_of(disk.uuid))

    async def fits(self, disk: EncryptedDisk, key: str) -> bool:
        """See ``Luks``."""
        with _in_memory(key.encode()) as file:
            options = ("--test-passphrase", "--key-file", file)
            return not await _cryptsetup("open", *options, f"/dev/{disk.name}", allowed=_WRONG_KEY)

    async def open(self, disk: EncryptedDisk, key: str) -> None:
        """See ``Luks``."""
        with _in_memory(key.encode()) as file:
            name = os.path.basename(mapping_of(disk.uuid))
            await _cryptsetup("open", "--allow-discards", "--key-file", file, f"/dev/{disk.name}", name)

    async def set_key(self, disk: EncryptedDisk, slot: int, key: str, other_key: str) -> None:
        """See ``Luks``. cryptsetup keeps a slot unless ``other_key`` opens another one."""
        device = f"/dev/{disk.name}"
        with _in_memory(other_key.encode()) as other, _in_memory(key.encode()) as new:
            await _cryptsetup("luksKillSlot", "--key-file", other, device, str(slot), allowed=1)  # 1: it is empty
            await _cryptsetup("luksAddKey", *_DERIVATION, "--key-file", other, "--key-slot", str(slot), device, new)

    async def take_over(self, disk: EncryptedDisk) -> None:
        """See ``Luks``."""
        await asyncio.to_thread(writes.take_over, disk.name, disk.uuid)

    async def activate(self, pool: str, disks: Sequence[EncryptedDisk]) -> None:
        """See ``Luks``."""
        await thin_pool.list_in_devices_file([mapping_of(disk.uuid) for disk in disks])
        await lvm.change("vgchange", "--activate", "y", group_of(pool))

    def record_lock(self, pool: str, error: Message | None) -> None:
        """See ``Luks``."""
        self._locks.write(group_of(pool), error)
