"""The driver ``Consoles`` of a real host."""

from __future__ import annotations

import asyncio
import socket
from typing import Any, Final
from xml.etree import ElementTree as ET

import libvirt

from girginosvm.core.errors import HostError
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.managed_domains import require_running

_CHUNK_BYTES: Final = 256 * 1024


class LibvirtConsoles:
    """The interface ``Consoles``."""

    def __init__(self, connection: LibvirtConnection) -> None:
        self._connection = connection

    async def open(self, vm: str, kind: ConsoleKind) -> Channel:
        """See ``Consoles``."""
        connect = _connect_serial if kind == "serial" else _connect_screen
        connected = await self._connection.call(
            f"opening the console of {vm}", lambda connection: connect(require_running(connection, vm))
        )
        return SocketChannel(*await asyncio.open_unix_connection(sock=connected, limit=_CHUNK_BYTES))


def _connect_serial(domain: Any) -> socket.socket:
    source = ET.fromstring(domain.XMLDesc(0)).find("devices/serial[@type='unix']/source[@mode='bind']")
    if source is None:
        raise HostError("console-missing", f"the serial port of {domain.name()} has no socket; use virsh console")
    connection = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        connection.connect(source.get("path", ""))
    except OSError as error:
        connection.close()
        detail = f"cannot connect to the serial port of {domain.name()}: {error.strerror}"
        raise HostError("console-missing", detail) from error
    return connection


def _connect_screen(domain: Any) -> socket.socket:
    """libvirt passes a connection to QEMU, wherever that listens. So it works for adopted VMs too."""
    kinds = [screen.get("type") for screen in ET.fromstring(domain.XMLDesc(0)).iterfind("devices/graphics")]
    if "vnc" not in kinds:
        raise HostError("console-missing", f"{domain.name()} has no VNC screen")
    return socket.socket(fileno=domain.openGraphicsFD(kinds.index("vnc"), libvirt.VIR_DOMAIN_OPEN_GRAPHICS_SKIPAUTH))


class SocketChannel:
    """The interface ``Channel``."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    async def receive(self) -> bytes:
        """See ``Channel``."""
        return await self._reader.read(_CHUNK_BYTES)

    async def send(self, data: bytes) -> None:
        """See ``Channel``."""
        self._writer.write(data)
        await self._writer.drain()

    async def close(self) -> None:
        """See ``Channel``."""
        self._writer.close()
