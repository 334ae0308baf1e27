"""Counts the entries of each cause. Entries are not kept, so the memory does not grow with the logs."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.cli.diagnostics.logs.catalogue import CAUSES, Cause, Writer, find_cause

MAX_TEXT_LENGTH: Final = 4096  # of an entry; the rest is ignored


class Finding(msgspec.Struct):
    """The entries of one cause. ``vms`` are named as in the entries; ``writer`` and ``text`` are the last one's."""

    cause: Cause
    first_s: float
    last_s: float
    writer: Writer
    text: str
    count: int = 0
    vms: set[str] = set()


class Source(msgspec.Struct):
    """How far a log was read. With a ``problem``, causes may be missing; a ``note`` is not a fault."""

    name: str
    entries: int = 0
    problem: str = ""
    note: str = ""


class Findings:
    """Collects the causes in the entries from ``since_s`` on, which may come in any order."""

    def __init__(self, since_s: float) -> None:
        self.since_s = since_s
        self._by_code: dict[str, Finding] = {}

    def add(self, source: Source, writer: Writer, at_s: float, text: str, vm: str = "") -> None:
        """Examine one entry of a source."""
        if at_s < self.since_s:
            return
        source.entries += 1
        text = text[:MAX_TEXT_LENGTH]
        found = find_cause(writer, text)
        if found is None:
            return
        cause, groups = found[0], found[1].groupdict()
        finding = self._by_code.setdefault(cause.code, Finding(cause, at_s, at_s, writer, text))
        finding.count += 1
        finding.first_s = min(finding.first_s, at_s)
        if at_s >= finding.last_s:
            finding.last_s, finding.writer, finding.text = at_s, writer, text
        if vm := vm or groups.get("vm") or (f"drbd{groups['minor']}" if groups.get("minor") else ""):
            finding.vms.add(vm.replace("\\x2d", "-"))  # as systemd writes a dash in the name of a unit

    def in_order(self) -> list[Finding]:
        """Return the critical causes, then the others. Each group begins with the earliest, which may explain more."""
        found = self._by_code.values()
        return sorted(found, key=lambda each: (not each.cause.is_critical, each.first_s, CAUSES.index(each.cause)))
