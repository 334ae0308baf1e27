"""Starts and ends the process that carries the data of a migration (``hypervisor/migration/channel.py``)."""

from __future__ import annotations

import asyncio
import contextlib
import os
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import own_command
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.hypervisor.migration.channel import ChannelSettings

_START_TIMEOUT_S: Final = 30


class ChannelProcess:
    """The process at one end of the connection between the source and the target of a migration."""

    def __init__(self, process: asyncio.subprocess.Process, port: int) -> None:
        self._process = process
        self.port = port

    @classmethod
    async def start(
        cls,
        context: NodeContext,
        *,
        peer: str,
        sockets: dict[str, str],
        host: str,
        port: int = 0,
        snapshot_disks: tuple[str, ...] = (),
    ) -> ChannelProcess:
        """Start the process and wait until it listens.

        Raises HostError. With ``port`` it is the source's end, and connects to the target on that port.
        """
        settings = ChannelSettings(
            parent=os.getpid(),
            ca=str(context.settings.path("pki", "ca.crt")),
            certificate=str(context.settings.path("pki", "server.pem")),
            cluster=context.cluster,
            peer=peer,
            sockets=sockets,
            host=host,
            port=port,
            snapshot_disks=snapshot_disks,
        )
        try:
            return await cls._start(settings)
        except OSError as error:  # also a timeout
            raise _failure(str(error) or phrase("its process does not answer")) from error

    @classmethod
    async def _start(cls, settings: ChannelSettings) -> ChannelProcess:
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            *own_command("__migration-channel"), stdin=pipe, stdout=pipe, stderr=pipe
        )
        try:
            async with asyncio.timeout(_START_TIMEOUT_S):
                assert process.stdin is not None
                assert process.stdout is not None
                assert process.stderr is not None
                process.stdin.write(msgspec.json.encode(settings))
                process.stdin.close()
                line = await process.stdout.readline()
                if not line:
                    detail = (await process.stderr.read()).decode(errors="replace").strip().rpartition("\n")[2]
                    raise _failure(detail)
        except BaseException:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            raise
        return cls(process, int(line))

    async def stop(self) -> None:
        """Kill the process, which closes all its connections."""
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await self._process.wait()


def _failure(detail: Message | str) -> HostError:
    return HostError("channel-failed", phrase("cannot open the connection for a migration: {detail}", detail=detail))
