"""Starts and ends the processes that carry the data of migrations (``hypervisor/migration/channel.py``)."""

from __future__ import annotations

import asyncio
import contextlib
import os
import select
from collections.abc import AsyncIterator, Collection
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import own_command
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replication_network.commands import address_of
from girginosvm.features.replication.replication_network.migration_network import migration_network_of
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.records import Migration
from girginosvm.hypervisor.migration.channel import END_LIMIT_SIGNAL, ChannelSettings
from girginosvm.state.reader import Reader

_START_TIMEOUT_S: Final = 30
_SPARE: Final = "spare channel"


class ChannelProcess:
    """The process at one end of the connection between the source and the target of a migration."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self._process = process
        self.host = ""  # the target's address that it uses

    @classmethod
    async def start(cls) -> ChannelProcess:
        """Start a process, which loads its modules and then waits for its settings. Raises OSError."""
        pipe, command = asyncio.subprocess.PIPE, own_command("__migration-channel")
        return cls(await asyncio.create_subprocess_exec(*command, stdin=pipe, stdout=pipe, stderr=pipe))

    @property
    def is_running(self) -> bool:
        """Whether the process has not ended."""
        return self._process.returncode is None

    async def listen(self, settings: ChannelSettings) -> int:
        """Wait until the process listens, and return the target's port. Raises HostError or OSError."""
        process = self._process
        assert process.stdin is not None
        assert process.stdout is not None
        assert process.stderr is not None
        async with asyncio.timeout(_START_TIMEOUT_S):
            process.stdin.write(msgspec.json.encode(settings))
            process.stdin.close()
            if answer := await process.stdout.read(select.PIPE_BUF):  # it is written at once
                port, _, self.host = answer.decode().strip().partition("\n")  # release 0.3.0 has no second line
                return int(port)
            raise _failure((await process.stderr.read()).decode(errors="replace").strip().rpartition("\n")[2])

    def end_limit(self) -> None:
        """Let the source's process send without a limit of the rate."""
        with contextlib.suppress(ProcessLookupError):
            self._process.send_signal(END_LIMIT_SIGNAL)

    async def stop(self, *, waits: bool = True) -> None:
        """Kill the process, which closes all its connections."""
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        if waits:
            await self._process.wait()


class Channels:
    """Gives each migration from or to this node its process.

    A process needs about 0.1 s to start. So one is started in advance while a migration has none.
    """

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._served: set[tuple[str, int]] = set()  # VM and generation of the migrations that have got a process
        self._spare: ChannelProcess | None = None
        self._is_spare_taken = asyncio.Event()
        self._limited: dict[str, ChannelProcess] = {}  # by VM

    def note_migrations(self, rows: Collection[Migration], queue: WorkQueue) -> None:
        """Keep a spare process as long as one of these migrations may need it."""
        current = {(row.vm, row.generation) for row in rows if row.source != row.target}
        self._served &= current
        if current - self._served:
            queue.keep_running(_SPARE, self._keep_spare)
        else:
            queue.cancel(_SPARE)

    async def _keep_spare(self) -> None:
        self._is_spare_taken.clear()
        with contextlib.suppress(OSError):  # the migration meets the same error, and reports it
            self._spare = await ChannelProcess.start()
        try:
            await self._is_spare_taken.wait()
        finally:
            if unused := self._take_spare():
                await unused.stop()

    def _take_spare(self) -> ChannelProcess | None:
        spare, self._spare = self._spare, None
        self._is_spare_taken.set()
        return spare if spare is not None and spare.is_running else None

    @contextlib.asynccontextmanager
    async def open(
        self, row: Migration, *, sockets: dict[str, str], host: str, snapshot_disks: tuple[str, ...]
    ) -> AsyncIterator[int]:
        """Run this node's end of a migration's connection during the block, and yield the target's port.

        The target listens on ``host``, and the source connects to it unless it uses the replication network.
        Raises HostError.
        """
        context, is_source = self._context, row.source == self._context.node
        may_use_replication = (
            not is_source or await context.read(partial(migration_network_of, context=context)) == "replication"
        )
        settings = ChannelSettings(
            parent=os.getpid(),
            ca=str(context.settings.path("pki", "ca.crt")),
            certificate=str(context.settings.path("pki", "server.pem")),
            cluster=context.cluster,
            peer=row.target if is_source else row.source,
            sockets=sockets,
            host=host,
            replication_host=await context.read(partial(_replication_host, row=row)) if may_use_replication else "",
            port=row.port if is_source else 0,
            snapshot_disks=snapshot_disks,
            disks_mib_s=row.bandwidth_mib_s if is_source else 0,
        )
        self._served.add((row.vm, row.generation))
        async with contextlib.AsyncExitStack() as stack:
            try:
                process = self._take_spare() or await ChannelProcess.start()
                stack.push_async_callback(process.stop)
                port = await process.listen(settings)
            except OSError as error:  # also a timeout
                raise _failure(str(error) or phrase("its process does not answer")) from error
            if is_source and may_use_replication:
                if process.host == settings.replication_host:
                    context.log.info("migration.network", vm=row.vm, network="replication")
                else:
                    reason = (
                        "this node or the target has no address on the replication network; see girginosvm node show"
                    )
                    if settings.replication_host:
                        reason = f"the target does not answer at {settings.replication_host}, port {settings.port}"
                    context.log.warning("migration.network", vm=row.vm, network="cluster", detail=reason)
            if settings.disks_mib_s:
                self._limited[row.vm] = process
            try:
                yield port
            finally:
                self._limited.pop(row.vm, None)
            if is_source and not row.is_offline:  # the guest is paused until the source has reported
                stack.pop_all()
                await process.stop(waits=False)

    def end_limit(self, vm: str) -> None:
        """End the limit for the disks of a migration, if it has one."""
        if process := self._limited.pop(vm, None):
            process.end_limit()


def _replication_host(reader: Reader, row: Migration) -> str:
    """Return the target's address on the replication network, if the source has one there, too."""
    return address_of(reader, row.source) and address_of(reader, row.target)


def _failure(detail: Message | str) -> HostError:
    return HostError("channel-failed", phrase("cannot open the connection for a migration: {detail}", detail=detail))
