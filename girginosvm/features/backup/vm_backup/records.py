"""The rows of backups of VMs as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import VmSpec
from girginosvm.state.records import Database, Record

# Follows the name of the policy of a backup that a scan has found. No policy can have such a name, so none deletes it.
FOUND_BY_SCAN: Final = " (scan)"


class StoredBackup(Record, frozen=True, kw_only=True, rename={"spec_json": "spec"}):
    """A complete backup: one restic snapshot in the repository of its VM at a destination."""

    id: str
    created_index: int
    vm: str
    vm_name: str
    project: str
    cluster: str  # the cluster that has made it
    destination: str
    repository: str  # its path below the destination
    key: str  # ID of the recovery key that opens the repository
    snapshot: str
    node: str  # the node that has written or found it
    policy: str  # empty if a user has requested it
    taken_at_ms: int
    consistency: str
    size_bytes: int  # of all disks
    read_bytes: int = 0
    sent_bytes: int = 0
    frozen_ms: int = 0
    duration_ms: int = 0
    protected: bool = False
    verified_at_ms: int = 0
    damage: str = ""  # what a verification has found
    deleter: str = ""  # the node that is deleting it
    vm_deleted_at_ms: int = 0  # when a user deleted its VM; 0 if that exists, or was lost
    spec_json: str

    @property
    def spec(self) -> VmSpec:
        """The settings that the VM had."""
        return msgspec.json.decode(self.spec_json, type=VmSpec)

    @property
    def follows_policy(self) -> bool:
        """Whether a policy has made it, and it has been in the list ever since."""
        return bool(self.policy) and not self.policy.endswith(FOUND_BY_SCAN)


class BackupRun(Record, frozen=True, kw_only=True):
    """A backup that is being made. It waits for its turn until its node has begun the first attempt."""

    vm: str
    id: str  # the ID that the backup gets
    created_index: int
    node: str
    destination: str
    policy: str
    bandwidth_bytes_s: int  # 0: no limit
    deadline_ms: int  # log time at which it is given up; 0: never
    operation: str
    attempts: int = 0
    started_at_ms: int = 0


class BackupScan(Record, frozen=True, kw_only=True):
    """A destination whose backups a node is listing."""

    destination: str
    created_index: int
    node: str
    operation: str
    added: int = 0
    removed: int = 0


def find_backup(db: Database, backup: str) -> StoredBackup | None:
    """Return the backup with this ID, or None."""
    return db.load_one(StoredBackup, "SELECT * FROM vm_backup WHERE id = ?", (backup,))


def get_backup(db: Database, backup: str) -> StoredBackup:
    """Return a backup. Raises NotFound ``vm-backup-missing``."""
    row = find_backup(db, backup)
    if row is not None:
        return row
    if resolve(db, backup):
        raise NotFound("vm-backup-missing", phrase("backup {backup} is not complete yet", backup=backup))
    raise NotFound("vm-backup-missing", phrase("there is no backup {backup}", backup=backup))


def backups_of(db: Database, vm: str) -> list[StoredBackup]:
    """Return the backups of a VM at all destinations, the oldest first."""
    return db.load(StoredBackup, "SELECT * FROM vm_backup WHERE vm = ? ORDER BY taken_at_ms, id", (vm,))


def backups_in(db: Database, destination: str, repository: str) -> list[StoredBackup]:
    """Return the backups in one repository, the oldest first."""
    sql = "SELECT * FROM vm_backup WHERE destination = ? AND repository = ? ORDER BY taken_at_ms, id"
    return db.load(StoredBackup, sql, (destination, repository))


def find_run(db: Database, vm: str) -> BackupRun | None:
    """Return the backup of a VM that is being made, or None."""
    return db.load_one(BackupRun, "SELECT * FROM backup_run WHERE vm = ?", (vm,))


def find_scan(db: Database, destination: str) -> BackupScan | None:
    """Return the running scan of a destination, or None."""
    return db.load_one(BackupScan, "SELECT * FROM backup_scan WHERE destination = ?", (destination,))


def resolve(db: Database, text: str) -> str | None:
    """Return the ID if a backup has it or is being made with it. Backups have no names."""
    sql = "SELECT 1 FROM vm_backup WHERE id = ?1 UNION ALL SELECT 1 FROM backup_run WHERE id = ?1 LIMIT 1"
    return text if db.value(sql, (text,)) else None
