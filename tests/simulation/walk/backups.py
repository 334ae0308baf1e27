"""Destinations in memory with the workers that use them, the actions on backups, and what must hold for backups."""

from __future__ import annotations

import asyncio
import hashlib
import itertools
from collections import defaultdict
from functools import partial
from typing import NamedTuple

from girginosvm.backup.restic import errors
from girginosvm.core.backup import vm_jobs
from girginosvm.core.backup.check_jobs import (
    Examination,
    ExamineRepository,
    PruneRepository,
    ReadSnapshot,
    RepairRepository,
)
from girginosvm.core.backup.copy_jobs import CopyBackup
from girginosvm.core.backup.destinations import restriction
from girginosvm.core.backup.restores import RestoreDisks
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.backup.reader import open_disk
from tests.simulation.walk import vm_restores
from tests.simulation.walk.stored_chunks import Damage, chunks_of, file_chunks, place_of
from tests.simulation.walk.stored_records import StoredRecords

_MARKER_BYTES = 256


class Saved(NamedTuple):
    """A snapshot. ``disks`` has the marker of each disk."""

    backup: str
    disks: dict[str, str]
    files: dict[str, bytes]
    is_incremental: bool


class Archive:
    """The snapshots by destination, repository and ID. Writing one takes ``duration_s``."""

    def __init__(self):
        self.repositories = defaultdict(dict)
        self.passwords, self.damage = {}, Damage(self.repositories)
        self.records = StoredRecords(self.connect)
        self.duration_s, self.is_away = 4, False
        self.away = set()  # the names of single destinations that are away
        self.cut_off_nodes = set()  # the acceptance test asks the destination before it uses it
        self._numbers = itertools.count(1)

    def serve(self, workers, node=""):
        """Let stand-in workers use the archive, and return them."""
        workers.answers |= {
            vm_jobs.WriteBackup: self._write,
            vm_jobs.DeleteBackups: self._delete,
            vm_jobs.FindSnapshot: self._find,
            vm_jobs.DeleteRepository: partial(self._delete_repository, node),
            vm_jobs.ListRepositories: self._list,
            vm_jobs.ReadRepositories: self._read,
            CopyBackup: self._copy,
            ExamineRepository: self._examine,
            ReadSnapshot: self._read_snapshot,
            RepairRepository: self._repair,
            PruneRepository: self._prune,
            RestoreDisks: partial(vm_restores.write_disks, self),
            **self.records.answers,
        }
        return workers

    def saved(self, backup):
        """The snapshots of a backup, in all repositories."""
        return [
            each for snapshots in self.repositories.values() for each in snapshots.values() if each.backup == backup
        ]

    async def connect(self, seconds=0.5, *users):
        """``users`` are repositories or jobs: what has a ``destination``."""
        await asyncio.sleep(seconds)
        if self.is_away or any(each.destination.name in self.away for each in users):
            raise HostError("destination-failed", "the destination is away")

    def _new_snapshot(self):
        """Its name is a hash, and says nothing about its age."""
        return hashlib.sha256(b"%d" % next(self._numbers)).hexdigest()

    def _open_for_writing(self, repository):
        require_allowed(repository.destination, repository.destination.may_write)
        place = place_of(repository)
        assert self.passwords.setdefault(place, repository.password) == repository.password
        return place, self.repositories[place]

    async def _write(self, job, progress):
        known, disks = self.repositories.get(place_of(job.repository), {}), {}
        parent = known.get(job.parent)
        for name, exported in job.disks.items():
            with open_disk(exported) as disk:
                disks[name] = disk.read(0, _MARKER_BYTES).rstrip(b"\0").decode()
                if parent and disk.changed_ranges() is not None and not list(disk.changed_ranges()):
                    assert parent.disks[name] == disks[name], "the bitmap refers to another backup"
        await self.connect(self.duration_s, job.repository)
        place, snapshots = self._open_for_writing(job.repository)
        if job.is_repeated and job.repository.destination.may_delete:
            for earlier in [name for name, each in snapshots.items() if each.backup == job.backup]:
                del snapshots[earlier]
        has_met_loss = bool(job.parent and self.damage.incomplete(place, [job.parent]))
        is_incremental = bool(parent) and not has_met_loss and all(each.is_incremental for each in job.disks.values())
        snapshot, saved = self._new_snapshot(), Saved(job.backup, disks, job.files, is_incremental)
        snapshots[snapshot] = saved
        self.damage.store(place, saved)
        incomplete = self.damage.incomplete(place, snapshots) if has_met_loss else ()
        return vm_jobs.WrittenBackup(snapshot, 1, 1, tuple(snapshots), has_met_loss, incomplete)

    async def _copy(self, job, progress):
        await self.connect(self.duration_s, job.source, job.target)
        saved = self.damage.get_snapshot(place_of(job.source), job.snapshot)
        place, snapshots = self._open_for_writing(job.target)
        self.damage.read(place_of(job.source), chunks_of(saved) - self.damage.indexed(place))
        snapshot = next((name for name, each in snapshots.items() if each is saved), None) or self._new_snapshot()
        snapshots[snapshot] = saved
        self.damage.store(place, saved)
        return vm_jobs.WrittenBackup(snapshot, 1, 1, tuple(snapshots))

    async def _delete(self, job, progress):
        await self.connect(0.5, job.repository)
        require_allowed(job.repository.destination, job.repository.destination.may_delete)
        place = place_of(job.repository)
        for snapshot in job.snapshots:
            self.repositories.get(place, {}).pop(snapshot, None)
        if job.frees_space and not self.repositories.get(place):
            self.repositories.pop(place, None)
            self.damage.forget(place)
        return ""

    async def _examine(self, job, progress):
        await self.connect(0.5, job.repository)
        place = place_of(job.repository)
        broken = self.damage.find_broken(place, job.part)
        lacks_chunks = bool(self.damage.incomplete(place, self.repositories.get(place, {})))
        return Examination(self.damage.incomplete(place, job.snapshots, broken), broken, bool(broken) or lacks_chunks)

    async def _read_snapshot(self, job, progress):
        await self.connect(0.5, job.repository)
        return self.damage.is_intact(place_of(job.repository), job.snapshot)

    async def _repair(self, job, progress):
        await self.connect(0.5, job.repository)
        require_allowed(job.repository.destination, job.repository.destination.may_delete)
        self.damage.repair(place_of(job.repository), job.broken_packs)
        return self.damage.incomplete(place_of(job.repository), job.snapshots)

    async def _prune(self, job, progress):
        """A damaged chunk that no snapshot needs stays: restic leaves up to a fifth of a repository unused."""
        await self.connect(0.5, job.repository)
        require_allowed(job.repository.destination, job.repository.destination.may_delete)

    async def _find(self, job, progress):
        await self.connect(0.5, job.repository)
        return job.snapshot in self.repositories.get(place_of(job.repository), {})

    async def _delete_repository(self, node, job, progress):
        await self.connect(0.5, job)
        if node in self.cut_off_nodes:
            raise HostError("destination-failed", f"cannot use destination {job.destination.name}: no route to host")
        if (job.destination.name, job.path) in self.repositories:
            require_allowed(job.destination, job.destination.may_delete)
        self.damage.forget((job.destination.name, job.path))
        return bool(self.repositories.pop((job.destination.name, job.path), None))

    async def _list(self, job, progress):
        await self.connect(0.5, job)
        return [path for name, path in self.repositories if name == job.destination.name]

    async def _read(self, job, progress):
        await self.connect(0.5, job)
        return [self._read_repository(job, path) for path in job.known]

    def _read_repository(self, job, path):
        place = job.destination.name, path
        snapshots, manifests, problem = self.repositories.get(place, {}), {}, None
        key = next((key.id for key in job.keys if key.text == self.passwords.get(place)), "")
        for name in sorted(snapshots.keys() - job.known[path]):
            try:
                if not key:
                    raise errors.wrong_key()
                self.damage.read(place, file_chunks(snapshots[name], [job.manifest_name]))
                manifests[name] = snapshots[name].files[job.manifest_name]
            except HostError as error:
                problem = error.body()
        return vm_jobs.FoundRepository(
            path=path, snapshots=tuple(sorted(snapshots)), key=key, manifests=manifests, problem=problem
        )


