"""Destinations in memory with the workers that use them, the actions on backups, and what must hold for backups."""

from __future__ import annotations

import asyncio
import itertools
from collections import defaultdict
from functools import partial
from typing import NamedTuple

from girginosvm.core.backup import vm_jobs
from girginosvm.core.backup.check_jobs import Examination, ExamineRepository, PruneRepository
from girginosvm.core.backup.copy_jobs import CopyBackup
from girginosvm.core.backup.restores import RestoreDisks
from girginosvm.core.errors import HostError
from girginosvm.hypervisor.backup.reader import open_disk
from tests.simulation.walk import vm_restores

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
        self.passwords = {}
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
            PruneRepository: lambda job, progress: self.connect(),
            RestoreDisks: partial(vm_restores.write_disks, self),
        }
        return workers

    def saved(self, backup):
        """The snapshots of a backup, in all repositories."""
        return [
            each for snapshots in self.repositories.values() for each in snapshots.values() if each.backup == backup
        ]

    async def connect(self, seconds=0.5, *repositories):
        await asyncio.sleep(seconds)
        if self.is_away or any(each.destination.name in self.away for each in repositories):
            raise HostError("destination-failed", "the destination is away")

    async def _write(self, job, progress):
        place = job.repository.destination.name, job.repository.path
        assert self.passwords.setdefault(place, job.repository.password) == job.repository.password
        snapshots, disks = self.repositories[place], {}
        for earlier in [name for name, each in snapshots.items() if job.is_repeated and each.backup == job.backup]:
            del snapshots[earlier]
        parent = snapshots.get(job.parent)
        for name, exported in job.disks.items():
            with open_disk(exported) as disk:
                disks[name] = disk.read(0, _MARKER_BYTES).rstrip(b"\0").decode()
                if parent and disk.changed_ranges() is not None and not list(disk.changed_ranges()):
                    assert parent.disks[name] == disks[name], "the bitmap refers to another backup"
        await self.connect(self.duration_s)
        snapshot = f"{next(self._numbers):064x}"
        is_incremental = parent is not None and all(disk.is_incremental for disk in job.disks.values())
        snapshots[snapshot] = Saved(job.backup, disks, job.files, is_incremental)
        return vm_jobs.WrittenBackup(snapshot, 1, 1, tuple(snapshots), bool(job.parent) and parent is None)

    async def _copy(self, job, progress):
        await self.connect(self.duration_s, job.source, job.target)
        saved = self.repositories.get((job.source.destination.name, job.source.path), {}).get(job.snapshot)
        if saved is None:
            raise HostError("backup-damaged", "the snapshot is missing")
        place = job.target.destination.name, job.target.path
        assert self.passwords.setdefault(place, job.target.password) == job.target.password
        snapshots = self.repositories[place]
        snapshot = next((name for name, each in snapshots.items() if each is saved), f"{next(self._numbers):064x}")
        snapshots[snapshot] = saved
        return vm_jobs.WrittenBackup(snapshot, 1, 1, tuple(snapshots))

    async def _delete(self, job, progress):
        await self.connect()
        for snapshot in job.snapshots:
            self.repositories[job.repository.destination.name, job.repository.path].pop(snapshot, None)
        return ""

    async def _examine(self, job, progress):
        await self.connect(0.5, job.repository)
        snapshots = self.repositories.get((job.repository.destination.name, job.repository.path), {})
        return Examination(damaged=tuple(each for each in job.snapshots if each not in snapshots))

    async def _find(self, job, progress):
        await self.connect(0.5, job.repository)
        return job.snapshot in self.repositories.get((job.repository.destination.name, job.repository.path), {})

    async def _delete_repository(self, node, job, progress):
        await self.connect()
        if node in self.cut_off_nodes:
            raise HostError("destination-failed", f"cannot use destination {job.destination.name}: no route to host")
        return bool(self.repositories.pop((job.destination.name, job.path), None))

    async def _list(self, job, progress):
        await self.connect()
        return [path for name, path in self.repositories if name == job.destination.name]

    async def _read(self, job, progress):
        await self.connect()
        return [self._read_repository(job, path) for path in job.known]

    def _read_repository(self, job, path):
        snapshots = self.repositories.get((job.destination.name, path), {})
        key = next((key.id for key in job.keys if key.text == self.passwords.get((job.destination.name, path))), "")
        new = {name: each.files[job.manifest_name] for name, each in snapshots.items() if name not in job.known[path]}
        problem = HostError("repository-key-wrong", "wrong key").body() if new and not key else None
        return vm_jobs.FoundRepository(
            path=path, snapshots=tuple(snapshots), key=key, manifests=new if key else {}, problem=problem
        )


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
