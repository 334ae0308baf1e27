"""Interface for requests to other members that do not go through the log."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final, NoReturn, Protocol

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Unavailable
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.texts.phrases import phrase

# Changes go through the log, so a node passes only reads on. The exception is a command for a guest: the log has its
# event, but must not have its arguments.
POSTED_PERMISSION: Final = "guest.report"


class ForwardedRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A user's request that one node passes on to another.

    The first node has authenticated the user; the other one authorizes the request. ``path`` includes the query string.
    With a ``body`` it is a POST request, which only the actions with ``POSTED_PERMISSION`` accept from a node.
    ``answer_s`` is how long the other node may take to begin its answer.
    """

    actor: Actor
    path: str
    body: bytes = b""
    answer_s: float = 30.0


class Peers(Protocol):
    """Sends requests to other members, given by id.

    Raises Unavailable ``node-unreachable``, HostError ``node-strange``, or the problem that the other node returns.
    """

    async def fetch_image(
        self, node: str, image: str, into: Path, offset: int, on_progress: Callable[[int], None]
    ) -> None:
        """Append the bytes of an image from ``offset`` on to ``into``.

        ``on_progress`` is called with the number of bytes so far. What was received stays in the file if the transfer
        fails.
        """
        ...

    def forward(self, node: str, request: ForwardedRequest) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """Return the response of ``node`` in chunks, as they arrive, while the context is open."""
        ...

    async def open_console(self, node: str, vm: str, kind: ConsoleKind) -> Channel:
        """Connect to the console of a VM on ``node``, for a user whose permission was checked."""
        ...


class NoPeers:
    """A node without other members."""

    async def fetch_image(
        self, node: str, image: str, into: Path, offset: int, on_progress: Callable[[int], None]
    ) -> None:
        """See ``Peers``."""
        self._refuse(node)

    def forward(self, node: str, request: ForwardedRequest) -> AbstractAsyncContextManager[AsyncIterator[bytes]]:
        """See ``Peers``."""
        self._refuse(node)

    async def open_console(self, node: str, vm: str, kind: ConsoleKind) -> Channel:
        """See ``Peers``."""
        self._refuse(node)

    def _refuse(self, node: str) -> NoReturn:
        raise Unavailable(
            "node-unreachable",
            phrase("node {node} is unreachable: this node is not connected to other nodes", node=node),
            retry_after_s=2,
        )
