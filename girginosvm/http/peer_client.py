"""HTTP client and authentication between members of a cluster, with mutual TLS.

A node forwards requests of users to the node that can answer them, such as the serial console of a VM, and fetches
images. The client speaks HTTP/1.0: one request per connection, and the response ends with the connection.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from pathlib import Path
from typing import Any, Final, Literal

import msgspec
from aiohttp import web

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, HostError, Unavailable
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.ids import member_from_certificate
from girginosvm.core.peers import ForwardedRequest
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import websocket
from girginosvm.http.problems import problem_from_document

ProbeResult = Literal["member", "other", "silent", "unreachable"]
# The user on whose behalf a node sends a request. Accepted from members only.
ACTOR_HEADER: Final = "X-Girginosvm-Actor"
_CONNECT_TIMEOUT_S: Final = 5.0
_PROBE_TIMEOUT_S: Final = 3.0
_IDLE_TIMEOUT_S: Final = 30.0
_MAX_HEADER_BYTES: Final = 32 * 1024
_MAX_PROBLEM_BYTES: Final = 64 * 1024
_CHUNK_BYTES: Final = 256 * 1024


def peer_certificate(request: web.Request) -> dict[str, Any] | None:
    """Return the certificate that the client has shown, verified against the cluster's CA, or None."""
    certificate: dict[str, Any] | None = request.transport.get_extra_info("peercert") if request.transport else None
    return certificate or None


def decode_actor(header: str) -> Actor:
    """Return the user on whose behalf a member sends a request. Raises Forbidden ``peer-unreadable``."""
    try:
        return msgspec.json.decode(base64.b64decode(header, validate=True), type=Actor)
    except (ValueError, msgspec.MsgspecError) as error:
        raise Forbidden(
            "peer-unreadable", phrase("invalid user in the request of another node: {reason}", reason=error)
        ) from error


