"""Reads the journal of systemd, from the newest entry to older ones.

Entries are selected by fields that begin with an underscore. journald sets those itself, so `logger` cannot write
in the name of the kernel or of a service (systemd.journal-fields(7)).
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any, Final, Literal, NamedTuple

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run

Source = Literal["girginosvm", "libvirt", "kernel"]

_OWN_SERVICES: Final = ("", "-raft", "-guard", "-guests", "-portal", "-update", "-file-check", "-luns")
_UNITS: Final[dict[str, Source]] = {
    **{f"girginosvm{name}.service": "girginosvm" for name in _OWN_SERVICES},
    **{f"{name}.service": "libvirt" for name in ("virtqemud", "libvirtd", "virtlogd")},
}
# The instances of girginosvm-worker@.service, girginosvm-disks@.service and girginosvm-packages@.service.
_OWN_SLICES: Final = (
    "girginosvm_workers.slice",
    r"system-girginosvm\x2ddisks.slice",
    r"system-girginosvm\x2dpackages.slice",
)
_FIELDS: Final = "--output-fields=MESSAGE,PRIORITY,UNIT,_TRANSPORT,_SYSTEMD_UNIT,_PID"
_INFO: Final = 6
_MAX_BYTES: Final = 4 << 20
_TIMEOUT_S: Final = 10


class Entry(NamedTuple):
    """``priority`` is that of syslog(3): the lower, the worse. ``unit`` is empty for the kernel."""

    cursor: str
    at_ms: int
    source: Source
    unit: str
    priority: int
    message: str


async def read_entries(root: str, sources: Iterable[Source], *, before: str, count: int) -> list[Entry]:
    """Return the entries before the cursor ``before``, or the newest ones. They are none only at the beginning of the
    journal, and fewer than ``count`` if they are very long. Raises HostError."""
    start = [f"--cursor={before}"] if before else []
    lines = await _journalctl(root, "--reverse", f"--lines={count + len(start)}", *start, *_matches(sources))
    return [entry for entry in map(_parse, lines) if entry.cursor != before]


async def has_journal(root: str) -> bool:
    """Return whether there is a journal with any entry. Without one, journalctl succeeds and prints nothing."""
    return bool(await _journalctl(root, "--lines=1"))


async def _journalctl(root: str, *arguments: str) -> list[str]:
    """Return the complete lines of its output."""
    command = (
        "journalctl",
        "--system",
        "--output=json",
        "--all",
        _FIELDS,
        *([] if root == "/" else [f"--root={root}"]),
    )
    try:
        result = await run(*command, *arguments, timeout_s=_TIMEOUT_S, max_bytes=_MAX_BYTES)
    except HostError as error:
        if error.code == "program-missing":
            return []
        raise
    if result.code:
        raise HostError("program-failed", f"journalctl failed with exit code {result.code}: {result.err.strip()}")
    return result.out.split("\n")[:-1]


def _matches(sources: Iterable[Source]) -> list[str]:
    """Return the arguments that select the sources. Those of a service include what systemd says about it."""
    groups = []
    for source in sources:
        units = [unit for unit, each in _UNITS.items() if each == source]
        if source == "kernel":
            groups.append(["_TRANSPORT=kernel"])
        else:
            groups += [[f"_SYSTEMD_UNIT={unit}" for unit in units], ["_PID=1", *(f"UNIT={unit}" for unit in units)]]
        if source == "girginosvm":
            groups.append([f"_SYSTEMD_SLICE={name}" for name in _OWN_SLICES])
    return [word for group in groups for word in ("+", *group)][1:]


def _parse(line: str) -> Entry:
    fields = {name: _as_text(value) for name, value in msgspec.json.decode(line, type=dict[str, Any]).items()}
    unit = fields.get("UNIT" if fields.get("_PID") == "1" else "_SYSTEMD_UNIT", "")
    source = "kernel" if fields.get("_TRANSPORT") == "kernel" else _UNITS.get(unit, "girginosvm")
    priority = fields.get("PRIORITY", "")
    return Entry(
        cursor=fields["__CURSOR"],
        at_ms=int(fields["__REALTIME_TIMESTAMP"]) // 1000,
        source=source,
        unit=unit.removesuffix(".service"),
        priority=int(priority) if priority.isdecimal() else _INFO,
        message=fields.get("MESSAGE", ""),
    )


def _as_text(value: Any) -> str:
    """A value is a list of numbers if it is not printable, and a list of values if the entry repeats the field."""
    if not isinstance(value, list):
        return value or ""
    if all(isinstance(item, int) for item in value):
        return bytes(value).decode(errors="backslashreplace")
    return " ".join(map(_as_text, value))
