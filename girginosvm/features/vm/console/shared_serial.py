"""Lets several users share a serial port, for which QEMU accepts one connection."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from girginosvm.core.host.consoles import Channel

# A user who falls further behind is disconnected.
_MAX_WAITING_CHUNKS: Final = 4096
_MAX_WAITING_BYTES: Final = 4 * 1024 * 1024


class SharedSerial:
    """It closes ``port`` when the last user has left."""

    def __init__(self, port: Channel) -> None:
        self._port = port
        self._users: set[_User] = set()
        self._reader = asyncio.create_task(self._distribute())

    @property
    def is_open(self) -> bool:
        """Whether a user can join."""
        return not (self._reader.done() or self._reader.cancelling())

    def join(self, history: bytes) -> Channel:
        """Return the channel of another user, who gets ``history`` first."""
        user = _User(self, self._port)
        if history:
            user.add_output(history)
        self._users.add(user)
        return user

    async def remove(self, user: _User) -> None:
        """End the output of a user."""
        self._users.discard(user)
        user.output.put_nowait(b"")
        if not self._users:
            self._reader.cancel()
            await self._port.close()

    async def _distribute(self) -> None:
        with contextlib.suppress(OSError):  # QEMU has ended
            while data := await self._port.receive():
                for user in list(self._users):
                    user.add_output(data)
                    if user.output.qsize() > _MAX_WAITING_CHUNKS or user.waiting_bytes > _MAX_WAITING_BYTES:
                        await self.remove(user)
        for user in self._users:
            user.output.put_nowait(b"")


class _User:
    def __init__(self, serial: SharedSerial, port: Channel) -> None:
        self._serial = serial
        self._port = port
        self.output: asyncio.Queue[bytes] = asyncio.Queue()
        self.waiting_bytes = 0

    def add_output(self, data: bytes) -> None:
        self.waiting_bytes += len(data)
        self.output.put_nowait(data)

    async def receive(self) -> bytes:
        data = await self.output.get()
        self.waiting_bytes -= len(data)
        return data

    async def send(self, data: bytes) -> None:
        await self._port.send(data)

    async def close(self) -> None:
        await self._serial.remove(self)
