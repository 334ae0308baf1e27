"""Copies a VM that is off to another node. No QEMU runs for that on either of them.

The source sends the disks, then the UEFI variables and the TPM with their length before them. The target answers with
one line: an empty one when all of it is on its disk, or else the reason.
"""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import DomainSpec, PowerState
from girginosvm.core.host.hung_domains import find_settled
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.migration.waits import until_first_ends

_LENGTH_BYTES: Final = 4


async def send_stopped_vm(context: NodeContext, vm: str, files: SnapshotFiles, socket: str) -> None:
    """Send a VM, and return when the target has all of it on its disk. Raises HostError."""
    await _require_off(context, vm)
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
        with contextlib.closing(writer):
            await until_first_ends(_send(context, vm, files, writer), _require_confirmation(reader))
    except OSError as error:
        raise _not_copied(str(error)) from error
    await _require_off(context, vm)


async def _send(context: NodeContext, vm: str, files: SnapshotFiles, writer: asyncio.StreamWriter) -> None:
    """Send everything, and wait to be cancelled: only the answer of the target ends a transfer as complete."""
    await context.host.migrations.send_stopped(files, writer, partial(context.progress.__setitem__, vm))
    firmware = msgspec.msgpack.encode(await context.host.firmware.read_files(vm))
    writer.write(len(firmware).to_bytes(_LENGTH_BYTES) + firmware)
    await writer.drain()
    await asyncio.Event().wait()


async def _require_confirmation(reader: asyncio.StreamReader) -> None:
    if (answer := await reader.readline()) != b"\n":
        raise _not_copied(answer.decode(errors="replace").strip() or "the connection was closed")


async def _require_off(context: NodeContext, vm: str) -> None:
    domain = find_settled(await context.host.domains.observe(), vm)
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
    try:
        await context.host.migrations.receive_stopped(files, reader)
        length = int.from_bytes(await reader.readexactly(_LENGTH_BYTES))
        firmware = msgspec.msgpack.decode(await reader.readexactly(length), type=dict[str, bytes])
        defining = asyncio.create_task(_define(context, spec, firmware))
        try:
            await asyncio.shield(defining)
        finally:  # libvirt cannot be interrupted, and the clean-up has to find the domain
            await asyncio.gather(defining, return_exceptions=True)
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
