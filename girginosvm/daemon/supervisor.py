"""Runs the processes of a node without systemd, for ``agent --dev``, demos and tests.

A process that ends is started again, after a delay that grows from 0.2 s to 5 s. The processes end with the supervisor,
even if it is killed: each sets its parent death signal (prctl(2) PR_SET_PDEATHSIG).
"""

from __future__ import annotations

import asyncio
import os
import signal
from collections.abc import Callable
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import HostError
from girginosvm.core.logger import Logger
from girginosvm.core.system import linux_calls
from girginosvm.core.system.child_process import CHILD_FLAG, own_command

_FIRST_RESTART_S: Final = 0.2
_MAX_RESTART_S: Final = 5.0
_STABLE_AFTER_S: Final = 10
_TERMINATE_TIMEOUT_S: Final = 10
_CONDITION_CHECK_S: Final = 0.5


async def supervise(
    names: tuple[str, ...],
    arguments: list[str],
    log: Logger,
    *,
    extra: dict[str, list[str]] | None = None,
    conditions: dict[str, Callable[[], bool]] | None = None,
) -> int:
    """Run the named processes until SIGTERM or SIGINT, then end them in reverse order.

    ``extra`` has additional arguments by process name. A process in ``conditions`` is started only while its function
    returns true. Raises HostError if a process cannot be started.
    """
    stop = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, stop.set)
    pids: dict[str, int] = {}
    tasks = [
        asyncio.create_task(
            _run_forever(name, [*arguments, *(extra or {}).get(name, [])], pids, log, (conditions or {}).get(name))
        )
        for name in names
    ]
    stopped = asyncio.create_task(stop.wait())
    done, _ = await asyncio.wait([stopped, *tasks], return_when=asyncio.FIRST_COMPLETED)
    stopped.cancel()
    for name, task in zip(reversed(names), reversed(tasks), strict=True):
        task.cancel()
        await asyncio.gather(task, return_exceptions=True)
        pid = pids.pop(name, 0)
        if pid:
            await _terminate(pid)
    for task in tasks:
        if task in done:  # only if its process could not be started
            task.result()
    return 0


async def _run_forever(
    name: str, arguments: list[str], pids: dict[str, int], log: Logger, is_needed: Callable[[], bool] | None
) -> None:
    short_runs = 1
    while True:
        while is_needed is not None and not is_needed():  # noqa: ASYNC110 - another process changes the condition
            await asyncio.sleep(_CONDITION_CHECK_S)
        argv = own_command(name, *arguments, CHILD_FLAG, str(os.getpid()))
        started_s = asyncio.get_running_loop().time()
        try:
            pids[name] = os.posix_spawn(argv[0], argv, dict(os.environ))  # noqa: ASYNC221 - returns at once
        except OSError as error:
            raise HostError("program-failed", f"cannot start {name} ({argv[0]}): {error.strerror}") from error
        log.info("process.started", process=name, pid=pids[name])
        code = await _wait_for_exit(pids[name])
        pids.pop(name, None)
        log.warning("process.ended", process=name, code=code)
        ran_s = asyncio.get_running_loop().time() - started_s
        short_runs = 1 if ran_s > _STABLE_AFTER_S else short_runs + 1
        await asyncio.sleep(retry_delay_s(short_runs, first_s=_FIRST_RESTART_S, max_s=_MAX_RESTART_S))


async def _wait_for_exit(pid: int) -> int:
    """Return the exit code of a child process."""
    loop = asyncio.get_running_loop()
    exited: asyncio.Future[None] = loop.create_future()
    pidfd = linux_calls.pidfd_open(pid)
    loop.add_reader(pidfd, _set_done, exited)
    try:
        await exited
    finally:
        loop.remove_reader(pidfd)
        os.close(pidfd)
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])  # noqa: ASYNC222 - it has ended


def _set_done(future: asyncio.Future[None]) -> None:
    if not future.done():
        future.set_result(None)


async def _terminate(pid: int) -> None:
    """Send SIGTERM, and SIGKILL after 10 s."""
    os.kill(pid, signal.SIGTERM)
    try:
        async with asyncio.timeout(_TERMINATE_TIMEOUT_S):
            await _wait_for_exit(pid)
    except TimeoutError:
        os.kill(pid, signal.SIGKILL)
        await _wait_for_exit(pid)
