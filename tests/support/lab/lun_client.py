"""The driver ``Luns`` in a host of the lab (``lun_service.py``), used from outside of it."""

from __future__ import annotations

import asyncio
import contextlib
import pickle
import socket
from collections.abc import Callable
from typing import Any

from girginosvm.core.errors import HostError

PORT = 10812


class RemoteLuns:
    """Has all methods of ``Luns``. ``new_socket`` returns one in a network namespace that reaches the host."""

    def __init__(self, address: str, new_socket: Callable[[], socket.socket] = socket.socket) -> None:
        self._address = address
        self._new_socket = new_socket

    def __getattr__(self, method: str) -> Callable[..., Any]:
        if method.startswith("_"):
            raise AttributeError(method)

        async def call(*arguments: Any, **options: Any) -> Any:
            return await self.call(method, *arguments, **options)

        return call

    async def call(self, method: str, *arguments: Any, **options: Any) -> Any:
        """Call a method of the driver. If this call is cancelled, so is that one."""
        connection = self._new_socket()
        with contextlib.closing(connection):
            connection.setblocking(False)
            await asyncio.get_running_loop().sock_connect(connection, (self._address, PORT))
            reader, writer = await asyncio.open_connection(sock=connection)
            with contextlib.closing(writer):
                writer.write(encode((method, arguments, options)))
                kind, value = await receive(reader)
        if kind == "refused":
            error = HostError(value["code"], value["detail"])
            vars(error).update(value)
            raise error
        if kind == "failed":
            raise RuntimeError(f"{method} has failed in the host:\n{value}")
        return value


def encode(message: tuple[Any, ...]) -> bytes:
    """Return a call or an answer as it is sent."""
    data = pickle.dumps(message)
    return len(data).to_bytes(4) + data


async def receive(reader: asyncio.StreamReader) -> Any:
    """Read a call or an answer. Only processes of the tests are on that network."""
    return pickle.loads(await reader.readexactly(int.from_bytes(await reader.readexactly(4))))
