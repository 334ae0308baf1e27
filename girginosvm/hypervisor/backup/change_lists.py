"""Keeps the lists of changed blocks of VMs that are off, in a directory that is empty after a boot.

Each record names the evidence on which it counts, and that is checked at each use. So a record that is stale, lost or
overwritten by another thread can only cost a complete read (docs/adr/0090-changes-outlive-qemu.md). All methods block.
"""

from __future__ import annotations

import contextlib
import secrets
from collections.abc import Iterable, Mapping
from pathlib import Path

import msgspec

from girginosvm.core.backup.disks import ByteRange
from girginosvm.core.system import path_checks
from girginosvm.hypervisor.backup.stored_bitmaps import list_bitmaps, read_ranges
from girginosvm.hypervisor.backup.write_evidence import LogMark, Stamp, clean_end_ns, take_stamp, was_last_written_by


class ChangeList(msgspec.Struct, frozen=True):
    """What has changed since a backup. ``carrier`` names a bitmap in the disk's file that has at least these ranges."""

    carrier: str
    ranges: tuple[ByteRange, ...] = ()


class DiskLists(msgspec.Struct, frozen=True):
    """The lists of a disk with this stamp, by the name of the dirty bitmap that each has in a running QEMU."""

    stamp: Stamp
    lists: dict[str, ChangeList] = {}


class _Record(msgspec.Struct, frozen=True):
    """The disks of a VM by path. With a ``mark``, the ranges are still in the QEMU that ran at that time."""

    disks: dict[str, DiskLists]
    mark: LogMark | None = None


class ChangeLists:
    """Has a file for each VM in ``directory``."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory

    def expect(self, vm: str, mark: LogMark, disks: Mapping[str, DiskLists]) -> None:
        """Record the carriers that a running QEMU will store at its end. Raises OSError."""
        self._write(vm, _Record(dict(disks), mark))

    def has_record(self, vm: str) -> bool:
        """Return whether the VM has lists, or its QEMU has carriers."""
        return path_checks.exists(self._path(vm))

    def collect(self, vm: str) -> None:
        """Copy the lists out of the files of a QEMU that has ended, or forget them if they prove nothing."""
        record = self._read(vm)
        if record.mark is None or (end_ns := clean_end_ns(record.mark)) is None:
            return
        collected = {path: _read_carriers(path, expected, end_ns) for path, expected in record.disks.items()}
        self.keep(vm, {path: disk for path, disk in collected.items() if disk is not None})

    def examine(self, vm: str, paths: Iterable[str]) -> dict[str, DiskLists]:
        """Return the present stamps of disks that no QEMU has open, each with the lists that count for it."""
        self.collect(vm)
        record, disks = self._read(vm), {}
        for path in paths:
            if (stamp := take_stamp(path)) is not None:
                known = record.disks.get(path) if record.mark is None else None
                disks[path] = known if known is not None and known.stamp == stamp else DiskLists(stamp)
        return disks

    def keep(self, vm: str, disks: Mapping[str, DiskLists]) -> None:
        """Replace the lists of a VM that is off."""
        with contextlib.suppress(OSError):
            self._path(vm).unlink(missing_ok=True)
            if disks:
                self._write(vm, _Record(dict(disks)))

    def _read(self, vm: str) -> _Record:
        try:
            return msgspec.json.decode(self._path(vm).read_bytes(), type=_Record)
        except OSError, msgspec.MsgspecError:
            return _Record({})

    def _write(self, vm: str, record: _Record) -> None:
        self._directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        temporary = self._directory / f".{secrets.token_hex(8)}"
        try:
            temporary.write_bytes(msgspec.json.encode(record))
            temporary.rename(self._path(vm))
        finally:
            temporary.unlink(missing_ok=True)

    def _path(self, vm: str) -> Path:
        return self._directory / f"{vm}.json"


def after_backup(disk: DiskLists, name: str, obsolete_prefix: str) -> DiskLists:
    """Return the lists of a stopped disk with an empty one for a new backup, in place of those of its destination.

    Any carrier suits an empty list, and the one with the fewest ranges makes a backup after the next start smallest."""
    known = sorted(disk.lists.values(), key=lambda each: sum(length for _, length in each.ranges))
    carrier = next((each.carrier for each in known if each.carrier), "")
    others = {other: each for other, each in disk.lists.items() if not other.startswith(obsolete_prefix)}
    return DiskLists(disk.stamp, others | {name: ChangeList(carrier)})


def _read_carriers(path: str, expected: DiskLists, end_ns: int) -> DiskLists | None:
    stamp = take_stamp(path)
    if stamp is None or stamp.identity != expected.stamp.identity or not was_last_written_by(stamp, end_ns):
        return None
    try:
        stored = {name: bitmap for name, bitmap in list_bitmaps(path).items() if bitmap.is_complete}
        lists = {
            name: ChangeList(each.carrier, read_ranges(path, stored[each.carrier]))
            for name, each in expected.lists.items()
            if each.carrier in stored
        }
    except OSError:
        return None
    return DiskLists(stamp, lists) if take_stamp(path) == stamp else None
