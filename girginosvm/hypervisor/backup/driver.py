"""The driver ``DiskExports`` of a real host. QEMU exports the disks that it has open, and qemu-nbd the others."""

from __future__ import annotations

import asyncio
import contextlib
from collections import defaultdict
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from functools import partial
from pathlib import Path
from typing import Any, Final

import libvirt
import msgspec

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.backup.exports import (
    Export,
    ExportedDisk,
    ExportSpec,
    ObservedExport,
    bitmap_name,
    bitmap_prefix,
    export_ended,
)
from girginosvm.core.errors import HostError
from girginosvm.core.system.storage_threads import in_storage_thread
from girginosvm.hypervisor import file_ownership
from girginosvm.hypervisor.backup import guest_export
from girginosvm.hypervisor.backup.carriers import Carriers
from girginosvm.hypervisor.backup.change_lists import DiskLists, after_backup
from girginosvm.hypervisor.backup.disk_server import DiskServer
from girginosvm.hypervisor.backup.export_files import ExportFiles
from girginosvm.hypervisor.backup.freezing import FREEZE_TIMEOUT_S, Freezer
from girginosvm.hypervisor.backup.nbd import load_library
from girginosvm.hypervisor.backup.reader import open_disk
from girginosvm.hypervisor.backup.snapshots.keeper import SnapshotKeeper, TakenSnapshot
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.managed_domains import find_running
from girginosvm.hypervisor.shared_disks.gate import WriteGate

_TIMEOUT_S: Final = 4 * FREEZE_TIMEOUT_S
_BLOCK_BYTES: Final = 512  # the unit of st_blocks
_WITHOUT_GUEST: Final = Export(disks=(), consistency="stopped")


class _Active(msgspec.Struct):
    """An export that this process has begun. ``scratch_files`` has one for each disk that QEMU exports.

    ``next_lists`` has the lists of changes that a stopped VM gets if the backup succeeds."""

    servers: list[DiskServer] = []
    scratch_files: list[Path] = []
    next_lists: dict[str, DiskLists] = {}
    is_complete: bool = False

    def is_served(self) -> bool:
        return self.is_complete and all(server.is_running for server in self.servers)


