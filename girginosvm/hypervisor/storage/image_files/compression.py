"""Unpacks gzip, xz and bzip2 as their programs do: several streams are joined, and a signature at the end is ignored.

Python's file classes differ: one refuses the signature, and the others drop a damaged later stream without an error.
"""

from __future__ import annotations

import bz2
import lzma
import zlib
from collections.abc import Generator, Iterator
from typing import IO, Any, Final

from girginosvm.hypervisor.storage.image_files.formats import COMPRESSIONS
from girginosvm.hypervisor.storage.qcow2 import unsafe_image_error

CHUNK_BYTES: Final = 1 << 20
_READ_BYTES: Final = 1 << 16
_MAX_TRAILER_BYTES: Final = 1 << 16
_MAX_XZ_MIB: Final = 256  # the dictionary; xz -9 has 64 MiB


def decompress(file: IO[bytes], kind: str) -> Iterator[bytes]:
    """Yield the content of a file in chunks. Raises Invalid ``image-unsafe``."""
    signature, data = COMPRESSIONS[kind], file.read(_READ_BYTES)
    try:
        while data.startswith(signature):
            data = _skip_padding(file, (yield from _stream(file, kind, data)))
    except (EOFError, OSError, lzma.LZMAError, zlib.error) as error:
        if isinstance(error, OSError) and error.errno:
            raise
        if "Memory usage limit" in str(error):
            raise unsafe_image_error(
                f"the xz file needs more than {_MAX_XZ_MIB} MiB of memory to be unpacked; use: xz -dc FILE | "
                "girginosvm image upload NAME --file -"
            ) from error
        raise _damaged(str(error)) from error
    trailer = data + file.read(_MAX_TRAILER_BYTES + 1)
    if len(trailer) > _MAX_TRAILER_BYTES or _resembles(trailer, signature):
        raise _damaged(f"it has unreadable bytes after the end of its {kind} data")


def _damaged(reason: str) -> Exception:
    return unsafe_image_error(f"the file cannot be unpacked; it is incomplete or damaged ({reason}); download it again")


def _stream(file: IO[bytes], kind: str, data: bytes) -> Generator[bytes, None, bytes]:
    """Yield the content of the stream that begins with ``data``. Returns the bytes that were read after its end."""
    unpacker = _unpacker(kind)
    while True:
        yield (chunk := unpacker.decompress(data, CHUNK_BYTES))
        if unpacker.eof:
            return bytes(unpacker.unused_data)
        data = getattr(unpacker, "unconsumed_tail", b"")  # only zlib gives it back
        if not chunk and not data and not (data := file.read(_READ_BYTES)):
            raise EOFError("its end is missing")


def _unpacker(kind: str) -> Any:
    if kind == "xz":
        return lzma.LZMADecompressor(lzma.FORMAT_XZ, memlimit=(_MAX_XZ_MIB + 1) << 20)
    return zlib.decompressobj(16 + zlib.MAX_WBITS) if kind == "gzip" else bz2.BZ2Decompressor()


def _skip_padding(file: IO[bytes], data: bytes) -> bytes:
    """Return what follows the zeros after a stream: enough to see whether it is another one."""
    while len(data := data.lstrip(b"\0")) < 16 and (more := file.read(_READ_BYTES)):
        data += more
    return data


def _resembles(trailer: bytes, signature: bytes) -> bool:
    """Whether this is a further stream that is cut off in its signature, or has one wrong byte there."""
    wrong_bytes = sum(found != right for found, right in zip(trailer, signature, strict=False))
    return bool(trailer) and wrong_bytes <= (len(trailer) >= len(signature))
