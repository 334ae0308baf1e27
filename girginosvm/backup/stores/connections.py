"""Shares the connections that a destination allows between the workers of a node.

Each connection is a file, which its worker keeps locked for as long as its rclone may have that connection open, also
while it is idle. A worker without any connection waits in a queue of further locked files. The others then give theirs
up when their turn is over, so that a long backup holds no restore back. The locks of a killed worker end with it.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import secrets
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from girginosvm.backup.stores.files import TransferError
from girginosvm.core.system import path_checks

TURN_S: Final = 10.0  # each change costs a start of rclone and a sign-in
_STEP_S: Final = 0.1
_WAITING: Final = "waiting-"


class Connections:
    """The share of one open destination. ``disconnect`` has to end all its connections."""

    def __init__(self, directory: Path, limit: int, disconnect: Callable[[], None]) -> None:
        self._directory = directory
        self._limit = limit
        self._disconnect = disconnect
        self._changed = threading.Condition()
        self._held: list[int] = []  # descriptors of the locked files
        self._place: tuple[str, int] | None = None  # name and descriptor of its file in the queue
        self._used = self._wanted = 0
        self._turn_ends = 0.0
        self._gives_way = self._is_connecting = False
        self._end: str | None = None  # why it can no longer be used
        self._closed = threading.Event()
        self._keeper = threading.Thread(target=self._keep, name="connections", daemon=True)
        self._keeper.start()

    @contextlib.contextmanager
    def use(self) -> Iterator[None]:
        """Wait until the block may use one connection. Raises TransferError once the destination is closed."""
        with self._changed:
            self._wanted += 1
            try:
                self._changed.wait_for(lambda: self._end or (self._used < len(self._held) and not self._gives_way))
            finally:
                self._wanted -= 1
            if self._end:
                raise TransferError(self._end, is_permanent=True)
            self._used += 1
        try:
            yield
        finally:
            with self._changed:
                self._used -= 1
                if self._is_connecting:  # otherwise a slow start would leave time for only one step in each turn
                    self._is_connecting = self._gives_way = False
                    self._turn_ends = time.monotonic() + TURN_S
                self._changed.notify_all()

    def close(self) -> None:
        """End all connections, and leave them to others."""
        self._closed.set()
        self._keeper.join()

    def _keep(self) -> None:
        end = "the destination was closed"
        try:
            self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            while not self._closed.wait(_STEP_S):
                with self._changed:
                    self._step()
                    self._changed.notify_all()
        except OSError as error:
            end = str(error)
        finally:
            with self._changed:
                self._end = end
                self._changed.notify_all()
                self._release()
                self._leave_queue()

    def _step(self) -> None:
        """Take at most one connection in a step, so that workers which begin together share them."""
        queue = self._queue()
        self._gives_way = bool(self._held and queue) and time.monotonic() >= self._turn_ends
        if self._gives_way:
            if not self._used:
                self._release()
        elif self._held:
            if not queue and self._used + self._wanted > len(self._held):
                self._take_one()
        elif not self._wanted:
            self._leave_queue()
        elif (not queue or (self._place and queue[0] == self._place[0])) and self._take_one():
            self._leave_queue()
            self._is_connecting, self._turn_ends = True, time.monotonic() + TURN_S
        elif self._place is None:
            self._join_queue()

    def _take_one(self) -> bool:
        for number in range(self._limit):
            if (descriptor := _try_lock(self._directory / str(number), os.O_CREAT, fcntl.LOCK_EX)) is not None:
                self._held.append(descriptor)
                return True
        return False

    def _release(self) -> None:
        self._disconnect()
        while self._held:
            os.close(self._held.pop())

    def _queue(self) -> list[str]:
        """Return the files of the workers that wait, the oldest first, and delete those of killed ones."""
        names = []
        for file in sorted(path_checks.glob(self._directory, f"{_WAITING}*")):
            with contextlib.suppress(FileNotFoundError):  # its worker has just got a connection
                if (descriptor := _try_lock(file, 0, fcntl.LOCK_SH)) is None:
                    names.append(file.name)
                else:
                    os.close(descriptor)
                    file.unlink()
        return names

    def _join_queue(self) -> None:
        """The file is locked before it gets its name, or others would delete it."""
        new = self._directory / f"new-{secrets.token_hex(8)}"
        descriptor = _try_lock(new, os.O_CREAT, fcntl.LOCK_EX)
        assert descriptor is not None
        self._place = (f"{_WAITING}{time.monotonic_ns():020}-{new.name}", descriptor)
        new.rename(self._directory / self._place[0])

    def _leave_queue(self) -> None:
        if self._place is not None:
            (name, descriptor), self._place = self._place, None
            os.close(descriptor)
            (self._directory / name).unlink(missing_ok=True)


def _try_lock(path: Path, flags: int, operation: int) -> int | None:
    """Return a descriptor that has locked a file, or None if another one has."""
    descriptor = os.open(path, os.O_RDONLY | flags, 0o600)
    try:
        fcntl.flock(descriptor, operation | fcntl.LOCK_NB)
    except BlockingIOError:
        os.close(descriptor)
        return None
    return descriptor
