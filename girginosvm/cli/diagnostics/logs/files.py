"""Reads the logs that are files: those of QEMU, and that of auditd. A guest's own output is in neither."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterable, Iterator
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import Final

from girginosvm.cli.diagnostics.logs.catalogue import Writer, find_cause
from girginosvm.cli.diagnostics.logs.findings import MAX_TEXT_LENGTH, Findings, Source
from girginosvm.hypervisor import selinux_denials

_MAX_UNTIMED: Final = 100
_ROTATED: Final = r"(?:\.\d+)?"
_QEMU_LOG: Final = re.compile(rf"(.+)\.log{_ROTATED}")
# libvirt and QEMU each have their format. Both write UTC.
_QEMU_TIME: Final = re.compile(r"(\d{4}-\d\d-\d\d[ T]\d\d:\d\d:\d\d\.\d+)(?:\+0000:|Z) ")
_AUDIT_RECORD: Final = re.compile(r"(?:node=\S+ )?type=AVC msg=audit\((\d{1,11}\.\d+):\d+\): ")


def read_qemu_logs(root: str, findings: Findings) -> Source:
    """Examine the log of each VM that has run on this host."""
    source = Source("QEMU logs")
    directory = Path(root, "var/log/libvirt/qemu")
    _read_directory(directory, _QEMU_LOG, findings.since_s, source, partial(_examine_qemu_log, findings, source))
    return source


def read_audit_log(root: str, findings: Findings) -> Source:
    """Examine what SELinux or AppArmor has denied."""
    source = Source("audit log")
    log = Path(root, str(selinux_denials.log_path(Path(root, "etc/audit/auditd.conf"))).lstrip("/"))

    def examine(_: Path, lines: Iterable[str]) -> None:
        for line in lines:
            if record := _AUDIT_RECORD.match(line):
                # auditd appends its own interpretation after a group separator.
                findings.add(source, Writer.AUDIT, float(record[1]), line[record.end() :].partition("\x1d")[0])

    _read_directory(log.parent, re.compile(re.escape(log.name) + _ROTATED), findings.since_s, source, examine)
    return source


def _read_directory(
    directory: Path,
    names: re.Pattern[str],
    since_s: float,
    source: Source,
    examine: Callable[[Path, Iterable[str]], None],
) -> None:
    """Examine the files that were written since a time. A host without the directory does not have the program."""
    try:
        paths = [directory / name for name in sorted(os.listdir(directory)) if names.fullmatch(name)]
    except FileNotFoundError:
        source.note = "this host has none"
        return
    except OSError as error:
        source.problem = f"{directory}: {error.strerror}"
        return
    for path in paths:
        try:
            if path.stat().st_mtime >= since_s:
                examine(path, _lines(path))
        except FileNotFoundError:  # it was rotated or deleted just now
            continue
        except OSError as error:
            source.problem = source.problem or f"{path}: {error.strerror}"


def _lines(path: Path) -> Iterator[str]:
    """Yield the beginning of each line. The rest of a long line must not be taken for another one."""
    with path.open("rb") as file:
        is_start = True
        while piece := file.readline(MAX_TEXT_LENGTH):
            if is_start:
                yield piece.decode(errors="backslashreplace").rstrip("\r\n")
            is_start = piece.endswith(b"\n")


def _examine_qemu_log(findings: Findings, source: Source, path: Path, lines: Iterable[str]) -> None:
    """Some messages of QEMU have no time. They were written before the next line that has one, or the file's end."""
    domain = _QEMU_LOG.sub(r"\1", path.name)
    untimed: dict[str, None] = {}
    has_lost_source = False
    for line in lines:
        stamp = _QEMU_TIME.match(line)
        at_s = _parse_time(stamp[1]) if stamp else None
        if stamp is None or at_s is None:
            if find_cause(Writer.QEMU, line) and len(untimed) < _MAX_UNTIMED:
                untimed[line] = None
            continue
        text = line[stamp.end() :]
        # The target of a migration that has failed or was cancelled ends by itself, which libvirt calls a crash.
        is_expected_end = has_lost_source and text.startswith("shutting down")
        has_lost_source = not text.startswith("starting up") and (has_lost_source or "load of migration" in text)
        for each in (*untimed, *([] if is_expected_end else [text])):
            findings.add(source, Writer.QEMU, at_s, each, domain)
        untimed.clear()
    for each in untimed:
        findings.add(source, Writer.QEMU, path.stat().st_mtime, each, domain)


def _parse_time(text: str) -> float | None:
    try:
        return datetime.fromisoformat(f"{text}Z").timestamp()
    except ValueError:
        return None
