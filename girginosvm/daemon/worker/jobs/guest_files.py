"""Keeps the disks of a backup open in libguestfs, and answers the agent's questions about their files."""

from __future__ import annotations

import contextlib
import os
import signal
import socket
import tempfile
from collections.abc import Iterator
from concurrent import futures
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.backup.guest_files.browser import Browser, reason_of
from girginosvm.backup.guest_files.libguestfs import Guestfs, GuestfsError
from girginosvm.backup.restic import errors, program
from girginosvm.backup.stores import open_destination
from girginosvm.core.backup.guest_files import LENGTH, Failed, Question, ServeGuestFiles, frame
from girginosvm.core.backup.jobs import ReportProgress
from girginosvm.core.errors import HostError, Problem
from girginosvm.core.system.child_process import descendants
from girginosvm.core.texts.phrases import phrase

_RETRY_S: Final = 30  # a person waits
_STOP_S: Final = 2


def serve(job: ServeGuestFiles, progress: ReportProgress) -> Iterator[None]:
    """See ``ServeGuestFiles``. A call of libguestfs cannot be interrupted, so the main thread makes none."""
    guestfs = Guestfs()
    os.umask(0o077)
    with (
        open_destination(job.repository.destination, retry_s=_RETRY_S) as destination,
        tempfile.TemporaryDirectory(prefix="girginosvm-files-", dir="/var/tmp", ignore_cleanup_errors=True) as scratch,
    ):
        (mount_point := Path(scratch, "repository")).mkdir()
        store = destination.repository(job.repository.path)
        with program.mount(store, job.repository.password, mount_point) as snapshots:
            disks = [snapshots / job.snapshot / name for name in job.disks]
            if missing := next((disk for disk in disks if not disk.is_file()), None):
                raise errors.entry_missing(missing.name)
            try:
                yield from _serve_disks(job, guestfs, disks, Path(scratch))
            except GuestfsError as error:
                detail = phrase("libguestfs has failed: {reason}", reason=reason_of(error))
                raise HostError("program-failed", detail, hint=phrase("run libguestfs-test-tool on the node")) from None


def _serve_disks(job: ServeGuestFiles, guestfs: Guestfs, disks: list[Path], scratch: Path) -> Iterator[None]:
    def launch() -> Browser:
        guestfs.launch(disks, scratch, uses_kvm=job.uses_kvm)
        return Browser(guestfs)

    address, other_programs = Path(job.socket), set(descendants())
    thread = futures.ThreadPoolExecutor(1)
    with socket.socket(socket.AF_UNIX) as listener:
        address.unlink(missing_ok=True)
        listener.bind(str(address))
        listener.listen()
        try:
            browser = thread.submit(launch).result()
            yield
            while True:
                thread.submit(_answer, browser, listener.accept()[0]).result()
        finally:
            address.unlink(missing_ok=True)
            for process in set(descendants()) - other_programs:  # the end of the appliance ends a running call
                with contextlib.suppress(ProcessLookupError):
                    os.kill(process, signal.SIGKILL)
            futures.wait([thread.submit(guestfs.close)], _STOP_S)


def _answer(browser: Browser, connection: socket.socket) -> None:
    with connection, connection.makefile("rb") as stream, contextlib.suppress(ConnectionError):
        if len(header := stream.read(LENGTH.size)) < LENGTH.size:
            return
        question = msgspec.msgpack.decode(stream.read(*LENGTH.unpack(header)), type=Question)
        try:
            browser.answer(question, lambda message: connection.sendall(frame(message)))
        except Problem as problem:
            connection.sendall(frame(Failed(problem.body())))
