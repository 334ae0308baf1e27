"""Reads the journal of systemd.

Entries are selected by fields that begin with an underscore. journald sets those itself, so `logger` cannot write
in the name of the kernel or of a service (systemd.journal-fields(7)).
"""

from __future__ import annotations

import asyncio
import contextlib
import re
from typing import Any, Final

import msgspec

from girginosvm.cli.diagnostics.logs.catalogue import Writer
from girginosvm.cli.diagnostics.logs.findings import Findings, Source
from girginosvm.cli.diagnostics.logs.since import local_time
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.process import run

_UNITS: Final = {
    **{f"girginosvm{name}.service": Writer.SERVICE for name in ("", "-raft", "-guard", "-guests", "-portal")},
    "girginosvm-file-check.service": Writer.FILE_CHECK,
    "virtqemud.service": Writer.LIBVIRT,
    "libvirtd.service": Writer.LIBVIRT,
    "chronyd.service": Writer.CHRONY,
    "chrony.service": Writer.CHRONY,
}
_WORKERS: Final = "girginosvm_workers.slice"
_MATCHES: Final = (
    *("_TRANSPORT=kernel", "+", "_PID=1", "+", f"_SYSTEMD_SLICE={_WORKERS}", "+"),
    *(f"_SYSTEMD_UNIT={unit}" for unit in _UNITS),
)
_FIELDS: Final = "--output-fields=MESSAGE,_TRANSPORT,_PID,_SYSTEMD_UNIT,_SYSTEMD_SLICE"
_TIMEOUT_S: Final = 3600
_STALL_S: Final = 60
_MAX_MESSAGE_BYTES: Final = 2000
# Without auditd, the kernel logs the records of SELinux and AppArmor.
_AUDIT_RECORD: Final = re.compile(r"audit: type=1400 audit\([\d.:]+\): ")
_DETAILS: Final = ("detail", "reason", "fault", "error", "doing", "path")


class _Entry(msgspec.Struct):
    """A value is a list of numbers if it is not printable, and a list of values if the entry repeats the field."""

    at_us: int = msgspec.field(name="__REALTIME_TIMESTAMP")
    message: Any = msgspec.field(name="MESSAGE", default="")
    transport: Any = msgspec.field(name="_TRANSPORT", default="")
    pid: Any = msgspec.field(name="_PID", default="")
    unit: Any = msgspec.field(name="_SYSTEMD_UNIT", default="")
    slice: Any = msgspec.field(name="_SYSTEMD_SLICE", default="")


_DECODER: Final = msgspec.json.Decoder(_Entry, strict=False)


class JournalParser:
    """Passes the output of ``journalctl --output=json`` to ``findings``, in whatever pieces it arrives."""

    def __init__(self, findings: Findings, source: Source) -> None:
        self._findings = findings
        self._source = source
        self._rest = b""

    def feed(self, data: bytes) -> None:
        """Examine the lines that are complete."""
        lines = (self._rest + data).split(b"\n")
        self._rest = lines.pop()
        for line in lines:
            try:
                self._examine(_DECODER.decode(line))
            except (msgspec.DecodeError, UnicodeDecodeError) as error:
                self._source.problem = f"an entry cannot be decoded: {error}"

    def _examine(self, entry: _Entry) -> None:
        writer, text, vm = _writer_of(entry), _as_text(entry.message), ""
        if writer is Writer.SERVICE:
            text, vm = _service_text(text)
        elif writer is Writer.KERNEL and (record := _AUDIT_RECORD.match(text)):
            writer, text = Writer.AUDIT, text[record.end() :]
        if writer is not None:
            self._findings.add(self._source, writer, entry.at_us / 1e6, text, vm)


def _writer_of(entry: _Entry) -> Writer | None:
    if entry.transport == "kernel":
        return Writer.KERNEL
    if entry.pid == "1":
        return Writer.SYSTEMD
    return Writer.SERVICE if entry.slice == _WORKERS else _UNITS.get(str(entry.unit))


def _as_text(value: Any) -> str:
    if isinstance(value, list) and all(isinstance(item, int) for item in value):
        return bytes(value).decode(errors="backslashreplace")
    return value if isinstance(value, str) else ""


def _service_text(line: str) -> tuple[str, str]:
    """Return the text and the VM of a warning or an error of ``core.logger``. Other lines have neither."""
    with contextlib.suppress(msgspec.DecodeError):
        row = msgspec.json.decode(line, type=dict[str, Any])
        if row.get("level") in ("warning", "error"):
            heading = " ".join(str(row[name]) for name in ("event", "code") if row.get(name))
            detail = next((row[name] for name in _DETAILS if row.get(name)), "")
            return f"{heading}: {detail}", str(row.get("vm", ""))
    return "", ""


def read_journal(root: str, findings: Findings) -> Source:
    """Examine the journal of the host, or the one below another root directory."""
    source = Source("journal")
    try:
        asyncio.run(_read(root, findings, source))
    except HostError as error:
        source.problem = error.detail
    return source


async def _read(root: str, findings: Findings, source: Source) -> None:
    command = ("journalctl", "--system", "--output=json", *([] if root == "/" else [f"--root={root}"]))
    result = await run(
        *(*command, "--all", _FIELDS, f"--since=@{int(findings.since_s)}", *_MATCHES),
        on_output=JournalParser(findings, source).feed,
        max_bytes=_MAX_MESSAGE_BYTES,
        timeout_s=_TIMEOUT_S,
        stall_s=_STALL_S,
    )
    if result.code or result.err.strip():  # it skips a damaged file with a warning
        source.problem = " ".join(result.err.split()) or f"journalctl ended with {result.code}"
    elif (start_s := await _start_s(command)) is None:
        source.problem = "it has no entries at all; see: systemctl status systemd-journald"
    elif start_s > findings.since_s:
        source.note = f"it begins at {local_time(start_s)}"


async def _start_s(command: tuple[str, ...]) -> float | None:
    """Return the time of the oldest entry. Without any journal, journalctl succeeds and prints nothing."""
    result = await run(*command, "--list-boots", timeout_s=_TIMEOUT_S, stall_s=_STALL_S)
    return min((int(at_us) / 1e6 for at_us in re.findall(r'"first_entry" ?: ?(\d+)', result.out)), default=None)
