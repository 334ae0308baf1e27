"""The process of a worker that reads the job, calls its function, and reports to the agent."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import threading
import time
import traceback
from collections.abc import Generator
from importlib import import_module
from typing import Any, Final

import msgspec

from girginosvm.core.backup import contacts, retries
from girginosvm.core.backup.jobs import Job, JobCancelled
from girginosvm.core.errors import HostError, InternalError, Problem, disk_error, find_problem
from girginosvm.core.failpoints import enable_failpoints
from girginosvm.core.logger import Logger
from girginosvm.core.storage import ceph_access
from girginosvm.core.system.child_process import lower_priority
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.worker import protocol
from girginosvm.daemon.worker.activity import read_activity

_PROGRESS_INTERVAL_S: Final = 0.25
_STALL_CHECKS: Final = 10


class _Reporter:
    """Sends the messages of a job. Progress is sent by a thread of its own, so that it never delays the job."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._lock = threading.Lock()
        self._progress: tuple[int, int] | None = None
        self._has_result = threading.Event()
        self.is_cancelled = False

    def send(self, message: protocol.Answer) -> None:
        with self._lock, contextlib.suppress(OSError):  # without an agent, the job is about to be cancelled
            self._connection.sendall(protocol.frame(message))

    def send_contacts(self) -> None:
        for contact in contacts.take():
            self.send(protocol.Contacted(contact))

    def send_result(self, result: object) -> None:
        self._has_result.set()
        self.send_contacts()
        self.send(protocol.Result(protocol.encode(result)))

    def progress(self, done_bytes: int, total_bytes: int) -> None:
        if self.is_cancelled:
            raise JobCancelled
        self._progress = (done_bytes, total_bytes)

    def send_progress_forever(self) -> None:
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        sent, sent_error = None, None
        while True:
            time.sleep(_PROGRESS_INTERVAL_S)
            if (latest := self._progress) and latest != sent:
                self.send(protocol.Progress(*latest))
                sent = latest
            if (error := retries.current_error()) != sent_error:
                self.send(protocol.Retrying(error))
                sent_error = error

    def fail_when_stalled(self, stall_s: float) -> None:
        """Report a failure if the job neither reads, writes nor makes progress. A share that hangs raises no error."""
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        before, idle_checks = None, 0
        while not self._has_result.wait(stall_s / _STALL_CHECKS):
            now = (read_activity(), self._progress)
            before, idle_checks = now, idle_checks + 1 if now == before and now[0] else 0
            if idle_checks == _STALL_CHECKS:
                detail = phrase("the worker has read and written nothing for {seconds} s", seconds=f"{stall_s:g}")
                hint = phrase("check that the shares and disks that it uses respond, and try again")
                self.send(protocol.Failed(HostError("worker-failed", detail, hint=hint).body()))
                return

    def cancel(self, number: int, frame: object) -> None:
        """Handle SIGTERM. Only the first one raises, so that a second one does not interrupt the cleanup."""
        if not self.is_cancelled:
            self.is_cancelled = True
            raise JobCancelled


def run_job(connection: socket.socket) -> int:
    """Run the job that the agent sends, and return the exit code of the process."""
    reporter = _Reporter(connection)
    try:
        signal.signal(signal.SIGTERM, reporter.cancel)
        enable_failpoints("worker")
        _call(_receive_order(connection), reporter)
    except JobCancelled:
        return 1
    except Exception as error:
        reporter.send_contacts()
        reporter.send(protocol.Failed(_as_problem(error).body()))
        return 1
    finally:
        reporter.send_contacts()
    return 0


def _receive_order(connection: socket.socket) -> protocol.Order:
    with connection.makefile("rb") as stream:
        header = stream.read(protocol.LENGTH.size)
        if len(header) < protocol.LENGTH.size:
            raise JobCancelled
        return msgspec.msgpack.decode(stream.read(*protocol.LENGTH.unpack(header)), type=protocol.Order)


def _call(order: protocol.Order, reporter: _Reporter) -> None:
    if order.low_priority:
        lower_priority()  # before any thread exists, because each thread has its own
    for pool in order.ceph_pools:
        ceph_access.add(pool)
    job: Job[Any] = msgspec.msgpack.decode(order.job, type=getattr(import_module(order.module), order.name))
    threading.Thread(target=reporter.send_progress_forever, daemon=True).start()
    threading.Thread(target=reporter.fail_when_stalled, args=(order.stall_s,), daemon=True).start()
    result = protocol.find_function(job)(job, reporter.progress)
    if not isinstance(result, Generator):
        reporter.send_result(result)
        return
    with contextlib.closing(result):
        reporter.send_result(next(result))
        next(result, None)


def _as_problem(error: Exception) -> Problem:
    """Return what the user is told. The text of an unexpected error could quote a secret, so it is left out."""
    if problem := find_problem(error):
        return problem
    if isinstance(error, OSError) and error.strerror:
        path = error.filename if isinstance(error.filename, (str, os.PathLike)) else None
        return disk_error("worker-failed", str(path) if path else phrase("the worker has failed"), error)
    kind = type(error).__name__
    Logger().error("worker.bug", error=kind, traceback="".join(traceback.format_tb(error.__traceback__)))
    return InternalError(
        "internal-error",
        phrase("{subject}: {reason}", subject=phrase("the worker has failed"), reason=kind),
        hint="journalctl -u 'girginosvm*' -g worker.bug",
    )
