"""What the QEMU of a fake host keeps for backups, and loses when it ends.

The section ``exports`` has each export by its VM. ``bitmaps`` has the dirty bitmaps by VM, path of the disk and name;
a fake bitmap is the content that the disk had when it was added.
"""

from __future__ import annotations

import shutil
from collections.abc import Collection
from pathlib import Path

import msgspec

from girginosvm.core.backup.exports import ObservedExport
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.fake.state import FakeHostState


class ExportRecord(msgspec.Struct, frozen=True, kw_only=True):
    """``in_guest`` has the paths of the disks that QEMU exports, and ``in_server`` those that qemu-nbd has open."""

    export: ObservedExport
    in_guest: tuple[str, ...] = ()
    in_server: tuple[str, ...] = ()
    is_intact: bool = True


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
            shutil.rmtree(self.directory(vm), ignore_errors=True)

    def keep_bitmaps(self, vm: str, paths: Collection[str]) -> None:
        """Drop the bitmaps of all disks but those that QEMU still has open."""
        if vm in self._state.section("bitmaps"):
            with self._state.edit("bitmaps") as bitmaps:
                if kept := {path: named for path, named in bitmaps.pop(vm, {}).items() if path in paths}:
                    bitmaps[vm] = kept

    def end_qemu(self, vm: str) -> None:
        """Drop the job and the bitmaps of a QEMU that has ended."""
        self.interrupt(vm)
        self.keep_bitmaps(vm, ())

    def require_no_job(self, vm: str) -> None:
        """Fail as libvirt does for a migration or a snapshot during a backup job."""
        if (record := self.find(vm)) and record.is_intact and record.in_guest:
            raise HostError("libvirt-refused", "cannot acquire state change lock: it is held by a backup job")

    def require_unexported(self, *paths: str) -> None:
        """Fail as QEMU and qemu-img do when they are to change a disk that is exported."""
        for vm in self._state.section("exports"):
            if (record := self.find(vm)) is None or not record.is_intact:
                continue
            for path in paths:
                if path in record.in_guest:
                    raise HostError("libvirt-refused", f"{path} is busy: block device is in use by block job: backup")
                if path in record.in_server:
                    raise HostError("program-failed", f'Could not open {path}: Failed to get "write" lock')

    def served_paths(self) -> set[str]:
        """Return the disks that qemu-nbd has open."""
        records = (self.find(vm) for vm in self._state.section("exports"))
        return {path for record in records if record and record.is_intact for path in record.in_server}
