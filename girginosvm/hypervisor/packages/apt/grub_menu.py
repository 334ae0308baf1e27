"""Reads the menu that Debian's update-grub writes. Pure."""

from __future__ import annotations

import re
import shlex
from itertools import pairwise
from pathlib import PurePath
from typing import Final

import msgspec

_OPENING: Final = re.compile(r"(\s*)((?:menuentry|submenu) .*)\{\s*")
_DEFAULT: Final = re.compile(r'^else\n\s*set default="(.*)"$', re.MULTILINE)
SAVED: Final = "${saved_entry}"


class Entry(msgspec.Struct):
    """An entry, or a submenu with ``entries``. ``path`` names it by IDs, which stay when kernels are added."""

    id: str = ""
    title: str = ""
    path: str = ""
    kernel: str = ""  # empty unless it boots this system
    files: list[str] = []  # the names of the kernel's file and of its initial RAM disks
    entries: list[Entry] = []


def parse_menu(text: str) -> list[Entry]:
    """Return the entries at the top of the menu in a grub.cfg."""
    top = Entry()
    opened = [("", top)]
    for line in text.splitlines():
        (indent, entry), words = opened[-1], line.split()
        if found := _OPENING.fullmatch(line):
            entry.entries.append(inner := _read_opening(found[2], entry))
            opened.append((found[1], inner))
        elif line.rstrip() == indent + "}" and entry is not top:
            opened.pop()
        elif len(words) > 1 and words[0] == "linux" and entry.id.startswith("gnulinux-"):
            entry.files.append(PurePath(words[1]).name)
            entry.kernel = entry.files[-1].removeprefix("vmlinuz-")
        elif words[:1] == ["initrd"]:
            entry.files += [PurePath(word).name for word in words[1:]]
    return top.entries


def default_setting(text: str) -> str:
    """Return what GRUB_DEFAULT was when a grub.cfg was written. For `saved` that is ``SAVED``."""
    found = _DEFAULT.search(text)
    return found[1] if found else "0"


def saves_each_choice(text: str) -> bool:
    """Return whether an entry makes itself the default. In a submenu it does so even if it is booted only once."""
    return re.search(r"^\s+savedefault$", text, re.MULTILINE) is not None


def find_entry(entries: list[Entry], choice: str) -> Entry:
    """Return the entry that GRUB boots for numbers, titles or IDs with `>` between them. It falls back to the first."""
    name, _, rest = choice.partition(">")
    named = (entry for number, entry in enumerate(entries) if name and name in (str(number), entry.title, entry.id))
    entry = next(named, entries[0] if entries else Entry())
    return find_entry(entry.entries, rest) if entry.entries else entry


def kernel_entries(entries: list[Entry]) -> dict[str, Entry]:
    """Return the entry of each kernel. The first entry of the menu is none of them: it always has the newest kernel."""
    found: dict[str, Entry] = {}
    for entry in entries:
        if entry.kernel and entry.id.startswith(f"gnulinux-{entry.kernel}-advanced-"):
            found.setdefault(entry.kernel, entry)
        found = kernel_entries(entry.entries) | found
    return found


def _read_opening(line: str, parent: Entry) -> Entry:
    try:
        words = shlex.split(line)
    except ValueError:  # an administrator's own entry, in a form that only GRUB reads
        words = line.split()
    ids = [word for before, word in pairwise(words) if before in ("$menuentry_id_option", "--id")]
    title = "".join(words[1:2])
    name = ids[0] if ids else title
    return Entry(name, title, f"{parent.path}>{name}" if parent.path else name)
