"""The jobs that write, delete and find backups of VMs."""

from __future__ import annotations

import msgspec

from girginosvm.core.backup.destinations import DestinationSpec, RecoveryKey, RepositorySpec
from girginosvm.core.backup.exports import ExportedDisk
from girginosvm.core.backup.jobs import Job
from girginosvm.core.errors import ProblemBody


class WrittenBackup(msgspec.Struct, frozen=True):
    """The snapshot of a new backup, and how much was read from the disks and sent to the destination.

    ``snapshots``: all that the repository has now, if that is known. ``has_met_loss``: it lacked the parent or chunks.
    The snapshots that still lack data afterwards are ``incomplete``. ``later``: see ``CopyBackup``.
    ``has_read_all``: of at least one disk.
    """

    snapshot: str
    read_bytes: int
    sent_bytes: int
    snapshots: tuple[str, ...] | None = None
    has_met_loss: bool = False
    incomplete: tuple[str, ...] = ()
    later: tuple[WrittenBackup, ...] = ()
    has_read_all: bool = False


class WriteBackup(Job[WrittenBackup], frozen=True, kw_only=True):
    """Writes exported disks and small files as one snapshot.

    ``parent`` is the snapshot that the changes of the disks refer to. ``is_repeated`` says that an earlier attempt may
    have left a snapshot, which this one replaces.
    """

    function = "vm_backups.write_backup"

    repository: RepositorySpec
    backup: str
    vm_name: str
    disks: dict[str, ExportedDisk]
    files: dict[str, bytes]
    parent: str | None = None
    is_repeated: bool = False
    bandwidth_bytes_s: int = 0


class DeleteBackups(Job[str], frozen=True, kw_only=True):
    """Deletes snapshots, and with ``frees_space`` the data that no other one needs.

    The result is the reason why that data stays until the next deletion, or an empty text.
    """

    function = "vm_backups.delete_backups"

    repository: RepositorySpec
    snapshots: tuple[str, ...]
    frees_space: bool


class FindSnapshot(Job[bool], frozen=True):
    """Returns whether a repository has a snapshot. It gives up soon at a destination that does not answer."""

    function = "vm_backups.find_snapshot"
    has_low_priority = False

    repository: RepositorySpec
    snapshot: str


class DeleteRepository(Job[bool], frozen=True):
    """Deletes a repository with all its backups, without retries. It fails at a destination that does not answer, also
    if the repository does not exist. The result says whether it had any file."""

    function = "vm_backups.delete_repository"

    destination: DestinationSpec
    path: str


class ListRepositories(Job[list[str]], frozen=True):
    """Returns the paths of the repositories of VMs at a destination, those of all clusters."""

    function = "vm_backups.list_repositories"

    destination: DestinationSpec


class FoundRepository(msgspec.Struct, frozen=True, kw_only=True):
    """What a scan has read of a repository.

    ``snapshots`` has the IDs of all. ``manifests`` has the ``vm.json`` of each new one, and ``key`` is the ID of the
    key that has opened them. ``problem`` says why some of them could not be read.
    """

    path: str
    snapshots: tuple[str, ...]
    key: str = ""
    manifests: dict[str, bytes] = {}
    problem: ProblemBody | None = None


class ReadRepositories(Job[list[FoundRepository]], frozen=True, kw_only=True):
    """Reads the file ``manifest_name`` of the snapshots that are not known. ``known`` has those by repository."""

    function = "vm_backups.read_repositories"

    destination: DestinationSpec
    keys: tuple[RecoveryKey, ...]
    known: dict[str, tuple[str, ...]]
    manifest_name: str
