"""Answers the CA's challenges of an order by ACME (RFC 8555, 8.3): HTTP without TLS, on a port of its own."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aiohttp import web

from girginosvm.http.listener import HttpListener

_MAX_CONNECTIONS: Final = 128


class ChallengeResponder:
    """Listens only while there are challenges. Any other path does not exist."""

    def __init__(self) -> None:
        self._answers: Mapping[str, str] = {}
        self._listener: HttpListener | None = None

    async def open(self, host: str, port: int) -> None:
        """Listen. Raises OSError if the port is in use."""
        app = web.Application()
        app.router.add_get("/.well-known/acme-challenge/{token}", self._answer)
        listener = HttpListener(app, max_connections=_MAX_CONNECTIONS)
        try:
            await listener.listen_unencrypted(host, port)
        except OSError:
            await listener.close()
            raise
        self._listener = listener

    async def close(self) -> None:
        """Stop listening."""
        listener, self._listener = self._listener, None
        if listener is not None:
            await listener.close()

    @property
    def is_open(self) -> bool:
        """Whether it listens."""
        return self._listener is not None

    def set_answers(self, answers: Mapping[str, str]) -> None:
        """Replace the answers, by the last part of the URL."""
        self._answers = answers

    async def _answer(self, request: web.Request) -> web.Response:
        answer = self._answers.get(request.match_info["token"])
        if answer is None:
            raise web.HTTPNotFound
        return web.Response(text=answer, content_type="application/octet-stream")