class PeerClient:
    """Implements ``core.peers.Peers``.

    ``address_of`` returns the address (IP:port) of a member, ``create_context`` a TLS context with this node's
    certificate.
    """

    def __init__(
        self, address_of: Callable[[str], Awaitable[str]], create_context: Callable[[], ssl.SSLContext], *, cluster: str
    ):
        self._address_of = address_of
        self._create_context = create_context
        self._cluster = cluster

    async def fetch_image(
        self, node: str, image: str, into: Path, offset: int, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Peers``. Raises Unavailable if the other node sends nothing for 30 s."""
        headers = {"Range": f"bytes={offset}-"} if offset else {}
        async with self._open_request(node, f"/v1/peer/images/{image}", headers, idle_s=_IDLE_TIMEOUT_S) as chunks:
            with await asyncio.to_thread(open, into, "ab") as file:
                async for chunk in chunks:
                    await asyncio.to_thread(file.write, chunk)
                    offset += len(chunk)
                    on_progress(offset)

    def forward(self, node: str, request: ForwardedRequest) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """See ``Peers``."""
        actor = base64.b64encode(msgspec.json.encode(request.actor)).decode()
        headers = {ACTOR_HEADER: actor}
        if request.body:
            headers |= {"Content-Type": "application/json", "Content-Length": str(len(request.body))}
        return self._open_request(
            node, request.path, headers, idle_s=None, body=request.body, answer_s=request.answer_s
        )

    async def open_console(self, node: str, vm: str, kind: ConsoleKind) -> Channel:
        """See ``Peers``."""
        address = await self._address_of(node)
        try:
            channel = await websocket.connect(
                f"wss://{address}/v1/peer/consoles/{vm}/{kind}", tls=self._create_context()
            )
        except OSError as error:
            raise _unreachable(address, error) from error
        if member_from_certificate(channel.socket.get_extra_info("peercert"), self._cluster) != node:
            await channel.close()
            raise HostError("node-strange", phrase("{address} does not belong to {node}", address=address, node=node))
        return channel

    async def probe(self, node: str, address: str = "") -> ProbeResult:
        """Find out who listens at the address of a member, or at ``address`` (IP:port).

        * ``member``: the member, by its certificate
        * ``other``: a server with another certificate
        * ``silent``: a server that accepts the connection, but does not answer
        * ``unreachable``: no connection is possible
        """
        try:
            host, _, port = (address or await self._address_of(node)).rpartition(":")
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                _, writer = await asyncio.open_connection(host.strip("[]"), int(port))
        except OSError, TimeoutError, Unavailable:
            return "unreachable"
        try:
            async with asyncio.timeout(_PROBE_TIMEOUT_S):
                await writer.start_tls(self._create_context())
        except ssl.SSLError:
            return "other"
        except OSError, TimeoutError:
            return "silent"
        else:
            member = member_from_certificate(writer.get_extra_info("peercert"), self._cluster)
            return "member" if member == node else "other"
        finally:
            writer.close()

    @asynccontextmanager
    async def _open_request(
        self,
        node: str,
        path: str,
        headers: dict[str, str],
        *,
        idle_s: float | None,
        body: bytes = b"",
        answer_s: float = _IDLE_TIMEOUT_S,
    ) -> AsyncIterator[AsyncIterator[bytes]]:
        address = await self._address_of(node)
        host, _, port = address.rpartition(":")
        try:
            async with asyncio.timeout(_CONNECT_TIMEOUT_S):
                reader, writer = await asyncio.open_connection(
                    host.strip("[]"), int(port), ssl=self._create_context(), limit=_MAX_HEADER_BYTES
                )
        except (OSError, TimeoutError) as error:
            raise _unreachable(address, error) from error
        try:
            member = member_from_certificate(writer.get_extra_info("peercert"), self._cluster)
            if member != node:
                raise HostError(
                    "node-strange",
                    phrase(
                        "{address} belongs to {member}, not to {node}",
                        address=address,
                        member=member or phrase("no member of this cluster"),
                        node=node,
                    ),
                )
            header_lines = "".join(f"{name}: {value}\r\n" for name, value in {"Host": address, **headers}.items())
            writer.write(f"{'POST' if body else 'GET'} {path} HTTP/1.0\r\n{header_lines}\r\n".encode() + body)
            length = await _read_response_head(address, reader, bool(headers.get("Range")), answer_s)
            yield _read_chunks(address, reader, length, idle_s)
        finally:
            writer.close()
            with contextlib.suppress(OSError, TimeoutError):  # the response is complete, or its error was raised
                async with asyncio.timeout(1):
                    await writer.wait_closed()


def _unreachable(address: str, error: BaseException) -> Unavailable:
    return Unavailable(
        "node-unreachable",
        phrase("cannot connect to {address}: {reason}", address=address, reason=error or type(error).__name__),
        retry_after_s=2,
    )


async def _read_response_head(address: str, reader: asyncio.StreamReader, partial: bool, answer_s: float) -> int | None:
    """Return the length of the body, or None if it ends with the connection.

    Raises the problem that the node returns.
    """
    try:
        async with asyncio.timeout(answer_s):
            header = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    except (OSError, TimeoutError, asyncio.IncompleteReadError, asyncio.LimitOverrunError) as error:
        raise _unreachable(address, error) from error
    status_line, *header_lines = header.split("\r\n")
    version, _, status_text = status_line.partition(" ")
    status = status_text.partition(" ")[0] if version.startswith("HTTP/1.") else ""
    headers = {name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in header_lines)}
    if status == ("206" if partial else "200"):
        length = headers.get("content-length", "")
        return int(length) if length.isdecimal() else None
    body = await _read_problem(address, reader)
    try:
        problem = problem_from_document(msgspec.json.decode(body, type=dict[str, Any]))
    except msgspec.MsgspecError as error:
        raise HostError(
            "node-strange",
            phrase(
                "unexpected answer from {address}: {status}",
                address=address,
                status=phrase("HTTP status {status}", status=status) if status else phrase("not HTTP"),
            ),
        ) from error
    raise problem


async def _read_problem(address: str, reader: asyncio.StreamReader) -> bytes:
    """Read the body of a problem, within the limit."""
    body = b""
    try:
        async with asyncio.timeout(_IDLE_TIMEOUT_S):
            while len(body) < _MAX_PROBLEM_BYTES and (chunk := await reader.read(_MAX_PROBLEM_BYTES - len(body))):
                body += chunk
    except (OSError, TimeoutError) as error:
        raise _unreachable(address, error) from error
    return body


async def _read_chunks(
    address: str, reader: asyncio.StreamReader, length: int | None, idle_s: float | None
) -> AsyncIterator[bytes]:
    received = 0
    while True:
        try:
            async with asyncio.timeout(idle_s):
                chunk = await reader.read(_CHUNK_BYTES)
        except (OSError, TimeoutError) as error:
            raise _unreachable(address, error) from error
        if not chunk:
            break
        received += len(chunk)
        yield chunk
    if length is not None and received < length:
        raise Unavailable(
            "node-unreachable",
            phrase(
                "connection to {address} lost after {received} of {length} bytes",
                address=address,
                received=f"{received:,}",
                length=f"{length:,}",
            ),
            retry_after_s=2,
        )
