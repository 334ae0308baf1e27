"""As much of a VNC client (RFC 6143) as tests need: one frame, and keys."""

from __future__ import annotations

import struct

from girginosvm.core.host.consoles import Channel

RETURN, CONTROL, ALT, DELETE = 0xFF0D, 0xFFE3, 0xFFE9, 0xFFFF
_VERSION = b"RFB 003.008\n"
_NO_SECURITY = 1
_FRAME, _RAW = 0, 0
_REQUEST_FRAME, _KEY = 3, 4


class VncClient:
    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self._received = bytearray()
        self._width = self._height = self._pixel_bytes = 0

    async def handshake(self) -> None:
        assert await self._read(len(_VERSION)) == _VERSION
        await self._channel.send(_VERSION)
        assert _NO_SECURITY in await self._read(*await self._unpack("B"))
        await self._channel.send(bytes([_NO_SECURITY]))
        assert await self._unpack(">I") == (0,)
        await self._channel.send(b"\1")  # other clients stay connected
        self._width, self._height, pixel_bits, name_bytes = await self._unpack(">HHB15xI")
        self._pixel_bytes = pixel_bits // 8
        await self._read(name_bytes)

    async def read_frame(self) -> bytes:
        """Ask for the whole screen, and return its pixels."""
        await self._channel.send(struct.pack(">BB4H", _REQUEST_FRAME, False, 0, 0, self._width, self._height))
        kind, rectangles = await self._unpack(">BxH")
        assert kind == _FRAME
        pixels = b""
        for _ in range(rectangles):
            width, height, encoding = await self._unpack(">4xHHi")
            assert encoding == _RAW
            pixels += await self._read(width * height * self._pixel_bytes)
        return pixels

    async def press(self, *keys: int) -> None:
        """Press keys together, and release them."""
        events = [(True, key) for key in keys] + [(False, key) for key in reversed(keys)]
        await self._channel.send(b"".join(struct.pack(">BB2xI", _KEY, *event) for event in events))

    async def close(self) -> None:
        await self._channel.close()

    async def _unpack(self, layout: str) -> tuple[int, ...]:
        return struct.unpack(layout, await self._read(struct.calcsize(layout)))

    async def _read(self, size: int) -> bytes:
        while len(self._received) < size:
            chunk = await self._channel.receive()
            assert chunk, "the console has ended"
            self._received += chunk
        data = bytes(self._received[:size])
        del self._received[:size]
        return data
