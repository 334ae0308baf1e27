"""ISO files with a marker, as an operator copies them to a node."""

from pathlib import Path

_SECTOR, _SECTORS = 2048, 64


def iso_content(marker: str) -> bytes:
    """Return a volume descriptor with its size, and the marker at the end of the volume."""
    content = bytearray(_SECTOR * _SECTORS)
    content[0x8000:0x8007] = b"\x01CD001\x01"
    content[0x8050:0x8054] = _SECTORS.to_bytes(4, "little")
    content[-len(marker) :] = marker.encode()
    return bytes(content)


def put_file(path: Path, content: bytes, mode: int = 0o644) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)
    return path
