"""Reads all sources, and prints each cause once."""

from __future__ import annotations

import os
import time
from typing import Any, Final

from girginosvm.cli.commands import Invocation
from girginosvm.cli.diagnostics.logs import database, files, journal
from girginosvm.cli.diagnostics.logs.findings import Finding, Findings, Source
from girginosvm.cli.diagnostics.logs.since import local_time, parse_since
from girginosvm.cli.display.output import Console
from girginosvm.cli.errors import usage_error
from girginosvm.core.texts.problem_pages import load_page
from girginosvm.features.shared.timestamps import rfc3339

_READERS: Final = (journal.read_journal, files.read_qemu_logs, files.read_audit_log, database.read_events)
_EXIT_CODES: Final = {"clean": 0, "incomplete": 1, "error": 1, "critical": 2}
_MAX_SHOWN_VMS: Final = 10
_MAX_SHOWN_LENGTH: Final = 300


def run(root: str, invocation: Invocation, console: Console) -> int:
    """Carry out `doctor logs` on the host below ``root``, and return its exit code."""
    try:
        findings = Findings(parse_since(invocation.values.get("since", "1h ago"), time.time()))
    except ValueError as error:
        raise usage_error(f"--since: {error}") from error
    sources = [read(root, findings) for read in _READERS]
    found = findings.in_order()
    names = database.vm_names(root, {vm for finding in found for vm in finding.vms})
    causes = [_describe(finding, names) for finding in found]
    verdict = causes[0]["class"] if causes else "incomplete" if any(each.problem for each in sources) else "clean"
    if invocation.is_table:
        for finding, cause in zip(found, causes, strict=True):
            _print_cause(finding, cause, console)
        _print_summary(causes, sources, findings.since_s, console)
    elif invocation.options._format == "csv":
        console.print_result({"items": causes}, invocation)
        for source in sources:
            if source.problem:
                console.print_message(_source_line(source))
    else:
        read = [
            {"name": each.name, "entries": each.entries, "problem": each.problem, "note": each.note} for each in sources
        ]
        result = {"verdict": verdict, "since": _json_time(findings.since_s), "causes": causes, "sources": read}
        console.print_result(result, invocation)
    return _EXIT_CODES[verdict]


def _json_time(at_s: float) -> str:
    return rfc3339(int(at_s * 1000))


def _describe(finding: Finding, names: dict[str, str]) -> dict[str, Any]:
    cause = finding.cause
    page = load_page(cause.code)
    return {
        "code": cause.code,
        "class": "critical" if cause.is_critical else "error",
        "title": page.title if page else cause.code,
        "count": finding.count,
        "first_at": _json_time(finding.first_s),
        "last_at": _json_time(finding.last_s),
        "vms": sorted({names.get(vm, vm) for vm in finding.vms}),
        "written_by": finding.writer.value,
        "last_entry": finding.text,
        "next": cause.next,
    }


def _print_cause(finding: Finding, cause: dict[str, Any], console: Console) -> None:
    first, last = local_time(finding.first_s), local_time(finding.last_s)
    count = "1 entry" if finding.count == 1 else f"{finding.count:,} entries"
    others = len(cause["vms"]) - _MAX_SHOWN_VMS
    entry = finding.text if len(finding.text) <= _MAX_SHOWN_LENGTH else f"{finding.text[:_MAX_SHOWN_LENGTH]}..."
    console.print_line(f"{cause['class'].upper()}: {cause['title']} ({cause['code']})")
    for title, text in (
        ("seen", f"{count} at {last}" if first == last else f"{count} from {first} to {last}"),
        ("VMs", ", ".join(cause["vms"][:_MAX_SHOWN_VMS]) + (f" and {others:,} more" if others > 0 else "")),
        ("last", f"[{finding.writer}] {entry}"),
        ("next", cause["next"]),
        ("help", f"girginosvm explain {cause['code']}"),
    ):
        if text:
            console.print_line(f"  {title:<4}  {text}")
    console.print_line("")


def _source_line(source: Source) -> str:
    if source.problem:
        return f"{source.name}: NOT READ{' COMPLETELY' if source.entries else ''}: {source.problem}"
    return f"{source.name}: {source.entries:,} examined" + (f"; {source.note}" if source.note else "")


def _print_summary(causes: list[dict[str, Any]], sources: list[Source], since_s: float, console: Console) -> None:
    count = {0: "No known cause", 1: "1 cause"}.get(len(causes), f"{len(causes)} causes")
    zone = time.localtime(since_s).tm_zone
    limit = ", but not all logs could be read" if any(source.problem for source in sources) else ""
    console.print_line(f"{count} since {local_time(since_s)} {zone}{limit}.")
    for source in sources:
        console.print_line(f"  {_source_line(source)}")
    if limit and os.geteuid():
        console.print_line("Run it as root.")
