"""The copy of a source's disk on this host: its checksums, and writes to it."""

from __future__ import annotations

import contextlib
import errno
import hashlib
from collections.abc import Iterator
from typing import Final

from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import disk_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.backup.nbd import NbdConnection
from girginosvm.hypervisor.storage import qemu_nbd

_ALLOCATION: Final = "base:allocation"
_READS_AS_ZEROS: Final = 2


class LocalCopy(NbdConnection):
    """A disk that threads may share. Its own methods raise HostError ``disk-full`` or ``volume-failed``."""

    def __init__(self, target: TargetDisk, chunk_bytes: int) -> None:
        super().__init__()
        self._target = target
        self._zeros = bytes(chunk_bytes)

    def open(self, size_bytes: int) -> None:
        """Open the disk, which must have at least this size."""
        with self._reporting():
            self._call("nbd_add_meta_context", _ALLOCATION.encode())
            qemu_nbd.connect_for_writing(self, self._target.path, self._target.format)
            if self.size_bytes() < size_bytes:
                raise OSError(errno.EINVAL, f"it has {self.size_bytes()} bytes instead of {size_bytes}")

    def checksums(self, chunks: range) -> list[str]:
        """Return the SHA-256 of the chunks at these offsets, and "0" for one of zeros."""
        length = chunks.stop - chunks.start
        with self._reporting():
            if all(flags & _READS_AS_ZEROS for _, _, flags in self.extents(_ALLOCATION, chunks.start, length)):
                return ["0"] * len(chunks)
            data = memoryview(self.read(chunks.start, length))
        parts = (data[start : start + chunks.step] for start in range(0, length, chunks.step))
        return ["0" if self._zeros.startswith(part) else hashlib.sha256(part).hexdigest() for part in parts]

    def replace(self, offset: int, length: int, data: bytes | None) -> None:
        """Write data, or zeros for None."""
        with self._reporting():
            if data is None:
                self.write_zeros(offset, length)
            else:
                self.write(offset, data)

    def clear(self, offset: int, length: int) -> None:
        """Write zeros unless a range has only those, so that a thin volume does not grow."""
        if set(self.checksums(range(offset, offset + length, len(self._zeros)))) != {"0"}:
            self.replace(offset, length, None)

    def finish(self) -> None:
        """Return when all writes are durable."""
        with self._reporting():
            self.flush()

    @contextlib.contextmanager
    def _reporting(self) -> Iterator[None]:
        try:
            yield
        except OSError as error:
            raise disk_error("volume-failed", phrase("cannot write {path}", path=self._target.path), error) from error
