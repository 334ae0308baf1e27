"""Moves the serial console log of a VM along with it.

The source sends the log while disks and memory are copied, then the last lines when the VM is off there. So they are on
the target before the VM continues, which does not have to wait for them.

Data is sent in blocks: four bytes with the length, then the data. After an empty block the target answers with one
byte.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
from pathlib import Path
from typing import BinaryIO, Final

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.vm.on_host import serial_log

_BLOCK_BYTES: Final = 256 * 1024
_LENGTH_BYTES: Final = 4
_READ_INTERVAL_S: Final = 0.5
# The wait for the last lines is short, because the VM is paused meanwhile.
_LAST_LINES_TIMEOUT_S: Final = 2.0


class SerialLogReceiver:
    """Receives the serial console log on the target. What arrives becomes the oldest file of the VM's log there."""

    def __init__(self, socket: str, log: Path) -> None:
        self._socket = socket
        self._log = log
        self._server: asyncio.Server | None = None

    async def start(self) -> None:
        """Listen, and delete what an earlier stay of the VM has left. Raises HostError."""
        try:
            serial_log.remove(self._log)
            self._log.parent.mkdir(parents=True, exist_ok=True)
            Path(self._socket).unlink(missing_ok=True)
            self._server = await asyncio.start_unix_server(self._receive, self._socket)
        except OSError as error:
            raise HostError(
                "channel-failed", phrase("cannot receive the serial console log: {reason}", reason=error)
            ) from error

    def close(self) -> None:
        """Stop listening."""
        if self._server is not None:
            self._server.close()
        Path(self._socket).unlink(missing_ok=True)

    async def _receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            with _create(serial_log.moved_path(self._log)) as file:
                while length := int.from_bytes(await reader.readexactly(_LENGTH_BYTES)):
                    file.write(await reader.readexactly(length))
                    file.flush()
            writer.write(b"\n")
            await writer.drain()


def _create(path: Path) -> BinaryIO:
    return open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600), "wb")


class SerialLogSender:
    """Sends the serial console log from the source. Sending begins when the object is created."""

    def __init__(self, socket: str, log: Path) -> None:
        self._has_left = asyncio.Event()
        self._task = asyncio.create_task(self._send(socket, log))

    async def finish(self) -> str:
        """Send the last lines of a VM that is off. Returns why the target does not have all, or an empty text."""
        self._has_left.set()
        try:
            async with asyncio.timeout(_LAST_LINES_TIMEOUT_S):
                await self._task
        except (OSError, TimeoutError, asyncio.IncompleteReadError) as error:
            return str(error) or "the target does not answer"
        return ""

    async def cancel(self) -> None:
        """Stop sending. The log stays here."""
        self._task.cancel()
        await asyncio.gather(self._task, return_exceptions=True)

    async def _send(self, socket: str, log: Path) -> None:
        reader, writer = await asyncio.open_unix_connection(socket)
        with contextlib.closing(writer), contextlib.closing(serial_log.read_all(log)) as lines:
            while True:
                is_last = self._has_left.is_set()  # checked before reading, so that no line can follow
                while block := await asyncio.to_thread(lines.read, _BLOCK_BYTES):
                    writer.write(len(block).to_bytes(_LENGTH_BYTES) + block)
                    await writer.drain()
                if is_last:
                    break
                with contextlib.suppress(TimeoutError):
                    await asyncio.wait_for(self._has_left.wait(), _READ_INTERVAL_S)
            writer.write(bytes(_LENGTH_BYTES))
            await reader.readexactly(1)
