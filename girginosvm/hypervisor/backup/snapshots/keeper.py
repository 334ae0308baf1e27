"""Keeps a snapshot of each disk from its last backup to a destination, and derives the changes of the next one from it.

A backup equals its snapshot outside its *gap*, which has all writes between the two. So two backups differ at most
where their snapshots do, and in their gaps. No error here fails a backup: it then reads everything.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
from collections.abc import Callable, Iterable, Mapping
from typing import Final
from weakref import WeakValueDictionary

import msgspec

from girginosvm.core.backup.disks import ByteRange, coarsened
from girginosvm.core.backup.exports import BITMAP_GRANULARITY_BYTES, ExportedDisk, ExportSpec
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.backup.snapshots.store import SNAPSHOT_IS_GONE, Comparison, Note, SnapshotStore

_MAX_GAP_RANGES: Final = 2000
_MAX_CHANGED_RANGES: Final = 100_000
_LATE_S: Final = 600  # a snapshot can appear for so long after its request was given up
_UNFINISHED: Final = ""  # stands for the destination of a snapshot whose backup or deletion has not ended
_RESIZED: Final = "the size of the disk has changed"


class TakenSnapshot(msgspec.Struct, frozen=True):
    """What a disk has got for a backup. ``previous`` is the note of the backup that it was compared with."""

    comparison: Comparison
    previous: Note | None = None


class SnapshotKeeper:
    """``store_of`` takes the path of a disk or of a pool. Only ``trim`` deletes snapshots."""

    def __init__(self, store_of: Callable[[str], SnapshotStore]) -> None:
        self._store_of = store_of
        self._in_use: dict[str, dict[str, str]] = {}  # by VM and path: the name of a snapshot of its export
        self._new_notes: dict[str, dict[str, Note]] = {}  # by VM and path: what counts if its backup succeeds
        self._kept: dict[str, dict[str, frozenset[str]]] = {}  # by pool and path: the destinations with a snapshot
        self._touched: set[str] = set()  # the paths about which that may be wrong
        self._awaited_until: dict[str, float] = {}  # by path: until when a late snapshot is looked for
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    async def take(self, spec: ExportSpec, disk: str) -> TakenSnapshot:
        """Make the snapshot of a disk. The caller records all writes from before this call to the backup's moment."""
        path, name = spec.disks[disk].path, secrets.token_hex(8)
        self._in_use.setdefault(spec.vm, {})[path] = name
        is_answered = False
        try:
            previous = (await self._read_notes(path)).get(spec.destination)
            if previous and (previous.backup, previous.disk) != (spec.previous_backup, disk):
                previous = None
            comparison = await self._store_of(path).take(path, name, previous.snapshot if previous else None)
            is_answered = True
        except HostError as error:
            return TakenSnapshot(Comparison(problem=f"the storage has made no snapshot: {error.detail}"))
        finally:
            self._touched.add(path)
            if not is_answered:
                self._awaited_until[path] = asyncio.get_running_loop().time() + _LATE_S
        return TakenSnapshot(comparison, previous)

    def with_changes(
        self, spec: ExportSpec, disk: ExportedDisk, taken: TakenSnapshot, gap: Iterable[ByteRange]
    ) -> ExportedDisk:
        """Return an exported disk with its changes, or with the reason why the storage does not know them.

        A backup from QEMU's bitmap gets no note: it lacks the writes of other programs, which its snapshot has."""
        comparison, previous = taken.comparison, taken.previous
        gap = coarsened(gap, BITMAP_GRANULARITY_BYTES, disk.size_bytes, _MAX_GAP_RANGES)
        is_resized = previous is not None and previous.size_bytes != disk.size_bytes
        is_compared = comparison.changed is not None and not is_resized
        if comparison.snapshot is not None and (is_compared or not disk.is_incremental):
            note = Note(
                backup=spec.backup, disk=disk.name, size_bytes=disk.size_bytes, snapshot=comparison.snapshot, gap=gap
            )
            self._new_notes.setdefault(spec.vm, {})[spec.disks[disk.name].path] = note
        if is_resized:
            return msgspec.structs.replace(disk, snapshot_problem=_RESIZED)
        if previous is None or comparison.changed is None:
            return msgspec.structs.replace(disk, snapshot_problem=comparison.problem or SNAPSHOT_IS_GONE)
        ranges = (*previous.gap, *comparison.changed, *gap)
        changed = coarsened(ranges, BITMAP_GRANULARITY_BYTES, disk.size_bytes, _MAX_CHANGED_RANGES)
        return msgspec.structs.replace(disk, source=msgspec.structs.replace(disk.source, changed=changed))

    async def finish(self, vm: str, destination: str, *, succeeded: bool) -> None:
        """Let the snapshots of an export take the place of those before, or leave them to ``trim``.

        After a success, the snapshot of the previous backup is of no use, even if a disk has got no new one."""
        notes = self._new_notes.pop(vm, {})
        try:
            for path in list(self._in_use.get(vm, ())) if succeeded else ():
                with contextlib.suppress(HostError):
                    await self._replace_note(path, destination, notes.get(path))
        finally:
            self._touched.update(self._in_use.pop(vm, ()))

    async def trim(self, pool: str, wanted: Mapping[str, frozenset[str]]) -> bool:
        """See ``DiskExports.trim_snapshots``. This asks only about disks for which something may have changed."""
        store, known = self._store_of(pool), self._kept.get(pool, {})
        is_full = any(known.values()) and not await store.has_room(pool)
        if is_full:
            wanted = dict.fromkeys(wanted, frozenset())
        now_s = asyncio.get_running_loop().time()
        self._touched.update(self._awaited_until)
        self._awaited_until = {path: until_s for path, until_s in self._awaited_until.items() if until_s > now_s}
        touched = self._touched & (wanted.keys() | known.keys())
        known = {path: kept for path, kept in known.items() if kept or path in wanted}
        due = touched | (wanted.keys() - known.keys())
        due |= {path for path, kept in known.items() if not kept <= wanted.get(path, frozenset())}
        errors: list[HostError] = []
        if due or pool not in self._kept:
            self._touched -= touched
            try:
                found = await store.survey(pool, sorted(due.intersection(wanted)))
                known |= dict.fromkeys(due, frozenset())
                for path, names in found.items():
                    try:
                        known[path] = await self._trim_disk(path, names, wanted.get(path, frozenset()), is_full=is_full)
                    except HostError as error:
                        if error.code != "volume-lost":  # otherwise it was deleted with its snapshots meanwhile
                            known[path] = frozenset({_UNFINISHED})
                            errors.append(error)
            except BaseException:
                self._touched |= touched
                raise
        self._kept[pool] = {path: kept for path, kept in known.items() if kept or path in wanted}
        if errors:
            raise errors[0]
        return any(known.values()) or not wanted.keys().isdisjoint(self._awaited_until)

    async def _trim_disk(self, path: str, names: list[str], wanted: frozenset[str], *, is_full: bool) -> frozenset[str]:
        """Return the destinations of the snapshots that stay. No backup reads its snapshot, so any can be deleted."""
        async with self._lock(path):
            notes = await self._read_notes(path)
            staying = {destination: note for destination, note in notes.items() if destination in wanted}
            keepers = {} if is_full else {used[path]: _UNFINISHED for used in self._in_use.values() if path in used}
            keepers |= {note.snapshot.name: destination for destination, note in staying.items()}
            for name in names:
                if name not in keepers:
                    await self._store_of(path).remove(path, name)
            if staying != notes:
                await self._write_notes(path, staying)
        return frozenset(keepers[name] for name in names if name in keepers)

    async def _replace_note(self, path: str, destination: str, note: Note | None) -> None:
        async with self._lock(path):
            notes = await self._read_notes(path)
            if note is not None:
                await self._write_notes(path, notes | {destination: note})
            elif notes.pop(destination, None):
                await self._write_notes(path, notes)

    def _lock(self, path: str) -> asyncio.Lock:
        return self._locks.setdefault(path, asyncio.Lock())

    async def _read_notes(self, path: str) -> dict[str, Note]:
        try:
            return msgspec.json.decode(await self._store_of(path).read_notes(path), type=dict[str, Note])
        except msgspec.MsgspecError:
            return {}

    async def _write_notes(self, path: str, notes: dict[str, Note]) -> None:
        await self._store_of(path).write_notes(path, msgspec.json.encode(notes) if notes else b"")
