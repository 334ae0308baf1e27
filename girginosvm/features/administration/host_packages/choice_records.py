"""What a host has chosen in an upgrade, and the text in which its turn stores that. Pure.

The text has a line `NAME VERSION ARCH` for each package. Hosts with release 0.4.0 read it, too, and need three words in
each line. So the last line has everything else in its second word, as JSON without blanks.
"""

from __future__ import annotations

import json
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.host.package_types import Package
from girginosvm.core.texts.messages import Message

_REST: Final = "#choice"


class LeftOut(msgspec.Struct, frozen=True, kw_only=True):
    """Packages that a host does not install in this run, or a kernel that it does not boot, and why."""

    names: tuple[str, ...]
    why: str
    why_said: Message


class Choice(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """What one host installs and boots."""

    packages: tuple[Package, ...] = ()
    left_out: tuple[LeftOut, ...] = ()
    exclude: tuple[str, ...] = ()  # patterns of what must not be installed as a requirement either
    kernel: str = ""  # the installed one that it boots once; empty: its default
    newest_before: str = ""  # its newest kernel when the run began
    installed_before: int = 0  # how many packages it has installed in this run before a stop
    job_indexes: tuple[int, ...] = ()  # the log entries in the IDs of its downloads, and of its turns before a stop


def left_out(names: list[str], why: Message) -> LeftOut:
    """Return the entry for these names."""
    return LeftOut(names=tuple(dict.fromkeys(names)), why=why.text, why_said=why)


def write_choice(choice: Choice) -> str:
    """Return the ``details`` of a turn."""
    rest = json.dumps(msgspec.to_builtins(replace(choice, packages=())), separators=(",", ":")).replace(" ", r"\u0020")
    return "\n".join([*(f"{each.name} {each.version} {each.arch}" for each in choice.packages), f"{_REST} {rest} -"])


def read_choice(details: str) -> Choice:
    """Return the choice in the ``details`` of a turn of an upgrade."""
    rows = [line.split() for line in details.splitlines()]
    rest = next((text for name, text, _ in rows if name == _REST), "{}")
    packages = tuple(Package(name, version, arch) for name, version, arch in rows if name != _REST)
    return replace(msgspec.json.decode(rest, type=Choice), packages=packages)
