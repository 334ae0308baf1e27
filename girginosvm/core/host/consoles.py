"""What the layers share about interactive consoles of VMs."""

from __future__ import annotations

from typing import Literal, Protocol

ConsoleKind = Literal["serial", "vnc"]


class Channel(Protocol):
    """Bytes in both directions."""

    async def receive(self) -> bytes:
        """Return the next bytes, or none at the end. Raises the problem that another node reports."""
        ...

    async def send(self, data: bytes) -> None:
        """Wait until the bytes are on their way. Raises OSError after the end."""
        ...

    async def close(self) -> None:
        """End it. Can be called again."""
        ...
