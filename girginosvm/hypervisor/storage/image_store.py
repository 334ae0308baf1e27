"""The driver ``Images``: downloads resume, and an image gets its name only when it is verified and inspected."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import hashlib
import os
import threading
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import IO, BinaryIO, Final

from girginosvm.core.backup.exports import ExportedDisk
from girginosvm.core.errors import HostError, Invalid, disk_error
from girginosvm.core.failpoints import failpoint
from girginosvm.core.host.host_types import ImageFacts
from girginosvm.core.host.image_types import UploadFacts
from girginosvm.core.ids import is_uuid
from girginosvm.core.parsing.units import format_size
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.backup import file_copy
from girginosvm.hypervisor.storage.image_files import iso_directory
from girginosvm.hypervisor.storage.mirror_client import http_response, is_url, open_regular_file
from girginosvm.hypervisor.storage.qcow2 import read_header, unsafe_image_error
from girginosvm.hypervisor.storage_drivers import FetchInto, OpenSource

_CHUNK_BYTES: Final = 1024 * 1024
_SUFFIXES: Final = ("qcow2", "raw", "qcow2.part", "raw.part")
_THREADS: Final = 4
_SHA512_DIGITS: Final = 128
_RANGE_NOT_SATISFIABLE: Final = 416
Progress = Callable[[int, int], None]
Check = Callable[[Path], Awaitable[None]]
CheckCancelled = Callable[[], None]  # raises when the caller was cancelled


class _CancelledError(Exception):
    """Ends the work of a cancelled caller."""


class ImageStore:
    """Image files in one directory. Works without root, so the fake host uses it too.

    It has its own threads, since a download may take hours. When a caller is cancelled, its thread stops at the next
    chunk, and the caller waits for that. So no file changes afterwards.

    ``trusted``: mirrors from the node's own settings, which may be on the node itself. ``check``: a further check of a
    file with a valid header (``qemu_img.check``); the fake host has none.
    """

    def __init__(self, trusted: tuple[str, ...] = (), *, check: Check | None = None) -> None:
        self._trusted = trusted
        self._check = check
        self._threads = ThreadPoolExecutor(_THREADS, thread_name_prefix="images")

    async def convert(
        self, path: Path, *, check_growth: Callable[[int], None], max_bytes: int, disk: int | None = None
    ) -> UploadFacts:
        """See ``Images``. Without ``check`` there is no qemu-img, and ``inspect`` refuses other formats."""

        from girginosvm.hypervisor.storage import image_conversion  # most nodes never get an upload

        save = functools.partial(self._save, check_growth)
        has_qemu_img = self._check is not None
        return await image_conversion.convert_upload(
            path, save, max_bytes=max_bytes, has_qemu_img=has_qemu_img, disk_number=disk
        )

    async def _save(self, check_growth: Callable[[int], None], source: IO[bytes], target: Path) -> None:
        from girginosvm.hypervisor.storage.image_conversion import write_sparse  # see ``convert``

        def write(check_cancelled: CheckCancelled) -> None:
            def on_growth(size: int) -> None:
                check_cancelled()
                check_growth(size)

            write_sparse(source, target, on_growth)

        await self._cancellable(write)

    async def copy_disk(
        self, disk: ExportedDisk, target: Path, disk_format: str, on_progress: Callable[[float], None]
    ) -> ImageFacts:
        """See ``Images``."""
        partial = partial_path(target)

        def publish(check_cancelled: CheckCancelled) -> ImageFacts:
            with open(partial, "rb") as file:
                sha256 = _checksum(file, check_cancelled)
            file_ownership.set_qemu_group(partial, 0o640)
            _rename(partial, target)
            return ImageFacts(disk_format, disk.size_bytes, target.stat().st_size, sha256)

        try:
            await self.remove(target)
            # QEMU reads images, but no exports.
            file_ownership.ensure_directory(target.parent, 0o755 if _is_image_file(target) else 0o700)
            await file_copy.write_file(disk, partial, disk_format, on_progress)
            return await self._cancellable(publish)
        except OSError as error:
            raise disk_error("directory-refused", str(target.parent), error) from error
        finally:
            partial.unlink(missing_ok=True)

    async def import_iso(self, source: Path, stamp: str, target: Path) -> ImageFacts | None:
        """See ``Images``. The file is copied first, and then treated as an upload."""
        copy = iso_directory.unrecorded_mark(target)

        def check_growth(_size: int) -> None:
            file_copy.require_space(target.parent)

        try:
            file_ownership.ensure_directory(target.parent, 0o755)
            with await asyncio.to_thread(iso_directory.open_iso, source) as file:
                file_copy.require_space(target.parent, 2 * os.fstat(file.fileno()).st_size)
                await self._save(check_growth, file, copy)
            if await asyncio.to_thread(iso_directory.stamp_of, source) != stamp:
                return None
            found = await self.convert(copy, check_growth=check_growth, max_bytes=file_copy.require_space(copy.parent))
            if not found.is_iso:
                raise unsafe_image_error("the file is a disk image, not an ISO image; add it with image upload")
            facts = await self.inspect(copy)
            os.link(copy, target)
            await asyncio.to_thread(fsync_path, target.parent)
        except OSError as error:
            raise disk_error("image-unreadable", "the ISO file", error) from error
        finally:
            if not path_checks.exists(target):
                copy.unlink(missing_ok=True)
        return facts

    async def inspect(self, path: Path) -> ImageFacts:
        """Check an image file and return its format, sizes and SHA-256."""
        facts = await self._cancellable(lambda check_cancelled: _inspect(path, check_cancelled))
        if self._check is not None:
            await self._check(path)
        return facts

    async def ensure(
        self,
        source: str,
        target: Path,
        *,
        sha256: str,
        size_bytes: int,
        progress: Progress,
        open_source: OpenSource | None = None,
    ) -> ImageFacts:
        """Copy or download an image. Received bytes stay in ``<target>.part``, where the next attempt resumes."""
        get = open_source or functools.partial(http_response, trusted=self._trusted)

        def fetch(check_cancelled: CheckCancelled) -> ImageFacts:
            def on_progress(done: int, total: int) -> None:
                check_cancelled()
                progress(done, total)

            def download() -> None:
                _fetch(source, partial_path(target), size_bytes, on_progress, get)

            return _verify(target, sha256, size_bytes, source, download, check_cancelled)

        facts = await self._cancellable(fetch)
        await self._publish(target)
        return facts

    async def receive(self, bring: FetchInto, target: Path, *, sha256: str, size_bytes: int) -> ImageFacts:
        """Like ``ensure``, with bytes from another node."""
        partial = partial_path(target)
        received = await asyncio.to_thread(_check_space, partial, size_bytes)
        if not path_checks.exists(target) and received < size_bytes:
            try:
                await bring(partial, received)
            except OSError as error:
                raise disk_error("image-fetch", target.name, error) from error
        facts = await self._cancellable(
            lambda check_cancelled: _verify(target, sha256, size_bytes, "another node", lambda: None, check_cancelled)
        )
        await self._publish(target)
        return facts

    async def _publish(self, target: Path) -> None:
        """Run ``check`` on the complete file and rename it."""
        partial = partial_path(target)
        if not path_checks.exists(partial):
            return
        try:
            if self._check is not None:
                await self._check(partial)
        except Invalid:
            partial.unlink(missing_ok=True)
            raise
        await asyncio.to_thread(_rename, partial, target)

    async def remove(self, path: Path) -> None:
        """Delete the image and its partial file, if they exist."""
        path.unlink(missing_ok=True)
        partial_path(path).unlink(missing_ok=True)

    async def remove_leftovers(self, directory: Path, keep: frozenset[str]) -> tuple[str, ...]:
        """See ``Images``. An upload has a second name, ``upload-*.part``, until its image is recorded."""
        uploads = sorted(path_checks.glob(directory, "upload-*.part"))
        unrecorded = {file.stat().st_ino for file in uploads}
        removed = [
            file
            for file in sorted(path_checks.glob(directory, "*"))
            if file.name.partition(".")[0] not in keep and _is_image_file(file)
            if file.suffix == ".part" or file.stat().st_ino in unrecorded
        ]
        for file in (*removed, *uploads):  # the mark of an unrecorded image last
            file.unlink(missing_ok=True)
        return tuple(map(str, (*removed, *uploads)))

    async def _cancellable[ResultT](self, work: Callable[[CheckCancelled], ResultT]) -> ResultT:
        stop = threading.Event()

        def check_cancelled() -> None:
            if stop.is_set():
                raise _CancelledError

        job = asyncio.wrap_future(self._threads.submit(work, check_cancelled))
        try:
            return await asyncio.shield(job)
        except asyncio.CancelledError:
            stop.set()
            while not job.done():  # also after further cancellations
                with contextlib.suppress(asyncio.CancelledError):
                    await asyncio.wait({job})
            job.cancelled() or job.exception()  # otherwise asyncio logs an unretrieved exception
            raise


def _is_image_file(file: Path) -> bool:
    """Return whether the name is one of ours. Other files in the directory are never touched."""
    stem, _, suffix = file.name.partition(".")
    return is_uuid(stem) and suffix in _SUFFIXES


def partial_path(target: Path) -> Path:
    """Return the path of the unfinished download."""
    return target.with_name(target.name + ".part")


def _inspect(path: Path, check_cancelled: CheckCancelled) -> ImageFacts:
    try:
        size = path.stat().st_size
        with open(path, "rb") as file:
            header = read_header(file, size)
            file.seek(0)
            sha256 = _checksum(file, check_cancelled)
    except OSError as error:
        raise HostError("image-unreadable", f"{path.name}: {error.strerror}") from error
    file_ownership.set_qemu_group(path, 0o640)
    return ImageFacts("qcow2", header.virtual_bytes, size, sha256)


def _has_checksum(path: Path, facts: ImageFacts, checksum: str, check_cancelled: CheckCancelled) -> bool:
    if len(checksum) != _SHA512_DIGITS:
        return facts.sha256 == checksum
    with open(path, "rb") as file:
        return _checksum(file, check_cancelled, "sha512") == checksum


def _checksum(file: IO[bytes], check_cancelled: CheckCancelled, algorithm: str = "sha256") -> str:
    digest = hashlib.new(algorithm)
    while chunk := file.read(_CHUNK_BYTES):
        check_cancelled()
        digest.update(chunk)
    return digest.hexdigest()


def _verify(
    target: Path, sha256: str, size_bytes: int, source: str, fetch: Callable[[], None], check_cancelled: CheckCancelled
) -> ImageFacts:
    """Return the facts of ``target`` if it has the right content. Else run ``fetch`` and verify the partial file, which
    is deleted when it is wrong."""
    if path_checks.exists(target):
        facts = _inspect(target, check_cancelled)
        if _has_checksum(target, facts, sha256, check_cancelled):
            partial_path(target).unlink(missing_ok=True)
            return facts
    file_ownership.ensure_directory(target.parent, 0o755)
    partial = partial_path(target)
    try:
        fetch()
        facts = _inspect(partial, check_cancelled)
        if facts.file_bytes != size_bytes or not _has_checksum(partial, facts, sha256, check_cancelled):
            raise Invalid("image-checksum", f"the file from {source} has the wrong checksum or size")
    except Invalid:
        partial.unlink(missing_ok=True)  # resuming after wrong bytes cannot succeed
        raise
    except OSError as error:
        raise disk_error("image-fetch", source, error) from error
    return facts


def _rename(partial: Path, target: Path) -> None:
    fsync_path(partial)
    failpoint("image.rename:before")
    os.rename(partial, target)
    fsync_path(target.parent)
    failpoint("image.rename:after")


def _check_space(partial: Path, size: int) -> int:
    """Return the number of bytes received so far. Raises HostError ``disk-full`` when the rest does not fit."""
    file_ownership.ensure_directory(partial.parent, 0o755)
    received = partial.stat().st_size if path_checks.exists(partial) else 0
    if received > size:
        partial.unlink()
        received = 0
    space = os.statvfs(partial.parent)
    free = space.f_bavail * space.f_frsize
    if size - received > free:
        raise HostError(
            "disk-full",
            f"not enough disk space: the image needs {format_size(size - received)}, {format_size(free)} are free",
        )
    return received


def _fetch(source: str, partial: Path, size: int, progress: Progress, get: OpenSource) -> None:
    received = _check_space(partial, size)
    if received == size:  # complete but not renamed; a range after the last byte would be an error (416)
        return
    with open(partial, "ab") as out:
        if is_url(source):
            _download(source, received, size, out, progress, get)
        else:
            with open_regular_file(source) as file:
                file.seek(received)
                _copy(file.read, out, received, size, progress)


def _copy(read: Callable[[int], bytes], out: BinaryIO, received: int, size: int, progress: Progress) -> None:
    while chunk := read(_CHUNK_BYTES):
        received += len(chunk)
        if received > size:
            raise Invalid("image-checksum", f"received more than the expected {size:,} bytes")
        out.write(chunk)
        failpoint("image.chunk:after")
        progress(received, size)
    if received < size:
        raise HostError(
            "image-cut-off", f"the download ended after {received:,} of {size:,} bytes; try again to resume it"
        )


def _download(source: str, received: int, size: int, out: BinaryIO, progress: Progress, get: OpenSource) -> None:
    with get(source, {"Range": f"bytes={received}-"} if received else {}) as answer:
        if answer.status != _RANGE_NOT_SATISFIABLE:
            if answer.status != 206:
                out.truncate(0)
                received = 0
            _copy(answer.read, out, received, size, progress)
            return
    out.truncate(0)  # the mirror has another file now, so start from the beginning
    _download(source, 0, size, out, progress, get)
