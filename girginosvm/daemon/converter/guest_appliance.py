"""Runs libguestfs for an import in a child process that has neither root nor network."""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.backup.guest_files import linux_root
from girginosvm.backup.guest_files.browser import reason_of
from girginosvm.backup.guest_files.libguestfs import Guestfs, GuestfsError
from girginosvm.core.converter import guest_changes
from girginosvm.core.converter.guest_jobs import GuestNetwork, GuestOrder
from girginosvm.core.converter.guest_network import OWN_FILES, WANTED
from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import adopt_orphans, descendants
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.sandbox import drop_rights

_MAX_ANSWER_BYTES: Final = 1 << 20
_CHECK_INTERVAL_S: Final = 0.5


class _Answer(msgspec.Struct, frozen=True):
    """The child's first answer says that the appliance runs, and its second one has the result."""

    network: GuestNetwork | None = None
    failure: str = ""


class Appliance:
    """The parent's side of the child. Its methods raise HostError ``program-failed`` if the appliance has ended."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        connection.setblocking(False)

    async def wait_until_ready(self, check: Callable[[], None]) -> None:
        """Return when the appliance no longer reads its disks by itself. ``check`` may raise to end the wait."""
        await self._receive(check)

    async def carry_out(self, order: GuestOrder, check: Callable[[], None]) -> GuestNetwork:
        """Return the result of the order. If its state is ``written``, the overlays are complete and closed."""
        with contextlib.suppress(OSError):  # the missing answer reports it
            await asyncio.get_running_loop().sock_sendall(self._connection, msgspec.json.encode(order) + b"\n")
        return (await self._receive(check)).network or order.known

    async def _receive(self, check: Callable[[], None]) -> _Answer:
        line, loop = b"", asyncio.get_running_loop()
        while not line.endswith(b"\n"):
            receiving = asyncio.ensure_future(loop.sock_recv(self._connection, _MAX_ANSWER_BYTES))
            while not (await asyncio.wait([receiving], timeout=_CHECK_INTERVAL_S))[0]:
                check()
            if receiving.exception() or not receiving.result() or len(line) > _MAX_ANSWER_BYTES:
                raise _failure("its process has ended")
            line += receiving.result()
        if (answer := msgspec.json.decode(line, type=_Answer)).failure:
            raise _failure(answer.failure)
        return answer


def _failure(reason: str) -> HostError:
    return HostError("program-failed", phrase("libguestfs has failed: {reason}", reason=reason))


@contextlib.contextmanager
def start(overlays: Sequence[Path], home: Path, *, uses_kvm: bool) -> Iterator[Appliance]:
    """Begin to start an appliance. After the block, none of its processes is left. Raises ``program-missing``."""
    guestfs = Guestfs()
    ours, theirs = socket.socketpair()
    adopt_orphans()
    others = set(descendants())
    if not os.fork():
        try:
            _leave_worker(theirs.fileno())
            _serve(guestfs, theirs, overlays, home, uses_kvm)
        finally:
            os._exit(0)
    theirs.close()
    try:
        with ours:
            yield Appliance(ours)
    finally:
        while processes := set(descendants()) - others:
            for process in processes:
                with contextlib.suppress(ProcessLookupError, ChildProcessError):
                    os.kill(process, signal.SIGKILL)
                    os.waitpid(process, 0)


def _leave_worker(kept: int) -> None:
    """Close the worker's files, such as its connection to the agent."""
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    os.closerange(3, kept)
    os.closerange(kept + 1, os.sysconf("SC_OPEN_MAX"))
    os.chdir("/")


def _serve(guestfs: Guestfs, parent: socket.socket, overlays: Sequence[Path], home: Path, uses_kvm: bool) -> None:
    def send(answer: _Answer) -> None:
        parent.sendall(msgspec.json.encode(answer) + b"\n")

    try:
        drop_rights()
        os.environ["HOME"] = str(home)
        guestfs.launch_writable(overlays, home, uses_kvm=uses_kvm)
        send(_Answer())
        order = msgspec.json.decode(parent.makefile("rb").readline(), type=GuestOrder)
        send(_Answer(_carry_out(guestfs, order)))
    except GuestfsError as error:
        send(_Answer(failure=reason_of(error)))
    except Exception as error:
        send(_Answer(failure=type(error).__name__))


def _carry_out(guestfs: Guestfs, order: GuestOrder) -> GuestNetwork:
    """Raises GuestfsError only if the appliance has ended. A fault of the guest's disk is a result."""
    network = order.known
    try:
        linux_root.mount_root(guestfs)
        network, files = guest_changes.plan(_read_files(guestfs), order)
        if not order.writes:
            return network
        if files:
            _write_files(guestfs, files)
        return replace(network, state="written")
    except linux_root.NoRoot as error:
        return network.failed(error.args[0])
    except GuestfsError as error:
        guestfs.call("ping_daemon")
        return network.failed(phrase("the guest's file system has refused: {reason}", reason=reason_of(error)))


def _write_files(guestfs: Guestfs, files: dict[str, bytes]) -> None:
    for earlier in linux_root.find_files(guestfs, OWN_FILES):
        guestfs.call("rm_f", earlier)
    for path, content in files.items():
        linux_root.write_file(guestfs, path.encode(), content)
    for call in ("umount_all", "sync", "shutdown"):
        guestfs.call(call)


def _read_files(guestfs: Guestfs) -> dict[str, bytes]:
    """The files of cloud-init do not count for the limit of the reader, which notes that it is exceeded."""
    paths = linux_root.find_files(guestfs, guest_changes.PATTERNS)[: 2 * WANTED.max_files]
    found = ((path, linux_root.read_file(guestfs, path, WANTED.max_file_bytes)) for path in paths)
    return {path.decode(errors="replace"): content for path, content in found if content is not None}
