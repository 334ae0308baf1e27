"""The agent's side of its workers: starts one for each job, and reads its answers."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.core.backup.jobs import Job, Served, Workers, result_type
from girginosvm.core.backup.transfer_rate import TransferMeter
from girginosvm.core.clock import Clock
from girginosvm.core.errors import HostError, problem_from_body
from girginosvm.core.storage import ceph_access
from girginosvm.core.system.child_process import own_command
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.worker import protocol

SOCKET_NAME: Final = "worker.sock"
# A process that waits for a dead disk or share cannot be killed. The agent does not wait for it any longer.
_END_TIMEOUT_S: Final = protocol.CLEANUP_S + 5
_decoder: Final[msgspec.msgpack.Decoder[protocol.Answer]] = msgspec.msgpack.Decoder(protocol.Answer)


class ProcessWorkers(Workers):
    """Runs each job in a process: a service of systemd if its socket exists, otherwise a child of the agent."""

    def __init__(
        self, clock: Clock, service_socket: Path, *, lowers_priority: bool = True, stall_s: float = protocol.STALL_S
    ) -> None:
        super().__init__(clock)
        self._service_socket = service_socket
        self._lowers_priority = lowers_priority
        self._stall_s = stall_s

    @contextlib.asynccontextmanager
    async def _start[R](self, job: Job[R], meter: TransferMeter) -> AsyncIterator[Served[R]]:
        kind, low_priority = type(job), job.has_low_priority and self._lowers_priority
        order = protocol.frame(
            protocol.Order(
                kind.__module__, kind.__name__, protocol.encode(job), low_priority, self._stall_s, ceph_access.known()
            )
        )
        try:
            worker = await self._connect()
        except OSError as error:
            raise _failure(phrase("cannot start a worker: {reason}", reason=error.strerror or error)) from error
        try:
            worker.begin(order, meter)
            ready = msgspec.msgpack.decode(await worker.result(), type=result_type(job))
            yield Served(ready, worker.wait)
        finally:
            await _finish_despite_cancellation(asyncio.create_task(worker.end()))

    async def _connect(self) -> _Worker:
        if self._service_socket.is_socket():
            return _Worker(*await asyncio.open_unix_connection(self._service_socket), process=None)
        ours, theirs = socket.socketpair()
        try:
            with theirs:
                process = await asyncio.create_subprocess_exec(
                    *own_command("worker"), stdin=theirs.fileno(), start_new_session=True
                )
            return _Worker(*await asyncio.open_unix_connection(sock=ours), process=process)
        except BaseException:
            ours.close()
            raise


class _Worker:
    """The connection to one worker. ``process`` is None if systemd has started it."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, process: asyncio.subprocess.Process | None
    ) -> None:
        self._reader, self._writer, self._process = reader, writer, process
        self._result: msgspec.Raw | None = None
        self._failed: protocol.Failed | None = None
        self._status: int | None = None
        self._has_answered = asyncio.Event()

    def begin(self, order: bytes, meter: TransferMeter) -> None:
        """Send the job, and read the answers from now on."""
        self._reading = asyncio.create_task(self._read(meter))
        self._writer.write(order)

    async def result(self) -> msgspec.Raw:
        """Wait for the job's result. Raises its problem."""
        await self._has_answered.wait()
        if self._result is None:
            raise self._problem()
        return self._result

    async def wait(self) -> None:
        """Wait for the end of the job. Raises its problem."""
        await asyncio.wait([self._reading])
        if self._status != 0:
            raise self._problem()

    async def end(self) -> None:
        """Cancel the job if it still runs, and wait until its processes have ended."""
        with contextlib.suppress(OSError):
            self._writer.write_eof()
        await asyncio.wait([self._reading], timeout=_END_TIMEOUT_S)
        self._reading.cancel()
        self._writer.transport.abort()
        if self._process is None:
            return
        if self._status is None:  # the process that would have ended the programs is gone
            with contextlib.suppress(ProcessLookupError):
                os.killpg(self._process.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(self._process.wait(), protocol.CLEANUP_S)

    async def _read(self, meter: TransferMeter) -> None:
        try:
            # A process that is killed may leave half of a message.
            with contextlib.suppress(asyncio.IncompleteReadError, OSError, msgspec.DecodeError):
                while self._status is None:
                    (length,) = protocol.LENGTH.unpack(await self._reader.readexactly(protocol.LENGTH.size))
                    self._handle(_decoder.decode(await self._reader.readexactly(length)), meter)
        finally:
            self._has_answered.set()

    def _handle(self, answer: protocol.Answer, meter: TransferMeter) -> None:
        match answer:
            case protocol.Progress():
                meter.record(answer.done_bytes, answer.total_bytes)
            case protocol.Retrying():
                meter.retrying = answer.error
            case protocol.Contacted():
                meter.contacts[answer.contact.name] = answer.contact
            case protocol.Result():
                self._result = answer.value
                self._has_answered.set()
            case protocol.Failed():
                self._failed = answer
                self._has_answered.set()  # a job that hangs does not end by itself
            case protocol.Ended():
                self._status = answer.status

    def _problem(self) -> Exception:
        if self._failed:
            return problem_from_body(self._failed.problem)
        if self._status is not None and self._status < 0:
            return _failure(phrase("the worker was killed by signal {number}", number=-self._status))
        return _failure(phrase("the worker was stopped before it had finished"))


def _failure(detail: Message) -> HostError:
    hint = phrase("look for the cause in the journal of the node, such as a lack of memory, and try again")
    return HostError("worker-failed", detail, hint=hint)


async def _finish_despite_cancellation(task: asyncio.Task[Any]) -> None:
    """Wait for the task, and pass a cancellation on only afterwards. Callers rely on the worker being gone."""
    cancellation = None
    while not task.done():
        try:
            await asyncio.wait([task])
        except asyncio.CancelledError as error:
            cancellation = error
    if cancellation:
        raise cancellation
    task.result()
