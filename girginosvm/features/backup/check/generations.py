"""Chooses the repository for a new backup of a VM.

A repository stores each chunk once, so a backup that sends everything again needs a new one. Second copies in the old
one would not do: a prune keeps either copy, also the damaged one. The repositories of a VM are numbered from the second
one on, as ``VM.n2``, and later backups go to the one with the highest number.
"""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.backup.destinations import RecoveryKey
from girginosvm.features.backup.check.wishes import is_full
from girginosvm.features.backup.destination.service import may_delete, repository_path
from girginosvm.features.backup.vm_backup.records import BackupRun
from girginosvm.state.records import Database

_NUMBER: Final = re.compile(r"\.n([0-9]{1,6})(?:\.|$)")
_NEEDS_REPAIR: Final = """SELECT 1 FROM repository_schedule
WHERE destination = ? AND repository = ? AND place IN ('', ?) AND needs_repair"""
_PATHS: Final = """SELECT repository FROM vm_backup WHERE vm = ?1 AND +destination = ?2
UNION SELECT repository FROM deleted_backup WHERE vm = ?1 AND +destination = ?2 ORDER BY 1"""


def repository_for(db: Database, cluster: str, run: BackupRun, key: RecoveryKey) -> str:
    """Return the path of the repository that a run writes to. A repeated attempt gets the same one."""
    numbers = (_NUMBER.search(path) for path in db.column(_PATHS, (run.vm, run.destination)))
    number = max((int(match[1]) for match in numbers if match), default=1)
    number += is_full(db, run.id) or _stays_damaged(db, run, _path(cluster, run, number, key))
    return _path(cluster, run, number, key)


def _stays_damaged(db: Database, run: BackupRun, path: str) -> bool:
    """Whether a repository has damage that new backups would share, and that the cluster may not repair."""
    return not may_delete(db, run.destination) and bool(db.value(_NEEDS_REPAIR, (run.destination, path, run.node)))


def _path(cluster: str, run: BackupRun, number: int, key: RecoveryKey) -> str:
    return repository_path(cluster, run.vm if number == 1 else f"{run.vm}.n{number}", key)
