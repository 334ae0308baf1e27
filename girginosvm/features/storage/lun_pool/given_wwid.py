"""Reads the WWID of a LUN in the forms in which people copy it from Linux, from VMware or from their array. Pure."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from girginosvm.core.storage.lun import WWID_PATTERN
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.shared_pool.given_settings import invalid

_PREFIXES: Final = re.compile(
    r"(?:/dev/mapper/|/dev/disk/by-id/|/vmfs/devices/disks/)?(?:dm-uuid-|dm-name-|scsi-|wwn-)?(?:mpath-)?",
    re.IGNORECASE,
)
# The first line of a LUN in the output of ``multipath -ll``, with or without an alias.
_MULTIPATH_LINE: Final = re.compile(r"(?:\S+ +\((\S+)\)|(\S+)(?= +dm-[0-9]))(?:\s.*)?", re.DOTALL)
_PAIRS: Final = re.compile(r"[0-9a-f]{2}(?:[: -][0-9a-f]{2})+")
# Linux puts a digit for the type before the identifier: 3 for NAA, 2 for EUI-64.
_TYPED: Final = ((re.compile(r"(?:naa\.|0x)?((?:[0-9a-f]{16}){1,2})"), "3"), (re.compile(r"eui\.([0-9a-f]+)"), "2"))
_HOST_NAMES: Final = re.compile(r"mpath[a-z0-9]+|(?:/dev/)?(?:sd[a-z]+[0-9]*|dm-[0-9]+)")


def parse_wwid(text: str) -> str:
    """Return the WWID as multipath writes it. Only a WWID that is not hexadecimal may still differ in letter case."""
    text = text.lstrip("\ufeff").strip().strip("\"'")
    if line := _MULTIPATH_LINE.fullmatch(text):
        text = line[1] or line[2]
    name = _PREFIXES.sub("", text, count=1)
    small = re.sub("[: -]", "", name.lower()) if _PAIRS.fullmatch(name.lower()) else name.lower()
    if _HOST_NAMES.fullmatch(small):
        detail = phrase(
            "{text} is a name that differs from host to host; give the WWID from: girginosvm storage lun list",
            text=repr(text[:100]),
        )
        raise invalid("lun", detail)
    for pattern, digit in _TYPED:
        if match := pattern.fullmatch(small):
            small = name = digit + match[1]
    if not re.fullmatch(WWID_PATTERN, name):
        detail = phrase("{text} is not a WWID; these are listed by: girginosvm storage lun list", text=repr(text[:100]))
        raise invalid("lun", detail)
    return small if re.fullmatch("[0-9a-f]+", small) else name


def as_found(wwid: str, found: Iterable[str]) -> str:
    """Return a WWID in the letter case in which hosts have found it."""
    alike = {each for each in found if each.lower() == wwid.lower()}
    return alike.pop() if len(alike) == 1 else wwid
