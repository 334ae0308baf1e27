"""The driver of pools in directories. Each disk is built under a temporary name, flushed, then linked."""

from __future__ import annotations

import asyncio
import contextlib
import errno
import fcntl
import os
import stat
import struct
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Collection
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from girginosvm.core.backup.exports import SCRATCH_SUFFIX
from girginosvm.core.errors import HostError, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.host.host_types import ObservedVolume, PoolFacts, VolumeSpec
from girginosvm.core.parsing.units import MIB, format_size
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.core.system.storage_threads import in_storage_thread
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.storage import pool_directory
from girginosvm.hypervisor.storage.qemu_img import COPY_TIMEOUT_S, Conversion, disk_image, qemu_img

_PARTIAL_SUFFIX: Final = ".part"
_FICLONE: Final = 0x40049409  # ioctl_ficlone(2)


class DirectoryVolumes:
    """The interface ``PoolDriver``. All paths are below ``root``. Without it no path is refused because of its name."""

    _MODE = 0o640

    def __init__(self, root: Path | None = None) -> None:
        self._root = root
        self._building: set[Path] = set()
        self._cleaning: defaultdict[Path, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._began_s = time.time() - 1  # the times of files come from a slower clock

    async def read_marker(self, place: str) -> str | None:
        """Return the text in the marker file of a directory, or None if it has none."""
        try:
            return await asyncio.to_thread(pool_directory.read_marker, Path(place))
        except OSError as error:
            raise HostError("pool-unreadable", f"{place}: {error.strerror}") from error

    async def write_marker(self, place: str) -> str:
        """Create the directory with owner root, QEMU's group and mode 0755, and return its marker. An existing one
        keeps owner and mode. Raises HostError ``pool-unsuitable`` for one that cannot be a pool, and leaves it."""
        try:
            return await asyncio.to_thread(pool_directory.write_marker, Path(place), self._root)
        except OSError as error:
            raise HostError("pool-unwritable", f"{place}: {error.strerror}") from error

    async def list_disks(self, place: str) -> frozenset[str]:
        """Return the paths of all files in a directory."""
        return await asyncio.to_thread(lambda: frozenset(map(str, path_checks.glob(Path(place), "*"))))

    async def require_pool(self, path: str) -> None:
        """Raise nothing: a directory with its marker is a whole pool."""

    async def facts(self, path: str) -> PoolFacts:
        """Return free space and capacity. ``problem`` says why a directory cannot be used."""
        return await in_storage_thread(path, _facts, path)

    async def observe(self, path: str, only: Collection[str] | None = None) -> tuple[ObservedVolume, ...]:
        """Return all finished volumes, or ``only`` those with these paths, ordered by path."""
        return await in_storage_thread(path, _observe, path, only)

    async def ensure(self, spec: VolumeSpec) -> None:
        """Create the volume unless it exists. Raises HostError ``disk-full`` and leaves no file then."""
        target = Path(spec.path)
        if await in_storage_thread(target, path_checks.exists, target):
            await in_storage_thread(target, _check_existing, target, spec)
            return
        partial = self._partial_of(target)
        try:
            async with self._in_progress(partial):
                if spec.base and not spec.full_copy:
                    spec = replace(spec, base=await self._backing_file(target, spec.base))
                await _build(partial, spec)
                await in_storage_thread(target, _publish, partial, target, self._MODE)
        except OSError as error:
            raise disk_error("volume-failed", target.name, error) from error
        except HostError as error:
            if "No space left" in error.detail or "Disk quota" in error.detail:
                detail = f"the storage pool {target.parent} is full; {target.name} was not created"
                raise HostError("disk-full", detail) from error
            raise

    @contextlib.asynccontextmanager
    async def _in_progress(self, partial: Path) -> AsyncIterator[None]:
        """Delete an unfinished file before and after a block, and keep it from being a leftover in between."""
        async with self._cleaning[partial.parent]:
            self._building.add(partial)
        try:
            await _discard(partial)
            yield
        finally:  # also after a cancellation, which kills qemu-img
            self._building.discard(partial)
            await _discard(partial)

    def _partial_of(self, target: Path) -> Path:
        return target.with_name(f".{target.name}{_PARTIAL_SUFFIX}")

    def _is_own(self, partial: Path, vms: Collection[str] | None) -> bool:
        return vms is None or partial.name[1:37] in vms

    async def _backing_file(self, target: Path, image: str) -> str:
        """Return the name under which a linked clone finds its image."""
        return image

    async def remove(self, path: str) -> None:
        """Delete the volume, if it exists."""
        try:
            await in_storage_thread(path, _remove, Path(path))
        except OSError as error:
            raise HostError("volume-failed", f"{path}: {error.strerror}") from error

    async def remove_leftovers(self, path: str, vms: Collection[str] | None = None) -> tuple[str, ...]:
        """Delete ``.*.part`` files, except those in progress. Their names begin with the ID of their VM."""
        async with self._cleaning[Path(path)]:
            return await in_storage_thread(path, self._remove_leftovers, path, vms)

    def _remove_leftovers(self, path: str, vms: Collection[str] | None) -> tuple[str, ...]:
        removed = []
        for partial in sorted(set(path_checks.glob(Path(path), f".*{_PARTIAL_SUFFIX}")) - self._building):
            if self._is_own(partial, vms) and not self._is_new_scratch_file(partial):
                partial.unlink(missing_ok=True)
                removed.append(str(partial))
        return tuple(removed)

    def _is_new_scratch_file(self, path: Path) -> bool:
        """Whether a backup has used this file since the process began. The end of that backup deletes it."""
        try:
            return path.name.endswith(SCRATCH_SUFFIX) and path.stat().st_mtime >= self._began_s
        except FileNotFoundError:
            return False


def _facts(path: str) -> PoolFacts:
    try:
        space = os.statvfs(path)
    except OSError as error:
        return PoolFacts(path, 0, 0, f"{path}: {error.strerror}")
    problem = "" if os.access(path, os.W_OK) else f"{path} is not writable"
    if not problem and os.geteuid() == 0 and not os.stat(path).st_mode & 0o011:
        problem = f"QEMU cannot access {path}; run: chmod 755 {path}"
    # Some file systems have no id. Their device number is unique until the next boot.
    identity = f"{space.f_fsid or os.stat(path).st_dev:x}"
    return PoolFacts(path, space.f_blocks * space.f_frsize, space.f_bavail * space.f_frsize, problem, identity)


def _observe(path: str, only: Collection[str] | None) -> tuple[ObservedVolume, ...]:
    volumes: list[ObservedVolume] = []
    try:
        with os.scandir(path) as entries:  # also with ``only``, so that an unreadable directory is an error
            listed = (entry.path for entry in entries)
            files = list(listed if only is None else (file for file in only if os.path.dirname(file) == path))
    except OSError as error:
        raise HostError("pool-unreadable", f"{path}: {error.strerror}") from error
    for file in sorted(files):
        name = os.path.basename(file)
        suffix = name.rpartition(".")[2].lower()
        if name.startswith(".") or suffix not in ("qcow2", "raw"):
            continue
        with contextlib.suppress(FileNotFoundError):  # removed meanwhile
            status = os.lstat(file)
            if not stat.S_ISREG(status.st_mode):
                continue
            size = status.st_size
            if suffix == "qcow2":
                try:
                    size = disk_size(Path(file), suffix)
                except FileNotFoundError:
                    raise
                except OSError:  # a damaged file is listed with an unknown size
                    size = 0
            volumes.append(ObservedVolume(file, size, status.st_blocks * 512, suffix))
    return tuple(volumes)


async def _discard(partial: Path) -> None:
    await in_storage_thread(partial, partial.unlink, missing_ok=True)


def _publish(partial: Path, target: Path, mode: int) -> None:
    """Flush the file, then link it to its name. Flushing a large copy takes long."""
    file_ownership.set_qemu_group(partial, mode)
    fsync_path(partial)
    failpoint("volume.link:before")
    os.link(partial, target)  # unlike rename(2), this never replaces an existing volume
    failpoint("volume.link:after")
    partial.unlink()
    fsync_path(target.parent)


def _remove(path: Path) -> None:
    path.unlink(missing_ok=True)
    if path_checks.is_dir(path.parent):
        fsync_path(path.parent)


def _reflink(origin: str, target: Path) -> None:
    """Create a file that shares all blocks with another one. Writes to that one wait meanwhile."""
    target.touch(mode=0o600)
    with open(origin, "rb") as source, open(target, "r+b") as copy:
        try:
            fcntl.ioctl(copy, _FICLONE, source.fileno())
        except OSError as error:
            if error.errno not in (errno.EOPNOTSUPP, errno.ENOTTY):
                raise
            detail = (
                f"the file system of {target.parent} has no reflinks, which snapshots of replicated disks need; "
                "use a pool on XFS, or a thin pool"
            )
            raise HostError("snapshot-unsupported", detail) from error


async def _build(partial: Path, spec: VolumeSpec) -> None:
    maximum = spec.size_bytes + spec.size_bytes // 100 + 64 * MIB  # the disk's size, and qcow2's tables
    if spec.origin:
        await in_storage_thread(partial, _reflink, spec.origin, partial)
    elif spec.base and spec.full_copy:
        image, disk = disk_image(spec.base, spec.base_format), disk_image(str(partial), spec.format)
        conversion = Conversion(source=image, target=disk, into="new", cache=None, output="quiet")
        await qemu_img(*conversion.arguments(), writes_bytes=maximum, timeout_s=COPY_TIMEOUT_S)
        await qemu_img("resize", "-q", "-f", spec.format, str(partial), str(spec.size_bytes), writes_bytes=maximum)
    elif spec.base:
        await qemu_img(
            "create",
            "-q",
            "-f",
            spec.format,
            "-b",
            spec.base,
            "-F",
            spec.base_format,
            str(partial),
            str(spec.size_bytes),
            writes_bytes=maximum,
        )
    else:
        await qemu_img("create", "-q", "-f", spec.format, str(partial), str(spec.size_bytes), writes_bytes=maximum)


def disk_size(path: Path, disk_format: str) -> int:
    """Return how large the guest sees a disk, which may be a block device; 0 when its qcow2 header is damaged. The
    format is never read from the content: a guest can write any header into a raw disk."""
    with open(path, "rb") as file:
        if disk_format == "raw":
            return file.seek(0, os.SEEK_END)
        raw = file.read(32)
    return int(struct.unpack_from(">Q", raw, 24)[0]) if len(raw) == 32 and raw.startswith(b"QFI\xfb") else 0


def _check_existing(target: Path, spec: VolumeSpec) -> None:
    """An existing volume is kept, since it may hold data. Raises HostError when it is too small."""
    size = disk_size(target, spec.format)
    if size < spec.size_bytes:
        raise HostError(
            "volume-smaller",
            f"the existing disk {target.name} has {format_size(size)}, but {format_size(spec.size_bytes)} are needed",
        )
