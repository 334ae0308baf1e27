"""Moves the snapshots of a VM along with it. They are complete on the target before libvirt copies its disks."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterable
from pathlib import Path

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.migration import legacy
from girginosvm.features.migration.disks import moving_snapshots, new_disks
from girginosvm.features.migration.records import Migration
from girginosvm.features.snapshot.changed_disks import disks_inside
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.records import disks_of
from girginosvm.hypervisor.vm_drivers import Snapshots
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since


def snapshot_files(reader: Reader, row: Migration, vm: DesiredVm, memory_paths: Iterable[str]) -> SnapshotFiles:
    """Describe the files that hold the snapshots of a VM. The disks of ``vm`` must have their paths on this node."""
    disks = tuple(
        VolumeSpec(path=d.path, format=d.format, size_bytes=d.size_bytes, base=d.base, base_format=d.base_format)
        for d in vm.disks
    )
    ids = tuple(snapshot.id for snapshot in moving_snapshots(reader, row))
    inside = {each: disks_inside(reader, vm.id, each) for each in ids}
    absent = frozenset((each, disk.path) for each in ids for disk in vm.disks if disk.number not in inside[each])
    formats = {disk.number: disk.format for disk in new_disks(reader, row, row.generation)}
    return SnapshotFiles(
        ids=ids,
        absent=absent,
        disks=disks,
        memory_paths=tuple(memory_paths),
        bandwidth_mib_s=row.bandwidth_mib_s,
        converted=frozenset(vm.disk(old.n).path for old in disks_of(reader, vm.id) if old.format != formats[old.n]),
    )


@since(level=3, before=legacy.disks_to_deduplicate)
def disks_to_deduplicate(reader: Reader, files: SnapshotFiles) -> tuple[str, ...]:
    """Return the ``snapshot_disks`` of the source's channel."""
    return snapshot_disks(files)


def without_raw_disks(files: SnapshotFiles) -> SnapshotFiles:
    """Leave out the disks that are raw on either node. Nothing of them is sent before a live migration."""
    return replace(files, disks=tuple(disk for disk in files.disks if disk.path in snapshot_disks(files)))


def snapshot_disks(files: SnapshotFiles) -> tuple[str, ...]:
    """Return the paths of the disks whose snapshots are at the same offsets on both nodes."""
    return tuple(
        disk.path for disk in files.disks if disk.format == "qcow2" and disk.path not in files.converted and files.ids
    )


class SnapshotReceiver:
    """Receives the snapshots of a VM on the target, its detached disks, or all files of one that is off.

    It accepts only one connection, because later the guest's data is in the same files.
    """

    def __init__(
        self, socket: str, store: Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]
    ) -> None:
        self._socket, self._store = socket, store
        self._server: asyncio.Server | None = None
        self._task: asyncio.Task[None] | None = None

    async def start(self) -> None:
        """Listen on the socket for the source's connection. Raises HostError."""
        try:
            Path(self._socket).unlink(missing_ok=True)
            self._server = await asyncio.start_unix_server(self._accept, self._socket, limit=4 * MIB)
        except OSError as error:
            raise HostError("channel-failed", phrase("cannot receive the snapshots: {reason}", reason=error)) from error

    async def close(self) -> None:
        """Stop listening and end a running transfer. No file is created after this has returned."""
        if self._server is not None:
            self._server.close()
        Path(self._socket).unlink(missing_ok=True)
        if self._task is not None:
            self._task.cancel()
            await asyncio.gather(self._task, return_exceptions=True)

    def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if self._task is None:
            self._task = asyncio.create_task(self._receive(reader, writer))
        else:
            writer.close()

    async def _receive(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.closing(writer):
            await self._store(reader, writer)


async def send_snapshots(
    socket: str, driver: Snapshots, files: SnapshotFiles, on_progress: Callable[[int], None]
) -> None:
    """Send the snapshots of a VM, and return when the target has all of them on its disk. Raises HostError."""
    try:
        reader, writer = await asyncio.open_unix_connection(socket)
        with contextlib.closing(writer):
            await driver.send(without_raw_disks(files), reader, writer, on_progress)
    except OSError as error:
        raise HostError("channel-failed", phrase("cannot send the snapshots: {reason}", reason=error)) from error
