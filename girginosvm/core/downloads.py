"""What the handler of a request returns if the response is a file."""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable
from typing import NamedTuple


class Attachment(NamedTuple):
    """A file that is read while it is sent. ``chunks`` raises if it cannot be completed. The sender calls ``close``."""

    name: str
    size_bytes: int | None
    chunks: AsyncIterator[bytes]
    close: Callable[[], Awaitable[None]]
