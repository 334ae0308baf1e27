"""The driver ``Consoles`` of the fake host. The serial port of its guests repeats what it gets."""

from __future__ import annotations

import asyncio

from girginosvm.core.errors import HostError
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.hypervisor.fake.domains import FakeDomains


class FakeConsoles:
    """The interface ``Consoles``."""

    def __init__(self, domains: FakeDomains) -> None:
        self._domains = domains

    async def open(self, vm: str, kind: ConsoleKind) -> Channel:
        """See ``Consoles``."""
        self._domains.require_running(vm)
        if kind == "vnc":
            raise HostError("console-missing", "a simulated VM has no screen")
        return _Echo()


class _Echo:
    def __init__(self) -> None:
        self._output: asyncio.Queue[bytes] = asyncio.Queue()

    async def receive(self) -> bytes:
        return await self._output.get()

    async def send(self, data: bytes) -> None:
        self._output.put_nowait(data.replace(b"\r", b"\r\n"))

    async def close(self) -> None:
        self._output.put_nowait(b"")
