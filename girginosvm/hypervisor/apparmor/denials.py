"""Reads what AppArmor has denied: from the journal, and from the log of auditd if the host has that. It needs root.

Without auditd, the kernel leaves out records when it has more than ten within five seconds.
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.hypervisor import process, selinux_denials
from girginosvm.hypervisor.apparmor import confinement

SEARCH_COMMAND: Final = "journalctl -b --grep 'apparmor=.DENIED'"
_JOURNALCTL: Final = "journalctl"
_TIMEOUT_S: Final = 60
_ERROR_TIMEOUT_S: Final = 10  # an error waits no longer for its cause
# A profile in complain mode logs with ALLOWED what it would have denied.
_RECORD: Final = re.compile(r'apparmor="(DENIED|ALLOWED)" ')
_FIELD: Final = re.compile(r'(\w+)=("[^"]*"|\S+)')
_OF_VMS: Final = re.compile(r"libvirt|virt-aa-helper|virtqemud|swtpm")
_ACCESSES: Final = {"r": "read", "w": "write", "a": "write", "c": "create", "d": "delete", "k": "lock", "x": "run"}


class Denial(msgspec.Struct, frozen=True):
    """An access that a profile forbids. It has succeeded all the same if it was not ``enforced``."""

    program: str
    profile: str
    access: str
    path: str  # empty if it is not about a file
    enforced: bool

    @property
    def concerns_vms(self) -> bool:
        """Whether the profile is that of a VM or of libvirt."""
        return bool(_OF_VMS.match(self.profile))

    @property
    def vm(self) -> str:
        """The ID of the VM whose profile it is, or an empty text."""
        prefix = confinement.PROFILE_PREFIX
        return self.profile.removeprefix(prefix) if self.profile.startswith(prefix) else ""

    @property
    def text(self) -> str:
        """One line, in the form that a denial of SELinux has."""
        target = f" file {self.path}" if self.path else ""
        return selinux_denials.printable(f"{self.program} may not {{ {self.access} }}{target} ({self.profile})")


async def read_since(start_s: float, *, timeout_s: float = _TIMEOUT_S) -> tuple[Denial, ...]:
    """Return each different denial since this time, the newest last. Raises HostError if the journal cannot be read."""
    # Each change of a profile is logged, too. If that is more than we keep, the oldest records are left out.
    options = ("--quiet", "--boot", "--reverse", "--output=cat", f"--since=@{int(start_s)}")
    with contextlib.suppress(HostError):  # the newest records may then be missing
        await process.run(_JOURNALCTL, "--sync", timeout_s=timeout_s)
    journal = await process.run(_JOURNALCTL, *options, "_TRANSPORT=kernel", "_TRANSPORT=audit", timeout_s=timeout_s)
    if journal.code:
        output = journal.err.strip()[-1000:]
        raise HostError("program-failed", f"{_JOURNALCTL} failed with exit code {journal.code}: {output}")
    audited = await asyncio.to_thread(_audit_records, selinux_denials.log_path(), start_s)
    whole_lines = journal.out.splitlines()[: -1 if journal.truncated else None]
    return parse((*reversed(whole_lines), *audited))


def _audit_records(log: Path, start_s: float) -> list[str]:
    with contextlib.suppress(OSError):  # Debian has no auditd by default
        return [text for _, text in selinux_denials.records_since(log, start_s) if "apparmor=" in text]
    return []


def parse(records: Iterable[str]) -> tuple[Denial, ...]:
    """Return each different denial in these records, at its last place. Other records are left out."""
    denials = []
    for record in records:
        if found := _RECORD.search(record):
            fields = dict(_FIELD.findall(record, found.end()))
            program, profile, path = (
                selinux_denials.decode(fields.get(key, "")) for key in ("comm", "profile", "name")
            )
            denials.append(Denial(program or "a program", profile, _access(fields), path, found[1] == "DENIED"))
    return tuple(reversed(dict.fromkeys(reversed(denials))))


def _access(fields: dict[str, str]) -> str:
    operation, mask = (fields.get(key, "").strip('"') for key in ("operation", "denied_mask"))
    if "name" in fields and mask and set(mask) <= set(_ACCESSES):
        return " ".join(dict.fromkeys(_ACCESSES[letter] for letter in mask))
    return " ".join(filter(None, (operation, fields.get("capname", "").strip('"'))))


async def with_cause(error: HostError, start_s: float) -> HostError:
    """Return libvirt's error, with the denial since this time that explains it, if there is one.

    A denial counts only if the error names its VM or its file, so that no error tells anything about another VM."""
    if "Permission denied" in error.detail and confinement.is_enabled():
        with contextlib.suppress(HostError):
            for denial in reversed(await read_since(start_s, timeout_s=_ERROR_TIMEOUT_S)):
                is_named = (denial.vm or "\0") in error.detail or f"'{denial.path}'" in error.detail
                if denial.enforced and denial.concerns_vms and is_named:
                    return HostError(error.code, f"{error.detail}; AppArmor denied: {denial.text}")
    return error
