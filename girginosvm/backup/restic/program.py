"""Runs the program restic, which checks, prunes and repairs repositories.

``check`` runs under our shared lock, so that backups and restores continue beside it. ``prune`` and
``repair`` take restic's exclusive lock. Stale locks and cut-off files are removed first, because restic stops at them.
"""

from __future__ import annotations

import collections
import os
import re
import shutil
import signal
import subprocess
import threading
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import Final

from girginosvm.backup.restic import errors, locks
from girginosvm.backup.restic.repository import Repository
from girginosvm.core.backup.destinations import Store
from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.system.scratch import scratch_directory
from girginosvm.core.texts.phrases import phrase

_MAX_UNUSED: Final = "20%"  # with its default of 5%, restic rewrites several times as much as it frees
_EXIT_LOCKED: Final = 11
_STOP_S: Final = 5  # restic removes its lock when it is interrupted
_PACKS_AT_ONCE: Final = 16  # restic keeps a temporary copy of each pack that it repairs
_PROGRESS: Final = re.compile(r"\[[\d:]+\] +([\d.]+)% +\d+ / \d+ (\w+)")


def check(
    store: Store,
    password: str,
    subset: tuple[int, int] = (1, 1),
    on_progress: Callable[[float], None] | None = None,
    lock_wait_s: float = locks.WAIT_S,
) -> HostError | None:
    """Check the structure, and read part n of t of the packs. Progress is the share of them that has been read.

    Returns restic's complaint, which may be about damage or about the connection.
    """
    _find_restic()
    repository = Repository.open(store, password, lock_wait_s=lock_wait_s)
    arguments = "check", "--no-lock", f"--read-data-subset={subset[0]}/{subset[1]}"
    with locks.lock_for_reading(repository.documents, lock_wait_s), _Restic(store, password, *arguments) as restic:
        return restic.wait(on_progress)


def prune(store: Store, password: str, lock_wait_s: float = 0) -> None:
    """Free the data that no snapshot needs. Raises ``repository-locked`` if the repository stays in use."""
    _run_alone(store, password, lock_wait_s, "prune", f"--max-unused={_MAX_UNUSED}")


def repair(store: Store, password: str, broken_packs: Collection[str] = (), lock_wait_s: float = locks.WAIT_S) -> None:
    """Keep the intact blobs of broken packs, and make the index list only what exists.

    Snapshots stay as they are. ``restic repair snapshots`` would cut the lost chunks out, which shifts the rest of a
    disk. A snapshot that is left alone is complete again when a later backup has sent the same chunks.
    """
    packs = sorted(broken_packs)
    for start in range(0, len(packs), _PACKS_AT_ONCE):
        _run_alone(store, password, lock_wait_s, "repair", "packs", *packs[start : start + _PACKS_AT_ONCE])
    _run_alone(store, password, lock_wait_s, "repair", "index")


def unlock(store: Store, password: str) -> None:
    """Delete the stale locks. All other functions do that by themselves."""
    locks.live_locks(Repository.open(store, password).documents)


def _run_alone(store: Store, password: str, lock_wait_s: float, *arguments: str) -> None:
    store.require_deletable()  # restic does not go through the store, which would refuse each deletion
    _find_restic()
    repository = Repository.open(store, password, lock_wait_s=lock_wait_s)
    locks.wait_for_locks(repository.documents, lock_wait_s, also_shared=True)
    repository.remove_broken_files()
    with _Restic(store, password, *arguments) as restic:
        if error := restic.wait():
            raise error


class _Restic:
    """One run of restic. It gets the password in its environment, and writes only to a temporary directory."""

    def __init__(self, store: Store, password: str, *arguments: str) -> None:
        self._command = arguments[0]
        self._last_lines: collections.deque[str] = collections.deque(maxlen=4)
        self._share = 0.0
        environment = store.restic_environment() | {"RESTIC_PASSWORD": password, "RESTIC_PROGRESS_FPS": "1"}
        program = _find_restic()
        self._directory = scratch_directory("restic")
        self._process = subprocess.Popen(
            [program, "--no-cache", *arguments],
            env=environment | {"PATH": os.environ.get("PATH", os.defpath), "TMPDIR": self._directory.name},
            cwd=self._directory.name,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            encoding="utf-8",
            errors="replace",
        )
        self._reader = threading.Thread(target=self._read_output, daemon=True)
        self._reader.start()

    def __enter__(self) -> _Restic:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.send_signal(signal.SIGINT)
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(_STOP_S)
        self._process.kill()
        self._process.wait()
        self._directory.cleanup()

    def wait(self, on_progress: Callable[[float], None] | None = None) -> HostError | None:
        """Wait for the end, and return the error if there is one."""
        while self._reader.is_alive():
            self._reader.join(0.5)
            if on_progress:
                on_progress(self._share)
        if self._process.wait() == _EXIT_LOCKED:
            return errors.locked(phrase("another node"))
        return self._failure() if self._process.returncode else None

    def _failure(self) -> HostError:
        reason = " ".join(self._last_lines)
        detail = phrase("restic {command} failed: {reason}", command=self._command, reason=reason)
        return HostError("program-failed", detail)

    def _read_output(self) -> None:
        assert self._process.stdout is not None
        with self._process.stdout as lines:
            for line in lines:
                if progress := _PROGRESS.match(line):
                    self._share = float(progress[1]) / 100 if progress[2] == "packs" else self._share
                elif text := " ".join("".join(filter(str.isprintable, line[:300])).split()):
                    self._last_lines.append(text)


def _find_restic() -> str:
    if program := shutil.which("restic"):
        return program
    raise _not_installed("restic", "restic")


def _not_installed(program: str, package: str) -> HostError:
    detail = phrase("the program {program} is not installed", program=program)
    return HostError("program-missing", detail, hint=host_names().install(package))
