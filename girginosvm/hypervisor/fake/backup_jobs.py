"""What the QEMU of a fake host keeps for backups, and loses when it ends.

The section ``exports`` has each export by its VM. ``bitmaps`` has the dirty bitmaps by VM, path of the disk and name;
a fake bitmap is the content that the disk had when it was added. ``carried`` has the paths of each VM whose
bitmaps outlive QEMU, and ``change_lists`` has those bitmaps while the VM is off.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection
from pathlib import Path

import msgspec

from girginosvm.core.backup.exports import ObservedExport, bitmap_prefix
from girginosvm.core.errors import HostError
from girginosvm.core.host.pool_paths import format_of
from girginosvm.hypervisor.fake.lun.link import LunLink
from girginosvm.hypervisor.fake.shared_storage.sections import shared_pool_of
from girginosvm.hypervisor.fake.state import FakeHostState


class ExportRecord(msgspec.Struct, frozen=True, kw_only=True):
    """``in_guest`` has the paths of the disks that QEMU exports, and ``in_server`` those that qemu-nbd has open."""

    export: ObservedExport
    in_guest: tuple[str, ...] = ()
    in_server: tuple[str, ...] = ()
    is_intact: bool = True
    keeps_changes: bool = False
    next_lists: dict[str, str] = {}  # the list that each disk of a stopped VM gets, by path


class _KeptLists(msgspec.Struct, frozen=True):
    """The bitmaps of a disk that is not in use. They count while it has this size and content."""

    stamp: tuple[int, str]
    bitmaps: dict[str, str] = {}
    has_carrier: bool = False


class BackupJobs:
    """The effects of exports on the other drivers, and theirs on exports."""

    def __init__(self, state: FakeHostState) -> None:
        self._state = state

    def find(self, vm: str) -> ExportRecord | None:
        """Return the export of a VM, also one that was interrupted."""
        return msgspec.convert(self._state.section("exports").get(vm), ExportRecord | None)

    def directory(self, vm: str) -> Path:
        """Return the directory of the files that a worker reads."""
        return Path(f"{self._state.path}.exports") / vm

    def interrupt(self, vm: str) -> None:
        """End an export, as the start or the end of QEMU does. It is listed until it is finished."""
        if vm in self._state.section("exports"):
            with self._state.edit("exports") as exports:
                if vm in exports:
                    exports[vm]["is_intact"] = False
            self.end_server(vm)

    def open_in_server(self, vm: str, paths: Collection[str]) -> None:
        """Let qemu-nbd hold those disks of an export that are on a LUN."""
        LunLink(self._state).open_disks(f"export {vm}", paths, is_guest=False)

    def end_server(self, vm: str) -> None:
        """Remove the files of an export, and close its disks."""
        shutil.rmtree(self.directory(vm), ignore_errors=True)
        LunLink(self._state).close_disks(f"export {vm}")

    def keep_bitmaps(self, vm: str, paths: Collection[str]) -> None:
        """Drop the bitmaps of all disks but those that QEMU still has open."""
        if vm in self._state.section("bitmaps"):
            with self._state.edit("bitmaps") as bitmaps:
                if kept := {path: named for path, named in bitmaps.pop(vm, {}).items() if path in paths}:
                    bitmaps[vm] = kept

    def end_qemu(self, vm: str, *, has_shut_down: bool = False) -> None:
        """Drop the job and the bitmaps of a QEMU that has ended. After a shutdown, those with a carrier are kept."""
        self.interrupt(vm)
        carried = self.carried_bitmaps(vm) if has_shut_down else {}
        self._keep_lists(vm, {path: _KeptLists(self._stamp(path), named, True) for path, named in carried.items()})
        self.keep_bitmaps(vm, ())
        self.carry(vm, ())

    def begin_qemu(self, vm: str) -> None:
        """Give a new QEMU the bitmaps that were kept for it."""
        kept = self._lists(vm)
        self.end_qemu(vm)
        self.receive_bitmaps(vm, {path: lists.bitmaps for path, lists in kept.items() if lists.has_carrier})

    def carry(self, vm: str, paths: Collection[str]) -> None:
        """Let the bitmaps of these disks outlive QEMU, as far as they are qcow2 files of this host."""
        if paths or vm in self._state.section("carried"):
            with self._state.edit("carried") as carried:
                carried.pop(vm, None)
                if files := [path for path in paths if format_of(path) == "qcow2" and not shared_pool_of(path)]:
                    carried[vm] = files

    def carried_bitmaps(self, vm: str) -> dict[str, dict[str, str]]:
        """Return the bitmaps that outlive the QEMU of a VM, by path."""
        paths = self._state.section("carried").get(vm, ())
        return {path: named for path, named in self._state.section("bitmaps").get(vm, {}).items() if path in paths}

    def receive_bitmaps(self, vm: str, by_path: dict[str, dict[str, str]]) -> None:
        """Give the QEMU of a VM the bitmaps of the one before it."""
        if by_path:
            with self._state.edit("bitmaps") as bitmaps:
                bitmaps[vm] = by_path
            self.carry(vm, by_path)

    def kept_bitmaps(self, vm: str, path: str) -> dict[str, str]:
        """Return the bitmaps of a disk of a stopped VM."""
        lists = self._lists(vm).get(path)
        return lists.bitmaps if lists else {}

    def begin_lists(self, record: ExportRecord) -> None:
        """Let the disks of a stopped VM count their changes from this export on."""
        known, kept, obsolete = self._lists(record.export.vm), {}, bitmap_prefix(record.export.destination)
        for path, name in record.next_lists.items():
            lists = known.get(path, _KeptLists(self._stamp(path)))
            others = {other: content for other, content in lists.bitmaps.items() if not other.startswith(obsolete)}
            kept[path] = msgspec.structs.replace(lists, bitmaps=others | {name: lists.stamp[1]})
        self._keep_lists(record.export.vm, kept)

    def _stamp(self, path: str) -> tuple[int, str]:
        return self._state.section("volumes").get(path, 0), self._state.section("contents").get(path, "")

    def _lists(self, vm: str) -> dict[str, _KeptLists]:
        kept = msgspec.convert(self._state.section("change_lists").get(vm, {}), dict[str, _KeptLists])
        return {path: lists for path, lists in kept.items() if lists.stamp == self._stamp(path)}

    def _keep_lists(self, vm: str, kept: dict[str, _KeptLists]) -> None:
        if kept or vm in self._state.section("change_lists"):
            with self._state.edit("change_lists") as lists:
                lists.pop(vm, None)
                if kept:
                    lists[vm] = msgspec.to_builtins(kept)

    def require_no_job(self, vm: str) -> None:
        """Fail as libvirt does for a migration or a snapshot during a backup job."""
        if (record := self.find(vm)) and record.is_intact and record.in_guest:
            raise HostError("libvirt-refused", "cannot acquire state change lock: it is held by a backup job")

    def require_unexported(self, *paths: str) -> None:
        """Fail as QEMU and qemu-img do when they are to change a disk that is exported. Otherwise its lists end."""
        for vm in self._state.section("exports"):
            if (record := self.find(vm)) is None or not record.is_intact:
                continue
            for path in paths:
                if path in record.in_guest:
                    raise HostError("libvirt-refused", f"{path} is busy: block device is in use by block job: backup")
                if path in record.in_server:
                    raise HostError("program-failed", f'Could not open {path}: Failed to get "write" lock')
        for vm, kept in list(self._state.section("change_lists").items()):
            if not kept.keys().isdisjoint(paths):
                self._keep_lists(vm, {path: lists for path, lists in self._lists(vm).items() if path not in paths})

    def served_paths(self) -> set[str]:
        """Return the disks that qemu-nbd has open."""
        records = (self.find(vm) for vm in self._state.section("exports"))
        return {path for record in records if record and record.is_intact for path in record.in_server}
