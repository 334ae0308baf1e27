"""Knows the logs of the hosts that this process has started, and still has them after a host is removed.

A host registers its logs when it starts, and releases them before it deletes its files. The plugin ``failed_logs.py``
writes them to a directory when a test fails.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path

Logs = dict[str, bytes]  # the end of each log, by its relative path
Source = Callable[[], Logs]

MAX_LOG_BYTES = 2 << 20
MAX_HOST_BYTES = 16 << 20
MAX_REMOVED_HOSTS = 30
SOURCE_TIMEOUT_S = 10.0
# Below the root directory of a node. A failover moves the serial log of the old copy to ``takeovers``.
SERIAL_LOGS = ("var/lib/girginosvm/serial/*", "var/lib/girginosvm/takeovers/*/*/*.log")
_SHOWN_LINES, _SHOWN_LINE_CHARACTERS = 12, 400


class HostLogs:
    """The logs of one host, which its ``sources`` return."""

    def __init__(self, name: str, *sources: Source) -> None:
        self.name = name
        self.is_shared = False  # whether a fixture has started the host for several tests
        self._sources = sources
        self._last_logs: Logs | None = None

    def __enter__(self) -> None:
        self.register()

    def __exit__(self, *_: object) -> None:
        self.release()

    @property
    def is_removed(self) -> bool:
        return self._last_logs is not None

    def register(self) -> None:
        """Add the host to ``registry``. Can be called again at each boot."""
        self._last_logs = None
        registry.add(self)

    def release(self) -> None:
        """Read the logs into memory, because the host is about to delete them. Can be called repeatedly.

        Outside of pytest, an exception that ends the host gets the last lines of the logs as a note.
        """
        if self.is_removed or self not in registry.hosts():
            return
        if registry.keeps_removed_hosts:
            self._last_logs = self.read()
            registry.add(self)
            return
        if isinstance(error := sys.exception(), Exception):
            error.add_note(last_lines(self.name, self.read()))
        registry.forget(self)

    def read(self) -> Logs:
        """Return the end of each log that is not empty. ``incomplete.txt`` names the sources that fail or hang."""
        if self._last_logs is not None:
            return self._last_logs
        logs: Logs = {}
        problems = [problem for source in self._sources if (problem := _read_source(source, logs))]
        logs["incomplete.txt"] = "".join(f"{problem}\n" for problem in problems).encode()
        logs = {name: log for name, log in logs.items() if log}
        limit = _bytes_per_log(len(logs))
        return {name: log[-limit:] for name, log in logs.items()}


class Registry:
    """The running hosts, and the last ones that were removed. Several threads may use it."""

    def __init__(self) -> None:
        self.keeps_removed_hosts = False  # the plugin sets this, and forgets the hosts after each test
        self._hosts: list[HostLogs] = []
        self._lock = threading.Lock()

    def hosts(self) -> list[HostLogs]:
        """Return the hosts. The one that was started or removed last comes first."""
        return list(self._hosts)

    def add(self, host: HostLogs) -> None:
        with self._lock:
            hosts = [host, *(other for other in self._hosts if other is not host)]
            too_old = [other for other in hosts if other.is_removed][MAX_REMOVED_HOSTS:]
            self._hosts = [other for other in hosts if other not in too_old]

    def forget(self, host: HostLogs) -> None:
        with self._lock:
            self._hosts = [other for other in self._hosts if other is not host]


registry = Registry()


def files(directory: Path, *patterns: str) -> Source:
    """Return the source of the regular files below ``directory`` that match one of the glob patterns."""

    def read() -> Logs:
        paths = [path for pattern in patterns for path in sorted(directory.glob(pattern)) if path.is_file()]
        return dict(_read_ends(directory, paths))

    return read


def last_lines(host: str, logs: Logs) -> str:
    """Return the last lines of each log, below the name of the log."""
    lines = []
    for name, log in logs.items():
        text = log[-_SHOWN_LINES * 4096 :].decode(errors="replace")
        # Serial consoles contain escape sequences, which would change the terminal of the reader.
        ends = ("".join(filter(str.isprintable, line.expandtabs())) for line in text.splitlines()[-_SHOWN_LINES:])
        lines += [f"{host}/{name}:", *(f"    {line[:_SHOWN_LINE_CHARACTERS]}" for line in ends)]
    return "\n".join(lines)


def _bytes_per_log(count: int) -> int:
    return min(MAX_LOG_BYTES, MAX_HOST_BYTES // max(count, 1))


def _read_ends(directory: Path, paths: list[Path]) -> Iterator[tuple[str, bytes]]:
    limit = _bytes_per_log(len(paths))
    for path in paths:
        with contextlib.suppress(FileNotFoundError), path.open("rb") as file:  # a running host may delete a log
            file.seek(max(0, os.fstat(file.fileno()).st_size - limit))
            yield str(path.relative_to(directory)), file.read(limit)


def _read_source(source: Source, logs: Logs) -> str:
    """Add the logs of a source to ``logs``. Returns what went wrong, or an empty string."""
    outcome: list[Logs | Exception] = []

    def read() -> None:
        try:
            outcome.append(source())
        except Exception as error:  # it must not hide the failure of the test
            outcome.append(error)

    thread = threading.Thread(target=read, daemon=True)
    thread.start()
    thread.join(SOURCE_TIMEOUT_S)
    if not outcome:
        return f"{source.__qualname__} did not end within {SOURCE_TIMEOUT_S:g} s"
    if isinstance(outcome[0], Exception):
        return f"{source.__qualname__} failed: {outcome[0]!r}"
    logs.update(outcome[0])
    return ""
