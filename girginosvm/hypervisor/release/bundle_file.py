"""Reads a bundle as ``packaging/bundle.sh`` writes it: install.sh, lines "#file SIZE NAME", "#archive", the files."""

from __future__ import annotations

import hashlib
import re
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.host.platform import Platform
from girginosvm.core.host.release_types import VERSION_PATTERN

CHECKSUMS: Final = "SHA256SUMS"
SIGNATURE: Final = "SHA256SUMS.sig"
SIGNER: Final = "signer.pub"
_UNSIGNED: Final = (CHECKSUMS, SIGNATURE, SIGNER)
_BLOCK_BYTES: Final = 1 << 20  # also the limit for the script, and for each file that is kept in memory
_INDEX: Final = re.compile(rb"^((?:#file [0-9]{1,12} [A-Za-z0-9._+~^/-]+\n)+)#archive\n", re.MULTILINE)
_PACKAGE: Final = re.compile(
    rf"^[0-9a-f]{{64}}  packages/girginosvm[-_]({VERSION_PATTERN})-[^-/\n]+\.(rpm|deb)$", re.MULTILINE
)
_PLATFORMS: Final[dict[str, Platform]] = {"rpm": "almalinux", "deb": "debian"}


class BundleFile(msgspec.Struct, frozen=True):
    """What a file contains. Nothing of it is trusted before the signature is verified."""

    sha256: str
    size_bytes: int
    script_sha256: str  # of the text that bash would run
    checksums: dict[str, str]  # of each file that has to be signed
    unsigned: dict[str, bytes]  # the list of checksums, its signature and the public key

    def matches_list(self) -> bool:
        """Return whether the bundle has exactly the files in its list of checksums, and begins with its install.sh."""
        listed = "".join(f"{checksum}  {name}\n" for name, checksum in self.checksums.items())
        return listed.encode() == self.unsigned[CHECKSUMS] and self.checksums.get("install.sh") == self.script_sha256


def read_bundle(path: Path) -> BundleFile | None:
    """Read the whole file once. Returns None if it has not the form of a bundle. Raises OSError."""
    with path.open("rb") as file:
        head = file.read(_BLOCK_BYTES)
        index = _INDEX.search(head)
        if index is None:
            return None
        whole = hashlib.sha256(head[: index.end()])
        file.seek(index.end())
        checksums: dict[str, str] = {}
        unsigned: dict[str, bytes] = {}
        for line in index[1].decode().splitlines():
            _, size, name = line.split(" ")
            if name in checksums or name in unsigned or (name in _UNSIGNED and int(size) > _BLOCK_BYTES):
                return None
            part, left, block = hashlib.sha256(), int(size), b""
            while left:
                block = file.read(min(left, _BLOCK_BYTES))
                if not block:
                    return None
                left -= len(block)
                part.update(block)
                whole.update(block)
            if name in _UNSIGNED:
                unsigned[name] = block
            else:
                checksums[name] = part.hexdigest()
        if file.read(1) or len(unsigned) != len(_UNSIGNED):
            return None
        script = hashlib.sha256(head[: index.start()])
        return BundleFile(whole.hexdigest(), file.tell(), script.hexdigest(), checksums, unsigned)


def is_package(path: Path) -> bool:
    """Return whether a file begins as an RPM or a deb does. Raises OSError."""
    with path.open("rb") as file:
        return file.read(32).startswith((b"\xed\xab\xee\xdb", b"!<arch>\ndebian-binary"))


def version_in(checksums: bytes) -> str:
    """Return the version of the package that a list of checksums names; empty if it names none."""
    package = _PACKAGE.search(checksums.decode("utf-8", "replace"))
    return package[1] if package else ""


def platforms_in(checksums: bytes) -> tuple[Platform, ...]:
    """Return the platforms for which a list of checksums names a package."""
    return tuple(_PLATFORMS[kind] for _, kind in _PACKAGE.findall(checksums.decode("utf-8", "replace")))
