"""Reads what SELinux has denied from the log of auditd. Only root can read it.

The kernel writes records of the type ``AVC``. Programs that ask the policy themselves, such as systemd and D-Bus, write
``USER_AVC``, and ``SELINUX_ERR`` is for contexts and transitions that are not valid.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.hypervisor.selinux import type_of

SEARCH_COMMAND: Final = "journalctl -b --grep 'avc: +denied'"
_SETTINGS: Final = Path("/etc/audit/auditd.conf")
_DEFAULT_LOG: Final = Path("/var/log/audit/audit.log")
_RECORD: Final = re.compile(r"(?:node=\S+ )?type=(?P<type>\S+) msg=audit\((?P<time_s>\d+)\.\d+:\d+\): ?(?P<text>.*)")
_DENIED: Final = re.compile(r"avc: +denied +\{ (.*?) \} for ")
_FIELD: Final = re.compile(r"""(\w+)=("[^"]*"|[^\s']+)""")
_ERROR_TYPES: Final = ("SELINUX_ERR", "USER_SELINUX_ERR")
# The types of QEMU, libvirt and their files, and our own programs and directories.
_OF_VMS: Final = re.compile(r"virt|qemu|swtpm|girginosvm")


class Denial(msgspec.Struct, frozen=True):
    """An access that the policy forbids. It has succeeded all the same if it was not ``enforced``."""

    text: str
    enforced: bool
    concerns_vms: bool


class AuditLog(msgspec.Struct, frozen=True):
    """A part of the audit log: how many records of any type it has, and each different denial in it."""

    records: int
    denials: tuple[Denial, ...]


def log_path(settings: Path = _SETTINGS) -> Path:
    """Return the file to which auditd writes (auditd.conf(5))."""
    with contextlib.suppress(OSError):
        if match := re.search(r"^\s*log_file\s*=\s*(\S+)", settings.read_text(errors="replace"), re.MULTILINE):
            return Path(match[1])
    return _DEFAULT_LOG


def read_since(log: Path, start_s: float) -> AuditLog:
    """Return what was logged since this time, also if the log was rotated meanwhile. Raises OSError."""
    records, denials = 0, []
    for record_type, text in records_since(log, start_s):
        records += 1
        if denial := _parse(record_type, text):
            denials.append(denial)
    return AuditLog(records, tuple(dict.fromkeys(denials)))


def records_since(log: Path, start_s: float) -> Iterator[tuple[str, str]]:
    """Yield the type and the text of each record since this time. Raises OSError."""
    for line in _lines(log):
        record = _RECORD.match(line)
        if record and int(record["time_s"]) >= int(start_s):
            # auditd appends its own interpretation after a group separator.
            yield record["type"], record["text"].partition("\x1d")[0]


def _lines(log: Path) -> Iterator[str]:
    rotated = log.with_name(f"{log.name}.1")
    for path in (rotated, log) if rotated.exists() else (log,):
        with path.open(encoding="utf-8", errors="replace") as file:
            yield from file


def _parse(record_type: str, text: str) -> Denial | None:
    concerns_vms = bool(_OF_VMS.search(text))
    if record_type in _ERROR_TYPES:
        return Denial(printable(text), enforced=True, concerns_vms=concerns_vms)
    denied = _DENIED.search(text)
    if record_type not in ("AVC", "USER_AVC") or not denied:
        return None
    fields = dict(_FIELD.findall(text, denied.end()))
    program = decode(fields.get("comm") or fields.get("exe", "")) or "a program"
    target = f"{fields.get('tclass', '')} {decode(fields.get('path') or fields.get('name', ''))}".strip()
    source_type, target_type = type_of(fields.get("scontext", "")), type_of(fields.get("tcontext", ""))
    description = f"{program} ({source_type}) may not {{ {denied[1]} }} {target} ({target_type})"
    return Denial(printable(description), enforced=fields.get("permissive") != "1", concerns_vms=concerns_vms)


def decode(value: str) -> str:
    """Return a name of a record. It is in quotes, or in hexadecimal digits if it has a special character."""
    with contextlib.suppress(ValueError):
        return bytes.fromhex(value).decode(errors="replace")
    return value.strip('"')


def printable(text: str) -> str:
    """Return the text with a question mark for each character that a terminal would not show."""
    return "".join(letter if letter.isprintable() else "?" for letter in text)
