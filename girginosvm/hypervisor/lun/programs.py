"""Runs the programs that use a LUN, which can wait in the kernel for as long as the LUN has no path.

The agent itself never opens a LUN: a thread that waits there could not be ended, and would keep the agent from
restarting. A caller waits only for a limited time, and the program then continues without it.
"""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
from collections.abc import Callable, Coroutine, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.platform import host_names
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor import process

PROGRAMS: Final = ("multipathd", "dmsetup", "lvm", "sg_persist", "sg_reset", "sg_modes")
NO_LIMIT_S: Final = 10 * 365 * 86_400.0
# With the defaults of open-iscsi and multipath, a request waits up to 15 s on a path that has just failed.
READ_WAIT_S: Final = 25.0
CHANGE_WAIT_S: Final = 120.0
_KILL_AFTER_S: Final = 600.0
_CANCEL_WAIT_S: Final = 10.0
_KILL_WAIT_S: Final = 0.5
_LOCK_POLL_S: Final = 0.02


class Output(NamedTuple):
    """How a program has ended."""

    code: int
    out: bytes
    err: str

    @property
    def text(self) -> str:
        """Its standard output."""
        return self.out.decode("utf-8", "replace")

    @property
    def reason(self) -> str:
        """What it has said about its failure, on one line."""
        return " ".join(self.err.split())[-400:] or f"exit code {self.code}"


async def run(
    *argv: str,
    stdin: bytes | int = b"",
    lock: int | None = None,
    timeout_s: float = _KILL_AFTER_S,
    ends_with_us: bool = False,
) -> Output:
    """Run a program that inherits the descriptor ``lock``. Raises HostError ``pool-unsuitable`` if it is missing."""
    chunks: list[bytes] = []
    try:
        result = await process.run(
            *argv,
            stdin=stdin,
            descriptors=() if lock is None else (lock,),
            timeout_s=timeout_s,
            max_bytes=MIB,
            on_output=chunks.append,
            ends_with_us=ends_with_us,
        )
    except HostError as error:
        if error.code == "program-missing" and argv[0] in PROGRAMS and not process.is_installed(argv[0]):
            raise HostError("pool-unsuitable", missing_program(argv[0])) from error
        raise
    return Output(result.code, b"".join(chunks), result.err)


def missing_program(program: str) -> Message:
    """Return the text for a host that lacks one of ``PROGRAMS``."""
    names = host_names()
    return phrase(
        "this node lacks the program {program}, which a LUN needs; run: {command}",
        program=program,
        command=names.install(names.lun_tools),
    )


def no_answer(wwid: str) -> HostError:
    """Return the error for a LUN that does not answer in time."""
    detail = phrase("LUN {wwid} does not answer on this node; check its paths with: multipath -ll", wwid=wwid)
    return HostError("pool-unavailable", detail)


def failure(wwid: str, program: str, reason: Message | str) -> HostError:
    """Return the error for a program that has failed on a LUN for a reason that we do not know better."""
    detail = phrase("{program} has failed on LUN {wwid}: {reason}", program=program, wwid=wwid, reason=reason)
    return HostError("pool-unavailable", detail)


def refusal(wwid: str) -> HostError:
    """Return the error for a reservation conflict."""
    detail = phrase(
        "the array refuses this node on LUN {wwid}, because other hosts have reserved it and this node has no "
        "registration there; sg_persist --read-keys shows the registrations",
        wwid=wwid,
    )
    return HostError("pool-access-denied", detail)


class Work:
    """The work of this process on one LUN, and the file lock by which the next process sees that it has not ended."""

    def __init__(self, wwid: str, directory: Path) -> None:
        self.wwid, self.directory = wwid, directory
        self._tasks: set[asyncio.Task[Any]] = set()
        self._overdue: dict[str, asyncio.Task[Any]] = {}

    def start[T](self, work: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        """Begin work that goes on even if no caller waits for it."""
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._forget)
        return task

    def _forget(self, task: asyncio.Task[Any]) -> None:
        self._tasks.discard(task)
        if not task.cancelled():
            task.exception()

    async def read[T](self, kind: str, work: Coroutine[Any, Any, T], wait_s: float = READ_WAIT_S) -> T:
        """Return the result of work that changes nothing. While earlier work of this kind hangs, no more is begun."""
        if kind in self._overdue and not self._overdue[kind].done():
            await asyncio.wait({self._overdue[kind]}, timeout=wait_s)
            if not self._overdue[kind].done():
                work.close()
                raise no_answer(self.wwid)
        task = self.start(work)
        try:
            return await self.result(task, wait_s)
        finally:
            if not task.done():
                self._overdue[kind] = task

    async def change[T](self, work: Callable[[int], Coroutine[Any, Any, T]], wait_s: float = CHANGE_WAIT_S) -> T:
        """Return the result of work that holds the lock, and passes its descriptor to its programs.

        It runs to its end even if the caller is cancelled. The caller then waits briefly, so that an agent that stops
        does not kill LVM while that has a volume suspended."""
        task = self.start_locked(work)
        try:
            return await self.result(task, wait_s)
        except asyncio.CancelledError:
            await asyncio.wait({task}, timeout=_CANCEL_WAIT_S)
            raise

    def start_locked[T](self, work: Callable[[int], Coroutine[Any, Any, T]]) -> asyncio.Task[T]:
        """Begin work that has the lock from now on. Each program keeps it until the kernel has ended its requests."""
        lock = self._open_lock()
        fcntl.flock(lock, fcntl.LOCK_SH)  # ``wait_for_lock`` has it exclusively only for a moment
        task = self.start(work(lock))
        task.add_done_callback(lambda _: os.close(lock))
        return task

    async def attempt[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Return the result of work that begins no further command once its caller has stopped waiting."""
        task = self.start(work)
        try:
            return await self.result(task, CHANGE_WAIT_S)
        finally:
            task.cancel()

    async def finish_or_kill[T](self, task: asyncio.Task[T], wait_s: float) -> T:
        """Return the result of a task that must have no effect after this call. It may end even if the caller is
        cancelled. Its program is killed if that takes too long, and then never returns from the kernel."""
        try:
            return await self.result(task, wait_s)
        except asyncio.CancelledError:
            await asyncio.wait({task}, timeout=_CANCEL_WAIT_S)
            raise
        finally:
            if task.cancel():
                await asyncio.wait({task}, timeout=_KILL_WAIT_S)

    async def result[T](self, task: asyncio.Task[T], wait_s: float) -> T:
        """Return the result of a task, or raise HostError ``pool-unavailable`` if it does not end in time."""
        await asyncio.wait({task}, timeout=wait_s)
        if not task.done():
            raise no_answer(self.wwid)
        return task.result()

    async def wait_for_lock(self) -> None:
        """Return when no work has the lock, in any process."""
        while True:
            with self._own_descriptor() as lock, contextlib.suppress(BlockingIOError):
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
                fcntl.flock(lock, fcntl.LOCK_UN)  # a program that is just being started may have a copy
                return
            await asyncio.sleep(_LOCK_POLL_S)

    @contextlib.contextmanager
    def _own_descriptor(self) -> Iterator[int]:
        lock = self._open_lock()
        try:
            yield lock
        finally:
            os.close(lock)

    def _open_lock(self) -> int:
        try:
            self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
            return os.open(self.directory / "commands.lock", os.O_RDONLY | os.O_CREAT, 0o600)
        except OSError as error:
            raise failure(self.wwid, "flock", str(error)) from error