def require_allowed(destination, is_allowed):
    """Raise what a store raises for a change that the mode of its destination forbids."""
    if not is_allowed:
        raise HostError("destination-restricted", restriction(destination.name, destination.mode))


def find_violations(cluster, archive):
    """Each listed backup is complete and at its destination, and no host exports a disk."""
    for listed in cluster.list("ListVmBackups"):
        backup = cluster.query("ShowVmBackup", backup=listed.id)
        saved = archive.repositories.get((backup.destination, backup.repository), {}).get(backup.snapshot)
        if backup.state != "complete":
            yield f"backups: one of {backup.vm_name} is {backup.state}"
        elif saved is None or list(saved.disks) != [f"disk{disk.number}.raw" for disk in backup.disks]:
            yield f"backups: the destination does not have the disks of {backup.id}"
    for node in cluster.nodes:
        yield from (f"backups: {vm} is still exported ({node.name})" for vm in node.host.state.section("exports"))


def _destination(c):
    return c.one(*(row["name"] for row in c.cluster.engine.rows("SELECT name FROM destination ORDER BY name")))


def _backup(c, *states):
    return c.item("ListVmBackups", lambda backup: backup.state in states)


def _copy_backups(c):
    source = _backup(c, "complete").destination
    return {"destination": source, "to": "cloud" if source == "nas" else "nas"}


def _add_destination(c):
    name = c.one("nas", "cloud")
    return {"name": name, "deletes_at_once": name == "nas"}


# Walks draw them only on request: they would push other actions out of the short walks of CI.
BACKUP_COMMANDS = {
    "RunVmBackup": (60, lambda c: {"vm": c.suitable_vm().name, "destination": _destination(c)}),
    "CancelVmBackup": (10, lambda c: {"vm": _backup(c, "waiting", "running").vm}),
    "ProtectVmBackup": (2, lambda c: {"backup": _backup(c, "complete").id, "off": c.chance()}),
    "RemoveVmBackup": (8, lambda c: {"backup": _backup(c, "complete").id}),
    "CopyBackups": (8, _copy_backups),
    "ScanDestination": (4, lambda c: {"destination": _destination(c), "node": c.node()}),
    "RemoveDestination": (1, lambda c: {"destination": _destination(c)}),
}
BACKUP_INCIDENTS = {"add_destination": (6, _add_destination)}
BACKUP_REPORTS = {
    *("BeginVmBackup", "ReportVmBackup", "ReportVmBackupDeletion", "ReportScan"),
    *("BeginBackupCopy", "ReportBackupCopy", "EndBackupCopy"),
    *("StoreDestination", "StoreRecoveryKey"),
}