class LibvirtDiskExports:
    """The interface ``DiskExports``. ``directory`` is ours, and is empty after a boot."""

    def __init__(
        self,
        connection: LibvirtConnection,
        directory: Path,
        carriers: Carriers,
        snapshots: SnapshotKeeper,
        gate: WriteGate | None = None,
    ) -> None:
        self._connection, self._carriers, self._snapshots = connection, carriers, snapshots
        self._gate = gate or WriteGate(connection)
        self._collecting: set[asyncio.Task[None]] = set()
        self._files = ExportFiles(directory)
        self._freezer = Freezer(connection, directory)
        self._active: dict[str, _Active] = {}
        self._starting: list[str] = []
        self._locks: defaultdict[str, asyncio.Lock] = defaultdict(asyncio.Lock)
        self._calls: dict[str, asyncio.Event] = {}  # set when libvirt has really finished the last call for a VM

    async def begin(self, spec: ExportSpec) -> Export:
        """See ``DiskExports``."""
        load_library()  # the worker would fail without it
        async with self._locks[spec.vm]:
            await self._finish(spec.vm, succeeded=False)
            await self._freezer.stop_thawing(spec.vm)
            try:
                return await self._begin(spec)
            except HostError:
                with contextlib.suppress(HostError):  # then ``observe`` lists it
                    await self._finish(spec.vm, succeeded=False)
                raise
            finally:
                self._thaw_when_idle(spec.vm)

    async def scratch_bytes(self, vm: str) -> int:
        """See ``DiskExports``. This does not ask libvirt, which may be restarting."""
        active = self._active.get(vm)
        if active is None or not active.is_served():
            raise export_ended()
        try:
            return sum([(await in_storage_thread(f, f.stat)).st_blocks for f in active.scratch_files]) * _BLOCK_BYTES
        except OSError as error:  # libvirt deletes them at the end of the job
            raise export_ended() from error

    async def finish(self, vm: str, *, succeeded: bool) -> bool:
        """See ``DiskExports``."""
        async with self._locks[vm]:
            try:
                return await self._finish(vm, succeeded=succeeded)
            finally:
                self._thaw_when_idle(vm)

    async def trim_snapshots(self, pool: str, wanted: Mapping[str, frozenset[str]]) -> bool:
        """See ``DiskExports``."""
        return await self._snapshots.trim(pool, wanted)

    async def observe(self) -> tuple[ObservedExport, ...]:
        """See ``DiskExports``."""
        for vm in self._freezer.marked_vms():
            if not self._locks[vm].locked():
                self._thaw_when_idle(vm)
        return tuple(
            ObservedExport(vm=spec.vm, backup=spec.backup, destination=spec.destination) for spec in self._files.list()
        )

    @contextlib.asynccontextmanager
    async def starting(self, vm: str) -> AsyncIterator[None]:
        """Keep qemu-nbd away from the disks of a VM while it starts. That interrupts the export of a stopped VM."""
        self._starting.append(vm)
        try:
            if active := self._active.get(vm):
                await _stop_servers(active)
            yield
        finally:
            self._starting.remove(vm)

    def on_lifecycle(self, vm: str, event: int, _detail: int) -> None:
        """Copy the lists of changes out of the disks of a VM that has stopped. Otherwise their first use does that."""
        if event == libvirt.VIR_DOMAIN_EVENT_STOPPED and self._carriers.lists.has_record(vm):
            task = asyncio.create_task(asyncio.to_thread(self._carriers.lists.collect, vm))
            self._collecting.add(task)
            task.add_done_callback(self._collecting.discard)

    async def close(self) -> None:
        """End what runs in this process. The next one finishes the exports."""
        await asyncio.gather(*self._collecting)
        for active in list(self._active.values()):
            await _stop_servers(active)
        await self._freezer.close()

    async def _begin(self, spec: ExportSpec) -> Export:
        self._files.create(spec)
        active = self._active[spec.vm] = _Active()
        taken: dict[str, TakenSnapshot] = {}
        if spec.snapshot_disks:  # before the moment: during a long comparison the scratch files would grow unchecked
            recording = await self._call(spec.vm, "beginning a backup", partial(self._record_in_guest, spec=spec))
            taken = await self._take_snapshots(spec, recording)
        export, gaps = await self._call(spec.vm, "beginning a backup", partial(self._begin_in_guest, spec=spec))
        disks = {disk.name: disk for disk in export.disks}
        active.scratch_files = [guest_export.scratch_file(spec, name) for name in disks]
        for name in taken.keys() & gaps.keys():
            if (gap := await asyncio.to_thread(_read_changes, gaps[name])) is not None:
                disks[name] = self._snapshots.with_changes(spec, disks[name], taken[name], gap)
        await self._gate.open(disk.path for name, disk in spec.disks.items() if name not in disks)
        if spec.vm in self._starting and not disks:
            raise export_ended()
        active.servers = [
            DiskServer(name, disk, self._files.new_socket(spec.vm))
            for name, disk in spec.disks.items()
            if name not in disks
        ]
        served = {disk.name: disk for disk in [await server.wait_until_ready() for server in active.servers]}
        for name, snapshot in (await self._take_snapshots(spec, served)).items():  # nothing writes to these
            served[name] = self._snapshots.with_changes(spec, served[name], snapshot, ())
        disks |= served
        if spec.keeps_changes and not active.scratch_files:
            await self._use_lists(spec, active, disks)
        active.is_complete = True
        return msgspec.structs.replace(export, disks=tuple(disks[name] for name in spec.disks))

    async def _take_snapshots(self, spec: ExportSpec, disks: Iterable[str]) -> dict[str, TakenSnapshot]:
        names = [name for name in disks if name in spec.snapshot_disks]
        async with asyncio.TaskGroup() as group:
            tasks = {name: group.create_task(self._snapshots.take(spec, name)) for name in names}
        return {name: task.result() for name, task in tasks.items()}

    async def _use_lists(self, spec: ExportSpec, active: _Active, disks: dict[str, ExportedDisk]) -> None:
        """Give the disks of a stopped VM their changes. The stamps are taken before anything is read."""
        names = {disk.path: name for name, disk in spec.disks.items() if disk.format == "qcow2"}
        for path, known in (await asyncio.to_thread(self._carriers.lists.examine, spec.vm, names)).items():
            disk = disks[names[path]]
            name_for = partial(bitmap_name, spec.destination, disk=disk.name, size_bytes=disk.size_bytes)
            if spec.previous_backup and (previous := known.lists.get(name_for(spec.previous_backup))):
                source = msgspec.structs.replace(disk.source, changed=previous.ranges)
                disks[disk.name] = msgspec.structs.replace(disk, source=source)
            active.next_lists[path] = after_backup(known, name_for(spec.backup), bitmap_prefix(spec.destination))

    async def _finish(self, vm: str, *, succeeded: bool) -> bool:
        spec = self._files.find(vm)
        if spec is None:
            return False
        active = self._active.pop(vm, _Active())
        is_served, in_guest = active.is_served(), len(active.scratch_files)
        await _stop_servers(active)
        if in_guest or not active.is_complete:
            work = partial(self._finish_in_guest, spec=spec, disk_count=in_guest, succeeded=succeeded and is_served)
            is_served = await self._call(vm, "ending a backup", work) and is_served
        await self._snapshots.finish(vm, spec.destination, succeeded=succeeded and is_served)
        if succeeded and is_served and active.next_lists:
            await asyncio.to_thread(self._carriers.lists.keep, vm, active.next_lists)
        self._files.remove(vm)
        return is_served

    def _thaw_when_idle(self, vm: str) -> None:
        """A call that is still running thaws the guest itself, at the right moment."""
        if vm not in self._calls or self._calls[vm].is_set():
            self._freezer.keep_thawing(vm)

    async def _call[AnswerT](self, vm: str, action: str, work: Callable[[Any], AnswerT]) -> AnswerT:
        """Call libvirt after the previous call for this VM, whose thread continues when its caller is cancelled."""
        if earlier := self._calls.get(vm):
            try:
                await asyncio.wait_for(earlier.wait(), _TIMEOUT_S)
            except TimeoutError as error:
                detail = f"{action} of {vm}: an earlier libvirt call for this VM has not finished"
                raise HostError("libvirt-timeout", detail) from error
        ended = self._calls[vm] = asyncio.Event()
        return await self._connection.call_separately(
            f"{action} of {vm}", work, timeout_s=_TIMEOUT_S, on_finished=ended.set
        )

    # These run in threads of the connection.

    def _record_in_guest(self, connection: Any, spec: ExportSpec) -> list[str]:
        """Let QEMU record all writes from now on, and return the disks that it has open."""
        domain = find_running(connection, spec.vm)
        return [] if domain is None else [disk.name for disk in guest_export.add_bitmaps(domain, spec)]

    def _begin_in_guest(self, connection: Any, spec: ExportSpec) -> tuple[Export, dict[str, ExportedDisk]]:
        """Also return what has the gap of each disk with a snapshot, unless QEMU was replaced since that was made."""
        domain = find_running(connection, spec.vm)
        if domain is None:
            return _WITHOUT_GUEST, {}
        if spec.keeps_changes:
            self._carriers.take_arrivals(domain)
        disks = guest_export.add_bitmaps(domain, spec)
        if not disks:
            return _WITHOUT_GUEST, {}
        _delete_scratch_files(spec)
        socket = self._files.new_socket(spec.vm)
        _, group = file_ownership.detect_qemu_user(connection.getCapabilities())

        def begin_job() -> None:
            with self._files.open_to_qemu(spec.vm, group):
                domain.backupBegin(guest_export.job_xml(disks, socket), None, 0)

        frozen_ms, freeze_problem = self._freezer.run_frozen(domain, begin_job)
        recorded = [disk for disk in disks if disk.name in spec.snapshot_disks and disk.was_recording]
        gaps = {disk.name: guest_export.export_gap(domain, disk, socket) for disk in recorded}
        export = Export(
            disks=tuple(guest_export.export_disk(domain, disk, socket) for disk in disks),
            consistency="frozen" if frozen_ms else "crash",
            frozen_ms=frozen_ms,
            freeze_problem=freeze_problem,
        )
        return export, gaps

    def _finish_in_guest(self, connection: Any, spec: ExportSpec, disk_count: int, *, succeeded: bool) -> bool:
        """Return whether the job was intact."""
        self._freezer.thaw(connection, spec.vm)
        is_intact, sockets = False, self._files.sockets(spec.vm)
        if (domain := find_running(connection, spec.vm)) is not None:
            own = bitmap_prefix(spec.destination, spec.backup)
            try:
                is_intact = guest_export.is_job_intact(domain, sockets, disk_count)
                guest_export.abort_job(domain, sockets)
                keeps_own = succeeded and is_intact
                guest_export.remove_bitmaps(domain, spec.destination, lambda name: name.startswith(own) != keeps_own)
            except libvirt.libvirtError:
                if domain.isActive():  # otherwise all of that has ended with QEMU
                    raise
            if spec.keeps_changes:
                self._carriers.renew(domain)
        _delete_scratch_files(spec)
        return is_intact


def _read_changes(disk: ExportedDisk) -> Iterable[ByteRange] | None:
    with open_disk(disk) as source:
        return source.changed_ranges()


async def _stop_servers(active: _Active) -> None:
    await asyncio.gather(*(server.stop() for server in active.servers))


def _delete_scratch_files(spec: ExportSpec) -> None:
    """libvirt leaves them if it was not running when QEMU ended, and refuses to overwrite them."""
    for name in spec.disks:
        with contextlib.suppress(OSError):  # it does not exist, or its pool is away and deletes it later
            guest_export.scratch_file(spec, name).unlink()
