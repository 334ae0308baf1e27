"""Copies disks that no QEMU has open to another node: all of a VM that is off, or those that a guest does not have.

For a VM that is off, the source sends the disks, then the UEFI variables and the TPM with their length before them.
Detached disks follow a line with their positions among the VM's disks. The target answers with one line: an empty one
when all of it is on its disk, or else the reason.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import DomainSpec, PowerState
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.vm.migration.waits import until_first_ends

_LENGTH_BYTES: Final = 4


async def send_stopped_vm(context: NodeContext, vm: str, files: SnapshotFiles, socket: str) -> None:
    """Send a VM, and return when the target has all of it on its disk. Raises HostError."""
    await _require_off(context, vm)
    await _transfer(socket, partial(_send, context, vm, files))
    await _require_off(context, vm)


async def _send(context: NodeContext, vm: str, files: SnapshotFiles, writer: asyncio.StreamWriter) -> None:
    await context.host.migrations.send_stopped(files, writer, partial(context.progress.__setitem__, vm))
    firmware = msgspec.msgpack.encode(await context.host.firmware.read_files(vm))
    writer.write(len(firmware).to_bytes(_LENGTH_BYTES) + firmware)


async def send_detached_disks(context: NodeContext, vm: str, files: SnapshotFiles, socket: str) -> set[str]:
    """Send the disks that a running guest has ejected or had no slot for, and return their paths. Raises HostError.

    QEMU copies only the others. The guest cannot get one of them back before its next start.
    """
    domain = await settled_domain(context, vm)
    attached = {disk.path for disk in domain.disks} if domain else set()
    positions = [position for position, disk in enumerate(files.disks) if disk.path not in attached]

    async def send(writer: asyncio.StreamWriter) -> None:
        writer.write(msgspec.json.encode(positions) + b"\n")
        show = partial(context.progress.__setitem__, vm)
        await context.host.migrations.send_stopped(_only_disks(files, positions), writer, show)

    if positions:
        await _transfer(socket, send)
    return {files.disks[position].path for position in positions}


def _only_disks(files: SnapshotFiles, positions: list[int]) -> SnapshotFiles:
    return msgspec.structs.replace(files, disks=tuple(files.disks[each] for each in positions), memory_paths=())


async def _transfer(socket: str, send: Callable[[asyncio.StreamWriter], Awaitable[None]]) -> None:
    """Run ``send`` on a connection to the target. Only the target's answer ends a transfer as complete."""

    async def send_and_wait() -> None:
        await send(writer)
        await writer.drain()
        await asyncio.Event().wait()

    try:
        reader, writer = await asyncio.open_unix_connection(socket)
        with contextlib.closing(writer):
            await until_first_ends(send_and_wait(), _require_confirmation(reader))
    except OSError as error:
        raise _not_copied(str(error)) from error


async def _require_confirmation(reader: asyncio.StreamReader) -> None:
    if (answer := await reader.readline()) != b"\n":
        raise _not_copied(answer.decode(errors="replace").strip() or "the connection was closed")


async def _require_off(context: NodeContext, vm: str) -> None:
    domain = await settled_domain(context, vm)
    if domain is not None and domain.power in (PowerState.RUNNING, PowerState.PAUSED):
        raise HostError("domain-running", phrase("the VM was started on its host while it was copied"))


def _not_copied(reason: str) -> HostError:
    return HostError("channel-failed", phrase("cannot copy the VM to the target: {reason}", reason=reason))


async def receive_stopped_vm(
    context: NodeContext,
    spec: DomainSpec,
    files: SnapshotFiles,
    reader: asyncio.StreamReader,
    writer: asyncio.StreamWriter,
) -> None:
    """Store what the source sends, and tell it the result."""
    async with _answering(reader, writer):
        await context.host.migrations.receive_stopped(files, reader)
        length = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
        firmware = msgspec.msgpack.decode(await reader.readexactly(length), type=dict[str, bytes])
        defining = asyncio.create_task(_define(context, spec, firmware))
        try:
            await asyncio.shield(defining)
        finally:  # libvirt cannot be interrupted, and the clean-up has to find the domain
            await asyncio.gather(defining, return_exceptions=True)


async def receive_detached_disks(
    context: NodeContext, files: SnapshotFiles, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Store what ``send_detached_disks`` sends, and tell the source the result."""
    async with _answering(reader, writer):
        positions = msgspec.json.decode(await reader.readline(), type=list[int])
        await context.host.migrations.receive_stopped(_only_disks(files, positions), reader)


@contextlib.asynccontextmanager
async def _answering(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> AsyncIterator[None]:
    """Tell the source whether the block has succeeded."""
    try:
        yield
        writer.write(b"\n")
    except (OSError, EOFError, Problem, msgspec.MsgspecError) as error:
        reason = error.detail if isinstance(error, Problem) else str(error)
        writer.write(f"{' '.join(reason.split()) or 'error'}\n".encode())
        with contextlib.suppress(OSError):  # closing with unread data could discard the reason
            while await reader.read(MIB):
                pass


async def _define(context: NodeContext, spec: DomainSpec, firmware: dict[str, bytes]) -> None:
    """Define the domain, which tells where its UEFI variables belong on this host, and write them and the TPM."""
    acceleration = (await context.host.facts.observe()).acceleration
    await context.host.domains.define(msgspec.structs.replace(spec, acceleration=acceleration))
    await context.host.firmware.write_files(spec.id, firmware)
