"""Writes PNG files. Pure."""

from __future__ import annotations

import re
import struct
import zlib
from typing import Final

_SIGNATURE: Final = b"\x89PNG\r\n\x1a\n"
_PPM_HEADER: Final = re.compile(rb"P6\s(\d{1,5})\s(\d{1,5})\s255\s")


def as_png(image: bytes) -> bytes:
    """Return a screenshot of QEMU as PNG. A QEMU without libpng writes PPM. Raises ValueError for anything else."""
    if image.startswith(_SIGNATURE):
        return image
    header = _PPM_HEADER.match(image)
    if header is None or not 0 < 3 * int(header[1]) * int(header[2]) == len(image) - header.end():
        raise ValueError("the image is neither PNG nor PPM")
    width, height = int(header[1]), int(header[2])
    rows = b"".join(b"\0" + image[start : start + 3 * width] for start in range(header.end(), len(image), 3 * width))
    chunks = (b"IHDR" + struct.pack(">IIBB3x", width, height, 8, 2), b"IDAT" + zlib.compress(rows), b"IEND")
    return _SIGNATURE + b"".join(
        (len(chunk) - 4).to_bytes(4) + chunk + zlib.crc32(chunk).to_bytes(4) for chunk in chunks
    )
