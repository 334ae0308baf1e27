"""Chooses the repository for a new backup of a VM, and for a copy.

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

_NUMBER: Final = re.compile(r"\.n([0-9]{1,6})(?=\.|$)")
_NEEDS_REPAIR: Final = """SELECT 1 FROM repository_schedule
WHERE destination = ? AND repository = ? AND place IN ('', ?) AND needs_repair"""
_PATHS: Final = """SELECT repository FROM vm_backup WHERE vm = ?1 AND +destination = ?2
UNION SELECT repository FROM deleted_backup WHERE vm = ?1 AND +destination = ?2 ORDER BY 1"""


def repository_for(db: Database, cluster: str, run: BackupRun, key: RecoveryKey) -> str:
    """Return the path of the repository that a run writes to. A repeated attempt gets the same one."""
    first = repository_path(cluster, run.vm, key)
    return choose_repository(db, run.destination, run.node, run.vm, first, is_new=is_full(db, run.id))


def choose_repository(
    db: Database, destination: str, node: str, vm: str, like: str, *, is_new: bool = False, former: str = ""
) -> str:
    """Return the path to which a node writes a backup or a copy. It is never one whose damage cannot be repaired.

    The path ``like`` gives the cluster, the key and the lowest number. ``former`` is where the destination has had
    this backup before. With ``is_new``, the backup shares no data with earlier ones.
    """
    if former and not _stays_damaged(db, destination, node, former):
        return former
    number = max(map(number_of, (like, *db.column(_PATHS, (vm, destination))))) + is_new
    while _stays_damaged(db, destination, node, _with_number(like, number)):
        number += 1
    return _with_number(like, number)


def number_of(path: str) -> int:
    """Return the number of a repository among those of its VM at a destination."""
    match = _NUMBER.search(path)
    return int(match[1]) if match else 1


def _stays_damaged(db: Database, destination: str, node: str, path: str) -> bool:
    """Whether a repository has damage that new backups would share, and that the cluster may not repair."""
    return not may_delete(db, destination) and bool(db.value(_NEEDS_REPAIR, (destination, path, node)))


def _with_number(path: str, number: int) -> str:
    directory, dot, key = _NUMBER.sub("", path).partition(".")
    return f"{directory}{f'.n{number}' if number > 1 else ''}{dot}{key}"
