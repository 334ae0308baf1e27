"""A console over a WebSocket: binary messages are its bytes, and a text message is the problem that ends it."""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from typing import Any, Final

import aiohttp
import msgspec
from aiohttp import web

from girginosvm.core.host.consoles import Channel
from girginosvm.http.problems import problem_from_document

# A ping keeps proxies from closing an idle console, and finds a peer that is gone.
HEARTBEAT_S: Final = 15.0
MAX_MESSAGE_BYTES: Final = 1 << 20
_CONNECT_TIMEOUT_S: Final = 5.0


class WebSocketChannel:
    """The interface ``Channel``, on either side."""

    def __init__(
        self,
        socket: web.WebSocketResponse | aiohttp.ClientWebSocketResponse,
        session: aiohttp.ClientSession | None = None,
    ) -> None:
        self.socket = socket
        self._session = session

    async def receive(self) -> bytes:
        """See ``Channel``. Only a server can send a problem."""
        async for message in self.socket:
            if message.type is aiohttp.WSMsgType.BINARY and message.data:
                return bytes(message.data)
            if message.type is aiohttp.WSMsgType.TEXT and self._session is not None:
                raise problem_from_document(msgspec.json.decode(message.data, type=dict[str, Any]))
        return b""

    async def send(self, data: bytes) -> None:
        """See ``Channel``."""
        await self.socket.send_bytes(data)

    async def close(self) -> None:
        """See ``Channel``."""
        try:
            await self.socket.close()
        finally:
            if self._session is not None:
                await self._session.close()


async def connect(url: str, *, tls: ssl.SSLContext | None = None, unix_socket: str = "") -> WebSocketChannel:
    """Open a WebSocket, with ``tls`` or over a Unix socket. Raises OSError."""
    session = aiohttp.ClientSession(connector=aiohttp.UnixConnector(unix_socket) if unix_socket else None)
    try:
        async with asyncio.timeout(_CONNECT_TIMEOUT_S):
            socket = await session.ws_connect(
                url, ssl=tls or True, heartbeat=HEARTBEAT_S, max_msg_size=MAX_MESSAGE_BYTES
            )
    except BaseException as error:
        await session.close()
        if isinstance(error, aiohttp.ClientError):
            raise ConnectionError(str(error)) from error
        raise
    return WebSocketChannel(socket, session)


async def copy(source: Channel, target: Channel) -> None:
    """Send what ``source`` has until one of them ends."""
    with contextlib.suppress(OSError):
        while data := await source.receive():
            await target.send(data)
