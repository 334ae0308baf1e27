"""The agent's end of one process of a pool."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import itertools
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Callable
from typing import Any, Final, cast, get_type_hints

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.storage.shared import CephSettings
from girginosvm.core.system.child_process import own_command
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.shared_storage.ceph.pool_process import Answer, Login, Request
from girginosvm.hypervisor.shared_storage.ceph.session import OPERATIONS, operation_name

_MAX_ANSWER_BYTES: Final = 1 << 26
# While a request waits, the process has to show at this interval that it works.
_PING_S: Final = 15.0


class PoolProcess:
    """A process that starts at once. When it has ended, all calls raise the reason; it is never started again."""

    def __init__(self, login: Login) -> None:
        self.is_recorded = self.was_fenced = False
        self._end: HostError | None = None
        self._process: Process | None = None
        self._numbers = itertools.count()
        self._waiting: dict[int, asyncio.Future[Answer | None]] = {}
        self._unsent = msgspec.json.encode(login) + b"\n"
        self._has_requests = asyncio.Event()
        self._running = asyncio.create_task(self._run())

    @property
    def has_ended(self) -> bool:
        """Whether another process has to take its place."""
        return self._end is not None

    async def call[ResultT](self, function: Callable[..., ResultT], *arguments: object) -> ResultT:
        """Run an operation, and return its result. It continues after a cancellation, within Ceph's time limits."""
        self._has_requests.set()
        result = await self._request(operation_name(function), arguments)
        return cast("ResultT", msgspec.convert(result, _result_type(function)))

    async def ping(self) -> None:
        """Raise TimeoutError or HostError unless the process works. That needs neither Ceph nor its libraries."""
        await asyncio.wait_for(self._request("", ()), _PING_S)

    def kill(self, reason: HostError | None = None) -> None:
        """End the process and all its work."""
        self._end = (
            self._end or reason or HostError("pool-unavailable", phrase("the Ceph client process has ended; try again"))
        )
        if self._process is not None:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
        for answer in self._waiting.values():
            if not answer.done():
                answer.set_result(None)

    async def close(self) -> None:
        """Kill the process, and wait for its end."""
        self.kill()
        await asyncio.wait([self._running])

    async def _request(self, name: str, arguments: tuple[object, ...]) -> Any:
        number, answer = next(self._numbers), None
        if self._end is None:
            self._send(msgspec.json.encode(Request(number, name, arguments)) + b"\n")
            self._waiting[number] = asyncio.get_running_loop().create_future()
            try:
                answer = await self._waiting[number]
            finally:
                del self._waiting[number]
        if answer is None:
            end = cast("HostError", self._end)
            raise HostError(end.code, end.detail_message or end.detail)
        if error := _error_of(answer):
            raise error
        return answer.result

    def _send(self, line: bytes) -> None:
        self._unsent += line
        if self._process is not None and self._process.stdin is not None:
            self._process.stdin.write(self._unsent)
            self._unsent = b""

    async def _run(self) -> None:
        watchdog = asyncio.create_task(self._kill_when_hung())
        try:
            # The error output of librados can have the key.
            self._process = process = await asyncio.create_subprocess_exec(
                *own_command("__ceph-pool"), stdin=PIPE, stdout=PIPE, stderr=DEVNULL, limit=_MAX_ANSWER_BYTES
            )
            if not self.has_ended:
                self._send(b"")
            while not self.has_ended and process.stdout and (line := await process.stdout.readline()).endswith(b"\n"):
                self._receive(msgspec.json.decode(line, type=Answer))
        except OSError as error:
            detail = phrase("cannot start the Ceph client process: {reason}", reason=error.strerror)
            self.kill(HostError("pool-unavailable", detail))
        finally:
            watchdog.cancel()
            self.kill()
            if self._process is not None:
                await self._process.wait()

    def _receive(self, answer: Answer) -> None:
        if answer.is_useless:
            self.was_fenced = answer.is_fenced
            self.kill(_error_of(answer))
        elif (waiting := self._waiting.get(answer.number)) and not waiting.done():
            waiting.set_result(answer)

    async def _kill_when_hung(self) -> None:
        with contextlib.suppress(TimeoutError, HostError):
            while True:
                await self._has_requests.wait()
                await asyncio.sleep(_PING_S)
                await self.ping()
                if not self._waiting:
                    self._has_requests.clear()
        self.kill()


async def check_installation() -> None:
    """Start a process and end it again, for ``girginosvm selftest``."""
    for function in OPERATIONS.values():
        _result_type(function)
    process = PoolProcess(Login(CephSettings(monitors=(), pool="", user=""), ""))
    try:
        await process.ping()
    finally:
        await process.close()


def _error_of(answer: Answer) -> HostError | None:
    error = answer.error
    return None if error is None else HostError(error.code, error.detail_said or error.detail)


@functools.cache
def _result_type(function: Callable[..., object]) -> Any:
    return get_type_hints(function)["return"]
