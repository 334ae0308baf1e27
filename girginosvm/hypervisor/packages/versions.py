"""Orders the versions of packages and kernels as RPM and dpkg do (rpm-version(7), deb-version(7))."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.host.package_types import Package

_Segments = tuple[tuple[int, int, str], ...]
_DebianParts = tuple[tuple[tuple[int, ...], int], ...]
_TILDE, _END, _CARET, _LETTERS, _NUMBER = range(5)
_MARKS: Final = {"~": _TILDE, "^": _CARET}


def version_key(version: str) -> tuple[int, _Segments, _Segments]:
    """Return a value by which texts of the form ``[EPOCH:]VERSION[-RELEASE]`` sort, oldest first.

    It also orders the names of kernels, on both platforms."""
    epoch, _, rest = version.rpartition(":")
    upstream, _, release = rest.partition("-")
    return int(epoch) if epoch.isdecimal() else 0, _segments(upstream), _segments(release)


def _segments(text: str) -> _Segments:
    found = (
        (_NUMBER, int(part), "") if part.isdecimal() else (_MARKS.get(part, _LETTERS), 0, part)
        for part in re.findall(r"[0-9]+|[A-Za-z]+|[~^]", text)
    )
    return (*found, (_END, 0, ""))


def debian_key(version: str) -> tuple[int, _DebianParts, _DebianParts]:
    """Return a value by which Debian's versions, ``[EPOCH:]UPSTREAM[-REVISION]``, sort, oldest first."""
    epoch, rest = version.split(":", 1) if ":" in version else ("", version)
    upstream, revision = rest.rsplit("-", 1) if "-" in rest else (rest, "")
    return int(epoch) if epoch.isdecimal() else 0, _debian_parts(upstream), _debian_parts(revision)


def package_key(package: Package) -> tuple[object, ...]:
    """Return a value by which the versions of one package sort, by the rules of its package manager."""
    return package.is_deb, (debian_key if package.is_deb else version_key)(package.version)


def _debian_parts(text: str) -> _DebianParts:
    """Texts and numbers alternate. In a text, a tilde sorts before its end, and letters before other characters."""
    pairs = [pair for pair in re.findall(r"([^0-9]*)([0-9]*)", text) if any(pair)] or [("", "")]
    return tuple(
        ((*(-1 if each == "~" else ord(each) + 256 * (not each.isalpha()) for each in letters), 0), int(digits or 0))
        for letters, digits in (*pairs, ("", ""))
    )
