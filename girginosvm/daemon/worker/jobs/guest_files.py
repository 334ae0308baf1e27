"""Keeps the disks of a backup open in libguestfs, and answers the agent's questions about their files."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Any, Final

import msgspec

from girginosvm.backup.guest_files.browser import Browser, reason_of
from girginosvm.backup.guest_files.libguestfs import Guestfs, GuestfsError
from girginosvm.backup.read_ahead import ReadAhead
from girginosvm.backup.restic import errors
from girginosvm.backup.restic.repository import Repository
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.guest_files import LENGTH, Answer, Failed, Question, ServeGuestFiles, frame
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.system.child_process import descendants
from girginosvm.core.system.scratch import scratch_directory
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.backup.nbd_server import NbdServer, Readable, UnreadableRange

_SERVER: Final = "nbd/disks.sock"  # in the scratch directory, which only root can enter
_THREADS: Final = 8
_RETRY_S: Final = 30  # a person waits
_STOP_S: Final = 2


class _Disk:
    """Passes the first error of a read to ``failure``, since libguestfs would hide or misname it."""

    def __init__(self, disk: Readable, failure: futures.Future[Any], *, bears_damage: bool) -> None:
        self.size_bytes = disk.size_bytes
        self._disk, self._failure, self._bears_damage = disk, failure, bears_damage

    def read(self, offset: int, length: int) -> bytes:
        try:
            return self._disk.read(offset, length)
        except Exception as error:
            if not (self._bears_damage and isinstance(error, HostError) and error.code == errors.DAMAGED):
                with contextlib.suppress(futures.InvalidStateError):
                    self._failure.set_exception(error)
            raise UnreadableRange from error


def serve(job: ServeGuestFiles, progress: ReportProgress) -> Iterator[None]:
    """See ``ServeGuestFiles``. A call of libguestfs cannot be interrupted, so the main thread makes none."""
    guestfs, failure = Guestfs(), futures.Future[Any]()
    os.umask(0o077)
    with (
        open_destination(job.repository.destination, retry_s=_RETRY_S) as destination,
        scratch_directory("files") as scratch,
        contextlib.ExitStack() as opened,
    ):
        repository = Repository.open(destination.repository(job.repository.path), job.repository.password)
        stored = {name: opened.enter_context(repository.open_disk(job.snapshot, name)) for name in job.disks}
        threads = futures.ThreadPoolExecutor(_THREADS)
        opened.callback(threads.shutdown, wait=False, cancel_futures=True)
        disks = {
            name: _Disk(ReadAhead(disk, disk.chunk_bytes, threads), failure, bears_damage=job.bears_damage)
            for name, disk in stored.items()
        }
        opened.enter_context(NbdServer(disks).listen(Path(scratch, _SERVER)))
        try:
            yield from _serve_disks(job, guestfs, failure, Path(scratch))
        except GuestfsError as error:
            detail = phrase("libguestfs has failed: {reason}", reason=reason_of(error))
            raise HostError("program-failed", detail, hint=phrase("run libguestfs-test-tool on the node")) from None


def _serve_disks(job: ServeGuestFiles, guestfs: Guestfs, failure: futures.Future[Any], scratch: Path) -> Iterator[None]:
    def launch() -> Browser:
        guestfs.launch(scratch / _SERVER, job.disks, scratch, uses_kvm=job.uses_kvm)
        return Browser(guestfs)

    def result_of[T](call: futures.Future[T]) -> T:
        futures.wait([call, failure], return_when=futures.FIRST_COMPLETED)
        return (failure if failure.done() else call).result()

    address, other_programs = Path(job.socket), set(descendants())
    thread = futures.ThreadPoolExecutor(1)
    with socket.socket(socket.AF_UNIX) as listener:
        address.unlink(missing_ok=True)
        listener.bind(str(address))
        listener.listen()
        try:
            browser = result_of(thread.submit(launch))
            yield
            while True:
                result_of(thread.submit(_answer, browser, listener.accept()[0], failure))
        finally:
            address.unlink(missing_ok=True)
            for process in set(descendants()) - other_programs:  # the end of the appliance ends a running call
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)
            futures.wait([thread.submit(guestfs.close)], _STOP_S)


def _answer(browser: Browser, connection: socket.socket, failure: futures.Future[Any]) -> None:
    def send(message: Answer) -> None:
        if failure.done():  # the answer may be wrong; the agent repeats the question at the next place
            raise ConnectionAbortedError
        connection.sendall(frame(message))

    with connection, connection.makefile("rb") as stream, contextlib.suppress(ConnectionError):
        if len(header := stream.read(LENGTH.size)) < LENGTH.size:
            return
        question = msgspec.msgpack.decode(stream.read(*LENGTH.unpack(header)), type=Question)
        try:
            browser.answer(question, send)
        except Problem as problem:
            send(Failed(problem.body()))
