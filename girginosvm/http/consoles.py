"""Serves consoles as WebSockets: to users who have a ticket, and to other nodes."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Final, get_args

import msgspec
from aiohttp import web

from girginosvm.core.errors import Forbidden, Problem, Unauthenticated
from girginosvm.core.host.consoles import ConsoleKind
from girginosvm.core.texts.phrases import phrase
from girginosvm.http import websocket
from girginosvm.http.backend import Backend, Caller
from girginosvm.http.credentials import AccessRecheck
from girginosvm.http.events import EventHub
from girginosvm.http.limits import ConcurrencyLimit
from girginosvm.http.listener import mark_authenticated
from girginosvm.http.peer_client import peer_certificate
from girginosvm.http.problems import problem_document

PEER_PATH: Final = f"/v1/peer/consoles/{{vm}}/{{kind:{'|'.join(get_args(ConsoleKind))}}}"
_RECHECK_INTERVAL_S: Final = 1.0


class ConsoleServer:
    """A console ends when its user or node may no longer have it."""

    def __init__(self, hub: EventHub) -> None:
        self._hub = hub
        self._limit = ConcurrencyLimit(phrase("consoles"), "too-many-listeners", maximum=200, max_per_actor=20)
        self._sockets: set[web.WebSocketResponse] = set()

    async def serve_user(self, request: web.Request, ticket: Any, _: Caller, backend: Backend) -> web.StreamResponse:
        """Browsers let pages of any site open a WebSocket, and name the site in ``Origin``."""
        if request.headers.get("Origin") not in (None, f"{request.scheme}://{request.host}"):
            raise Forbidden("cross-origin", phrase("a page of another site may not open a console"))
        caller, vm, kind = await backend.redeem_ticket(ticket.ticket)
        assert caller.actor is not None
        mark_authenticated(request, caller.actor.id)
        with self._limit.acquire(caller.actor):
            return await self._serve(request, backend, caller, vm, kind)

    async def serve_node(self, backend: Backend, request: web.Request) -> web.StreamResponse:
        """The other node has checked the user's permission."""
        mark_authenticated(request, await backend.authenticate_peer(peer_certificate(request)))
        kind = msgspec.convert(request.match_info["kind"], ConsoleKind)
        return await self._serve(request, backend, Caller(forwarded=True), request.match_info["vm"], kind)

    async def disconnect_all(self, _: web.Application) -> None:
        """For the end of the process."""
        await asyncio.gather(*(socket.close() for socket in self._sockets))

    async def _serve(
        self, request: web.Request, backend: Backend, caller: Caller, vm: str, kind: ConsoleKind
    ) -> web.StreamResponse:
        socket = web.WebSocketResponse(
            timeout=1, heartbeat=websocket.HEARTBEAT_S, max_msg_size=websocket.MAX_MESSAGE_BYTES, compress=False
        )
        await socket.prepare(request)
        self._sockets.add(socket)
        recheck = self._hub.create_recheck(request, "vm.console", caller, backend, vm)
        try:
            console = await backend.open_console(vm, kind, forwarded=caller.forwarded)
            user = websocket.WebSocketChannel(socket)
            work = (websocket.copy(console, user), websocket.copy(user, console), _wait_until_revoked(recheck))
            tasks = [asyncio.create_task(each) for each in work]
            try:
                await next(asyncio.as_completed(tasks))
            finally:
                for task in tasks:
                    task.cancel()
                await asyncio.gather(*tasks, return_exceptions=True)
                await console.close()
        except Problem as problem:
            with contextlib.suppress(OSError):  # the user has left
                await socket.send_str(msgspec.json.encode(problem_document(problem, instance="")).decode())
        finally:
            self._sockets.discard(socket)
        await socket.close()
        return socket


async def _wait_until_revoked(recheck: AccessRecheck) -> None:
    while True:
        await asyncio.sleep(_RECHECK_INTERVAL_S)
        if not await recheck.still_valid():
            raise Unauthenticated(
                "token-invalid", phrase("the console was closed: your session or permission has ended")
            )
