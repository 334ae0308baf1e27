"""The driver ``Disks`` of a real host."""

from __future__ import annotations

import asyncio
import os
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.disk_types import DiskScan, ScanOrder
from girginosvm.core.system.child_process import own_command
from girginosvm.hypervisor import process

SOCKET_NAME: Final = "disks.sock"
TIMEOUT_S: Final = 20.0
_MAX_ANSWER_BYTES: Final = 32 << 20


class HostDisks:
    """Each scan is a process: a service of systemd if its socket exists, otherwise a child with the agent's rights."""

    def __init__(self, runtime: Path) -> None:
        self._runtime = runtime

    async def scan(self, order: ScanOrder) -> DiskScan:
        """See ``Disks``."""
        question = msgspec.json.encode(order)
        try:
            is_service = (self._runtime / SOCKET_NAME).is_socket()
            answer = await (self._ask_service(question) if is_service else self._ask_child(question))
            return msgspec.json.decode(answer, type=DiskScan)
        except TimeoutError as error:
            raise HostError("program-timeout", f"the scan did not finish within {TIMEOUT_S:g} s") from error
        except OSError as error:
            raise HostError("program-failed", f"girginosvm-disks.socket: {error.strerror}") from error
        except ValueError as error:
            raise HostError("program-failed", "the scan has ended without a result") from error

    async def _ask_service(self, question: bytes) -> bytes:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_unix_connection(self._runtime / SOCKET_NAME, limit=_MAX_ANSWER_BYTES)
            try:
                writer.write(question)
                writer.write_eof()
                return await reader.readline()  # a thread that hangs would keep the connection open
            finally:
                writer.transport.abort()

    async def _ask_child(self, question: bytes) -> str:
        result = await process.run(
            *own_command("__scan-disks", str(self._runtime)),
            stdin=question,
            timeout_s=TIMEOUT_S,
            max_bytes=_MAX_ANSWER_BYTES,
            ends_with_us=True,
            environment={name: value for name, value in os.environ.items() if name.startswith("PYTHON")},
        )
        if result.code:
            raise HostError("program-failed", f"the scan failed with exit code {result.code}: {result.err[-200:]}")
        return result.out
