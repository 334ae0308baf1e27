"""The process ``girginosvm __luns``, which sends the SCSI commands for which the agent has no right, and its client.

systemd starts it at the first connection to its socket. It serves many orders at once, and stays while they come, so
that a fence does not wait for its start. Each connection has one order and one answer, as JSON. The descriptor of a
file lock can come with the order; the lock then lasts until the command has ended, even if the agent ends first.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun import scsi
from girginosvm.hypervisor.lun.programs import Output
from girginosvm.hypervisor.lun.scsi import Order

SOCKET_NAME: Final = "luns.sock"
_LISTENER: Final = 3  # sd_listen_fds(3)
_IDLE_S: Final = 120.0
_ORDER_WAIT_S: Final = 30.0
_MAX_ORDER_BYTES: Final = 1024


class _Answer(msgspec.Struct, frozen=True):
    """The output of the program, or why none has run."""

    output: Output | None = None
    error_code: str = ""
    error_detail: str = ""


def main() -> int:
    """Serve the socket that systemd has passed."""
    asyncio.run(serve(socket.socket(fileno=_LISTENER)))
    return 0


async def serve(listener: socket.socket, idle_s: float = _IDLE_S) -> None:
    """Answer orders until none has come for a while, and none is in progress."""
    listener.setblocking(False)
    listener.set_inheritable(False)
    tasks: set[asyncio.Task[None]] = set()
    while (has_caller := await _is_readable(listener, idle_s)) or tasks:
        if has_caller:
            with contextlib.suppress(BlockingIOError, ConnectionError):
                task = asyncio.create_task(_answer(listener.accept()[0]))
                tasks.add(task)
                task.add_done_callback(tasks.discard)


async def _is_readable(connection: socket.socket, wait_s: float) -> bool:
    loop, event = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(connection, event.set)
    try:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(event.wait(), wait_s)
    finally:
        loop.remove_reader(connection)
    return event.is_set()


async def _answer(connection: socket.socket) -> None:
    with connection, contextlib.suppress(OSError):  # the agent may have ended
        connection.setblocking(False)
        await _is_readable(connection, _ORDER_WAIT_S)
        data, locks, _, _ = socket.recv_fds(connection, _MAX_ORDER_BYTES, 1)
        try:
            for lock in locks:
                os.set_inheritable(lock, False)
            answer = _Answer(await scsi.carry_out(msgspec.json.decode(data, type=Order), next(iter(locks), None)))
        except HostError as error:
            answer = _Answer(error_code=error.code, error_detail=error.detail)
        except ValueError as error:
            answer = _Answer(error_code="program-failed", error_detail=str(error))
        finally:
            for lock in locks:
                os.close(lock)
        await asyncio.get_running_loop().sock_sendall(connection, msgspec.json.encode(answer))


async def send(runtime_dir: Path, order: Order, lock: int | None = None) -> Output:
    """Have an order carried out: by the service if its socket exists, otherwise with the rights of this process."""
    path, loop = runtime_dir / SOCKET_NAME, asyncio.get_running_loop()
    if not path.is_socket():
        return await scsi.carry_out(order, lock)
    data = b""
    try:
        with socket.socket(socket.AF_UNIX) as connection:
            connection.setblocking(False)
            connection.connect(str(path))
            socket.send_fds(connection, [msgspec.json.encode(order)], [] if lock is None else [lock])
            while chunk := await loop.sock_recv(connection, 1 << 16):
                data += chunk
        answer = msgspec.json.decode(data, type=_Answer)
    except (OSError, ValueError) as error:
        detail = phrase("the service for LUNs does not answer; run on the host: systemctl status 'girginosvm-luns*'")
        raise HostError("pool-unavailable", detail) from error
    if answer.output is None:
        raise HostError(answer.error_code, answer.error_detail)
    return answer.output
