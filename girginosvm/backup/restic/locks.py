"""restic's locks. We take shared ones, which exclude the exclusive lock of ``restic prune`` and ``restic repair``.

Each side saves its lock first and then looks for others, so at least one of two sees the other. A lock is stale 30
minutes after its last renewal, or when its process is known to have ended. Whoever finds a stale lock deletes it.
"""

from __future__ import annotations

import os
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from datetime import UTC, datetime
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.backup.restic import errors
from girginosvm.backup.restic.files import Documents
from girginosvm.core.backup.destinations import FileMissing
from girginosvm.core.errors import Problem

STALE_S: Final = 30 * 60  # as in restic
WAIT_S: Final = STALE_S + 60  # outlasts the lock of a host that has failed
GIVE_WAY_S: Final = 15  # a backup that is open for its files is closed in this time when a prune is due
RENEW_S: Final = 5 * 60
VALID_S: Final = 20 * 60  # the holder gives up earlier than others do, because their clocks differ
_RETRY_S: Final = 2.0
_UPLOAD_S: Final = 1.0  # some destinations show a file while it is being written
_RELEASE_S: Final = 15.0


class LockFile(msgspec.Struct, frozen=True):
    """``pid_space`` is our addition. Two hosts can have the same name, and then restic's test of the PID is wrong."""

    time: datetime
    exclusive: bool = False
    hostname: str = ""
    username: str = ""
    pid: int = 0
    pid_space: str = ""


def is_stale(lock: LockFile) -> bool:
    if time.time() - lock.time.timestamp() > STALE_S:
        return True
    if lock.pid_space:
        is_local = lock.pid_space == _pid_space()
    else:
        is_local = lock.hostname == socket.gethostname() and not lock.hostname.startswith("localhost")
    return is_local and not _is_running(lock.pid)


def live_locks(documents: Documents) -> dict[str, LockFile]:
    """Return the locks that are in force, and delete the others."""
    while True:
        with suppress(FileMissing):  # a lock was renewed under another name after the listing
            locks = {name: _load_lock(documents, name) for name in documents.store.list("locks")}
            break
    live = {name: lock for name, lock in locks.items() if lock and not is_stale(lock)}
    for name in locks.keys() - live.keys():
        with suppress(Problem):  # a destination that is read-only can still be restored from
            documents.store.delete("locks", name)
    return live


def wait_for_locks(documents: Documents, wait_s: float, *, also_shared: bool) -> None:
    """Return when no exclusive lock is in force, or none at all. Raises ``repository-locked`` after ``wait_s``."""
    deadline = time.monotonic() + wait_s
    while blocking := [lock for lock in live_locks(documents).values() if lock.exclusive or also_shared]:
        if time.monotonic() >= deadline:
            raise errors.locked(blocking[0].hostname)
        time.sleep(_RETRY_S)


class SharedLock:
    """A lock that a thread renews. Once it has lapsed it stays lost, because a prune may have run meanwhile."""

    def __init__(self, documents: Documents) -> None:
        self._documents = documents
        self._changing = threading.Lock()
        self._released = threading.Event()
        self._is_lost = False
        self._renewed = _clocks()
        self._name = self._save()
        self._keeper = threading.Thread(target=self._keep, daemon=True)
        self._keeper.start()

    def others(self) -> list[LockFile]:
        """Return the other locks that are in force."""
        with self._changing:
            return [lock for name, lock in live_locks(self._documents).items() if name != self._name]

    def appears_in(self, documents: Documents) -> bool:
        """Return whether a repository has the file of this lock, and so is the one that was locked."""
        with self._changing:
            return self._name in documents.store.list("locks")

    def confirm(self) -> None:
        """Raise ``repository-locked`` unless the lock has been in force all the time."""
        with self._changing:
            if not self._is_held():
                raise errors.lock_lost()

    def renew(self) -> None:
        with self._changing:
            if self._is_lost:
                return
            renewed, name = _clocks(), self._save()
            is_held = self._is_held()
            previous, self._name = self._name, name
            if is_held:
                self._renewed = renewed
            self._documents.store.delete("locks", previous)

    def release(self) -> None:
        """Delete the lock. If the destination does not answer soon, it is left to become stale."""
        self._released.set()
        self._keeper.join(_RELEASE_S)

    def _keep(self) -> None:
        pause_s: float = RENEW_S
        while not self._released.wait(pause_s):
            pause_s = RENEW_S / 10
            with suppress(Problem):  # ``confirm`` notices when renewals have failed for too long
                self.renew()
                pause_s = RENEW_S
        with suppress(Problem):
            self._documents.store.delete("locks", self._name)

    def _is_held(self) -> bool:
        exists = self._name in self._documents.store.list("locks")
        age_s = max(now - then for now, then in zip(_clocks(), self._renewed, strict=True))
        self._is_lost |= not exists or age_s > VALID_S
        return not self._is_lost

    def _save(self) -> str:
        lock = LockFile(datetime.now(UTC), False, socket.gethostname(), "girginosvm", os.getpid(), _pid_space())
        return self._documents.save("locks", lock)


@contextmanager
def lock_for_writing(documents: Documents, wait_s: float) -> Iterator[SharedLock]:
    lock = _acquire(documents, wait_s)
    try:
        yield lock
    finally:
        lock.release()


@contextmanager
def lock_for_reading(documents: Documents, wait_s: float) -> Iterator[None]:
    """Hold a shared lock, unless the destination is full or read-only: a restore must work then, too.

    If a prune begins without seeing a lock, the reader fails, and never returns wrong data.
    """
    lock = None
    try:
        if documents.store.mode != "read-only":
            lock = _acquire(documents, wait_s)
    except Problem as error:
        if error.code == errors.LOCKED:
            raise
    if lock is None:
        wait_for_locks(documents, wait_s, also_shared=False)
    try:
        yield
    finally:
        if lock:
            lock.release()


def _acquire(documents: Documents, wait_s: float) -> SharedLock:
    deadline = time.monotonic() + wait_s
    while True:
        lock = SharedLock(documents)
        try:
            exclusive = [other for other in lock.others() if other.exclusive]
        except BaseException:
            lock.release()
            raise
        if not exclusive:
            return lock
        lock.release()
        wait_for_locks(documents, deadline - time.monotonic(), also_shared=False)


def _load_lock(documents: Documents, name: str) -> LockFile | None:
    if lock := documents.load("locks", name, LockFile):
        return lock
    time.sleep(_UPLOAD_S)
    return documents.load("locks", name, LockFile)


def _clocks() -> tuple[float, float]:
    """Return the time by which others judge a lock, and a time that cannot be set back."""
    return time.time(), time.clock_gettime(time.CLOCK_BOOTTIME)


def _pid_space() -> str:
    """Return what two processes have in common exactly if they see the same process IDs."""
    boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
    return f"{boot}/{os.stat('/proc/self/ns/pid').st_ino}"


def _is_running(pid: int) -> bool:
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    except PermissionError:
        return True
    return True
