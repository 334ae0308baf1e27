"""Writes and reads ``.tar.zst`` files whose members have fixed names and a fixed order.

The reader never uses a name from the file, and knows no links, devices or extended headers.
"""

from __future__ import annotations

import io
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import IO, Final

import zstandard

_CHUNK_BYTES: Final = 1024 * 1024


class FormatError(Exception):
    """The content is not what the format prescribes."""


def write_members(target: IO[bytes], members: Mapping[str, bytes | Path], *, time_s: int) -> None:
    """Write the members in their order, as files that only root can read."""
    compressor = zstandard.ZstdCompressor(level=3, write_checksum=True)
    with compressor.stream_writer(target, closefd=False) as stream:
        for name, content in members.items():
            header = tarfile.TarInfo(name)
            header.size = len(content) if isinstance(content, bytes) else content.stat().st_size
            header.mode, header.mtime = 0o600, time_s
            stream.write(header.tobuf(tarfile.GNU_FORMAT))
            with io.BytesIO(content) if isinstance(content, bytes) else content.open("rb") as source:
                while chunk := source.read(_CHUNK_BYTES):
                    stream.write(chunk)
            stream.write(bytes(-header.size % tarfile.BLOCKSIZE))
        stream.write(bytes(2 * tarfile.BLOCKSIZE))


class MemberReader:
    """Reads one member after the other. All methods raise FormatError."""

    def __init__(self, source: IO[bytes]) -> None:
        self._stream = zstandard.ZstdDecompressor().stream_reader(source, closefd=False)

    def next_size(self, name: str, max_bytes: int) -> int:
        """Read the header of the next member, which must be the regular file ``name``, and return its size."""
        try:
            header = tarfile.TarInfo.frombuf(self._read(tarfile.BLOCKSIZE), "utf-8", "replace")
        except tarfile.HeaderError as error:
            raise FormatError(f"{name} is missing") from error
        if header.name != name or header.type != tarfile.REGTYPE:
            raise FormatError(f"it has another member in place of the file {name}")
        if not 0 <= header.size <= max_bytes:
            raise FormatError(f"{name} has more than {max_bytes} bytes")
        return header.size

    def copy(self, size: int, target: IO[bytes]) -> None:
        """Copy the content of the member whose header was read."""
        for offset in range(0, size, _CHUNK_BYTES):
            target.write(self._read(min(_CHUNK_BYTES, size - offset)))
        self._read(-size % tarfile.BLOCKSIZE)

    def read_member(self, name: str, max_bytes: int) -> bytes:
        """Return the content of the next member."""
        content = io.BytesIO()
        self.copy(self.next_size(name, max_bytes), content)
        return content.getvalue()

    def check_end(self) -> None:
        """Check that no further member follows."""
        if any(self._read(2 * tarfile.BLOCKSIZE)):
            raise FormatError("it has an unknown member")

    def _read(self, size: int) -> bytes:
        try:
            data = self._stream.read(size)
        except zstandard.ZstdError as error:
            raise FormatError(str(error)) from error
        if len(data) != size:
            raise FormatError("it ends too early")
        return data
