"""The driver ``DiskExports`` of the fake host. A disk has its content, a text, at its start, and zeros after that."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

import msgspec

from girginosvm.core.backup.exports import (
    Export,
    ExportConsistency,
    ExportedDisk,
    ExportSpec,
    FileExport,
    ObservedExport,
    bitmap_name,
    bitmap_prefix,
    export_ended,
    unreadable_disk,
)
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.host.replica_types import ReplicaSpec
from girginosvm.hypervisor.backup.snapshots.fake import FakeSnapshotStore, differences
from girginosvm.hypervisor.backup.snapshots.keeper import SnapshotKeeper
from girginosvm.hypervisor.disk_switch import require_defined_disks
from girginosvm.hypervisor.fake.backup_jobs import ExportRecord
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.pools import is_hidden
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.shared_storage.sections import shared_pool_of
from girginosvm.hypervisor.fake.state import FakeHostState

_FROZEN_MS: Final = 20


class FakeDiskExports:
    """The interface ``DiskExports``. Tests can write the content of a disk to the section ``contents``, by its path. By
    VM, they can write the bytes in its scratch files to ``scratch``, and true to ``silent_agents``."""

    def __init__(self, state: FakeHostState, domains: FakeDomains, replicas: FakeReplicas) -> None:
        self._state, self._domains, self._replicas = state, domains, replicas
        self._jobs = domains.backup_jobs
        store = FakeSnapshotStore(state)
        self._snapshots = SnapshotKeeper(lambda _path: store)

    async def begin(self, spec: ExportSpec) -> Export:
        """See ``DiskExports``."""
        await self._state.apply_faults("disk_exports.begin")
        await self._finish(spec.vm, succeeded=False)
        guest = self._domains.guest(spec.vm)
        wanted = tuple(spec.disks.values())
        if guest is not None:
            require_defined_disks(guest.name, guest.disks, wanted)
        opened = {disk.path for disk in guest.disks} if guest else set()
        record = ExportRecord(
            export=ObservedExport(vm=spec.vm, backup=spec.backup, destination=spec.destination),
            in_guest=tuple(disk.path for disk in wanted if disk.path in opened),
            in_server=tuple(disk.path for disk in wanted if disk.path not in opened),
            keeps_changes=spec.keeps_changes,
        )
        if record.in_guest and spec.vm in self._state.section("copies"):
            raise HostError("libvirt-refused", "the disk is busy: block device is in use by block job: mirror")
        self._domains.shared_pools.require_now(*(disk.path for disk in wanted))
        self._domains.shared_pools.require_unlocked(*record.in_server)
        await self._domains.shared_pools.open_disks(record.in_server)
        self._domains.shared_pools.lun.require_usable(*(disk.path for disk in wanted))
        scratch = spec.scratch_directory
        is_mounted = scratch.startswith("/") and scratch in self._state.section("shared_pools")
        if record.in_guest and not is_mounted and not self._state.section("pools").get(scratch):
            raise HostError("libvirt-refused", f"cannot create a file in {spec.scratch_directory}")
        found = {name: self._read(spec.vm, disk.path, is_open=disk.path in opened) for name, disk in spec.disks.items()}
        if spec.keeps_changes and not record.in_guest:
            next_lists = {
                disk.path: bitmap_name(spec.destination, spec.backup, name, found[name][0])
                for name, disk in spec.disks.items()
                if disk.format == "qcow2" and not shared_pool_of(disk.path)
            }
            record = msgspec.structs.replace(record, next_lists=next_lists)
        with self._state.edit("exports") as exports:
            exports[spec.vm] = msgspec.to_builtins(record)
        self._jobs.open_in_server(spec.vm, record.in_server)
        disks = []
        for name, (size_bytes, content) in found.items():
            path = spec.disks[name].path
            bitmaps = self._jobs.kept_bitmaps(spec.vm, path) if path in record.next_lists else {}
            if path in opened:
                bitmaps = self._add_bitmap(spec, name, size_bytes, content)
            previous = spec.previous_backup and bitmap_name(spec.destination, spec.previous_backup, name, size_bytes)
            changed = differences(bitmaps[previous], content, size_bytes) if previous and previous in bitmaps else None
            source = FileExport(path=self._write_file(spec.vm, name, size_bytes, content), changed=changed)
            disks.append(ExportedDisk(name=name, size_bytes=size_bytes, source=source))
        disks = [await self._with_snapshot(spec, disk, found[disk.name][1]) for disk in disks]
        consistency: ExportConsistency = "stopped"
        problem = ""
        if guest is not None and record.in_guest:
            answers = guest.power is PowerState.RUNNING and not self._state.section("silent_agents").get(spec.vm)
            consistency = "frozen" if answers else "crash"
            problem = "" if answers or guest.power is not PowerState.RUNNING else "Guest agent is not responding"
        frozen_ms = _FROZEN_MS if consistency == "frozen" else 0
        return Export(disks=tuple(disks), consistency=consistency, frozen_ms=frozen_ms, freeze_problem=problem)

    async def scratch_bytes(self, vm: str) -> int:
        """See ``DiskExports``."""
        await self._state.apply_faults("disk_exports.scratch_bytes")
        record = self._jobs.find(vm)
        if record is None or not record.is_intact:
            raise export_ended()
        return int(self._state.section("scratch").get(vm, 0)) if record.in_guest else 0

    async def finish(self, vm: str, *, succeeded: bool) -> bool:
        """See ``DiskExports``."""
        await self._state.apply_faults("disk_exports.finish")
        return await self._finish(vm, succeeded=succeeded)

    async def trim_snapshots(self, pool: str, wanted: Mapping[str, frozenset[str]]) -> bool:
        """See ``DiskExports``."""
        await self._state.apply_faults("disk_exports.trim_snapshots")
        return await self._snapshots.trim(pool, wanted)

    async def observe(self) -> tuple[ObservedExport, ...]:
        """See ``DiskExports``."""
        await self._state.apply_faults("disk_exports.observe")
        records = (self._jobs.find(vm) for vm in sorted(self._state.section("exports")))
        return tuple(record.export for record in records if record)

    async def _with_snapshot(self, spec: ExportSpec, disk: ExportedDisk, content: str) -> ExportedDisk:
        if disk.name not in spec.snapshot_disks:
            return disk
        taken = await self._snapshots.take(spec, disk.name)
        gap = differences(content, self._state.section("contents").get(spec.disks[disk.name].path, ""), disk.size_bytes)
        return self._snapshots.with_changes(spec, disk, taken, gap)

    async def _finish(self, vm: str, *, succeeded: bool) -> bool:
        record = self._jobs.find(vm)
        if record is None:
            return False
        if record.in_guest:
            self._domains.require_responding(vm)
        own = bitmap_prefix(record.export.destination, record.export.backup)
        with self._state.edit("bitmaps") as bitmaps:
            for named in bitmaps.get(vm, {}).values():
                for name in [name for name in named if name.startswith(bitmap_prefix(record.export.destination))]:
                    if name.startswith(own) != (succeeded and record.is_intact):
                        del named[name]
        if record.keeps_changes and record.in_guest:
            self._jobs.carry(vm, self._state.section("bitmaps").get(vm, {}))
        if record.next_lists and succeeded and record.is_intact:
            self._jobs.begin_lists(record)
        self._jobs.end_server(vm)
        with self._state.edit("exports") as exports:
            exports.pop(vm, None)
        await self._snapshots.finish(vm, record.export.destination, succeeded=succeeded and record.is_intact)
        return record.is_intact

    def _read(self, vm: str, path: str, *, is_open: bool) -> tuple[int, str]:
        """Return the size and the content of a disk."""
        resource = msgspec.convert(self._state.section("replicas").get(vm), ReplicaSpec | None)
        for disk in resource.disks if resource else ():
            if path == f"/dev/drbd{disk.minor}":
                try:
                    return disk.size_bytes, _content_of_device(self._replicas.read(vm), path)
                except OSError as error:
                    raise unreadable_disk(path, error) from error
        size_bytes = self._state.section("volumes").get(path)
        if size_bytes is None or (is_hidden(self._state, path) and not is_open):
            raise unreadable_disk(path, "No such file or directory")
        return size_bytes, self._state.section("contents").get(path, "")

    def _add_bitmap(self, spec: ExportSpec, name: str, size_bytes: int, content: str) -> dict[str, str]:
        """Add the bitmap of this backup, and return all bitmaps of the disk."""
        with self._state.edit("bitmaps") as bitmaps:
            named = bitmaps.setdefault(spec.vm, {}).setdefault(spec.disks[name].path, {})
            named[bitmap_name(spec.destination, spec.backup, name, size_bytes)] = content
            return dict(named)

    def _write_file(self, vm: str, name: str, size_bytes: int, content: str) -> str:
        path = self._jobs.directory(vm) / f"{name}.raw"
        path.parent.mkdir(parents=True, exist_ok=True)
        with path.open("wb") as file:
            file.write(content.encode())
            file.truncate(size_bytes)
        return str(path)


def _content_of_device(resource_content: str, device: str) -> str:
    """A resource has one text for all its disks, or JSON with the text of each by its device."""
    try:
        return msgspec.json.decode(resource_content, type=dict[str, str]).get(device, "")
    except msgspec.DecodeError:
        return resource_content
