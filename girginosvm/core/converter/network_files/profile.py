"""What all readers of network files return, and the checks of the values that they take from a guest."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Iterator, Mapping
from fnmatch import fnmatchcase
from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

_NAME: Final = re.compile(r"[A-Za-z][A-Za-z0-9_.-]{0,14}")
_NAME_PATTERN: Final = re.compile(r"[A-Za-z0-9_.*?\[\]-]{1,30}")
_MAX_SHOWN_CHARS: Final = 120


class Profile(msgspec.Struct, kw_only=True):
    """The settings of one device in one file. A ``group`` is a bond or a bridge, and a ``rule`` only gives a name."""

    path: str
    kind: Literal["ethernet", "group", "vlan", "rule"] = "ethernet"
    name: str = ""  # of an Ethernet device, it may be a pattern
    mac: str = ""  # the profile applies only to a device with this address
    own_mac: str = ""  # the profile gives the device this address
    needs_hardware: bool = False  # the profile applies only to a driver or a PCI slot of the source
    addresses: list[str] = []
    uses_dhcp: bool = False
    is_active: bool = True
    lower: list[str] = []  # the members of a group, or the parent of a VLAN
    upper: str = ""  # the group that the device belongs to
    key: str = ""  # another name by which profiles refer to this one


class GuestFiles:
    """The texts of a guest's files by their paths, and the notes about what was not understood."""

    def __init__(self, texts: Mapping[str, str]) -> None:
        self.texts = texts
        self.notes: dict[str, Message] = {}

    def matching(self, *patterns: str) -> list[str]:
        """Return the paths that match one of the patterns, in alphabetical order."""
        return sorted(path for path in self.texts if any(path_matches(path, pattern) for pattern in patterns))

    def not_understood(self, path: str) -> None:
        """Note a file of which at least a part is left out. The note never quotes the file, which may hold secrets."""
        self.notes[path] = phrase(
            "{path} in the guest was not fully understood; check the guest's network after the first start",
            path=shown(path),
        )

    def addresses(self, path: str, texts: Iterable[str]) -> list[str]:
        """Return the usable ones of these addresses, as ``ADDRESS/PREFIX``. Masks may be written with dots."""
        addresses = []
        for text in texts:
            try:
                address = ipaddress.ip_interface(text.strip())
            except ValueError:
                self.not_understood(path)
                continue
            ip = address.ip
            if not (ip.is_link_local or ip.is_loopback or ip.is_unspecified or ip.is_multicast or "%" in text):
                addresses.append(str(address))
        return addresses


def path_matches(path: str, pattern: str) -> bool:
    """Match as a shell does: a wildcard matches neither a slash nor a dot at the start of a name."""
    parts, wanted = path.split("/"), pattern.split("/")
    return len(parts) == len(wanted) and all(
        fnmatchcase(part, each) and (each.startswith(".") or not part.startswith("."))
        for part, each in zip(parts, wanted, strict=True)
    )


def is_name(text: str) -> bool:
    """Return whether a text is a name of an interface that is safe in a udev rule, a unit and a page."""
    return bool(_NAME.fullmatch(text)) and text not in ("lo", "all", "default")


def is_name_pattern(text: str) -> bool:
    """Return whether a text is a harmless pattern of names, such as ``en*``."""
    return bool(_NAME_PATTERN.fullmatch(text)) and any(sign in text for sign in "*?[")


def mac_address(text: str) -> str:
    """Return a MAC address in its usual form, or an empty text if the text is not one."""
    digits = re.sub(r"[:.-]", "", text.strip().lower())
    return ":".join(re.findall("..", digits)) if re.fullmatch(r"[0-9a-f]{12}", digits) else ""


def with_mask(address: str, mask: str) -> str:
    """Add a prefix length or a mask to an address that has none."""
    return address if "/" in address or not mask else f"{address}/{mask.removeprefix('/')}"


def shown(text: str) -> str:
    """Return a path or a name of the guest as a note may show it."""
    return re.sub(r"[^A-Za-z0-9_./:@+* -]", "?", text[:_MAX_SHOWN_CHARS])


def lines(text: str, *, comments: str = "#") -> Iterator[str]:
    """Yield the lines that are neither empty nor comments. A backslash at the end continues a line."""
    kept = (line for line in map(str.strip, text.split("\n")) if not line or line[0] not in comments)
    return filter(None, map(str.strip, "\n".join(kept).replace("\\\n", " ").split("\n")))


class Ini:
    """A file with sections, as systemd and NetworkManager write them. Sections and keys may be repeated."""

    def __init__(self, *texts: str) -> None:
        self.sections: dict[str, dict[str, list[str]]] = {}
        for text in texts:
            section: dict[str, list[str]] = {}
            for line in lines(text, comments="#;"):
                key, sign, value = map(str.strip, line.partition("="))
                if line.startswith("["):
                    section = self.sections.setdefault(line.strip("[]"), {})
                elif sign and value:
                    section.setdefault(key, []).append(value)
                elif sign:  # an empty value clears the list
                    section[key] = []

    def values(self, section: str, key: str) -> list[str]:
        """Return all values of a key."""
        return self.sections.get(section, {}).get(key, [])

    def words(self, section: str, key: str) -> list[str]:
        """Return the words of all values of a key."""
        return " ".join(self.values(section, key)).split()

    def last(self, section: str, key: str) -> str:
        """Return the value that counts for a key that takes only one."""
        return "".join(self.values(section, key)[-1:])
