"""Records all disks in a shared pool that neither a VM nor the list of retained disks has.

A VM that was lost with its host returns from these. Unlike the orphans that users see, the list is complete, and exists
from the first survey after a claim on.
"""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.shared_pool.known_disks import creator_of
from girginosvm.features.storage.shared_pool.records import OrphanDisk, find_shared_pool
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MAX_CHANGES: Final = 200  # of each kind, in one command


@action(
    "POST /v1/shared-pools/{pool}/unused-disks",
    permission="pool.report",
    summary="Report changes among the unused disks of a shared pool",
    audit="report the unused disks of storage pool {pool}",
    response=dict[str, bool],
    levels=(5,),
)
class ReportUnusedDisks(Command, frozen=True, kw_only=True):
    """Nothing is deleted because of it."""

    pool: Annotated[str, field("ID of the pool.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    revision: Annotated[int, field("Revision of the pool before the node has listed its disks.", ge=0)]
    found: Annotated[tuple[OrphanDisk, ...], field("Disks that are new, or larger.", max_length=MAX_CHANGES)] = ()
    gone: Annotated[tuple[str, ...], field("Paths of disks that are now used or deleted.", max_length=MAX_CHANGES)] = ()
    is_complete: Annotated[bool, field("No further change follows.")] = True

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        pool = find_shared_pool(tx, self.pool)
        if pool is None or not pool.is_claimed or pool.revision != self.revision:
            return {"accepted": False}
        for disk in self.found:
            values = (pool.id, disk.path, creator_of(disk.path), disk.size_bytes)
            tx.execute("INSERT OR REPLACE INTO unused_disk VALUES (?, ?, ?, ?)", values)
        for path in self.gone:
            tx.execute("DELETE FROM unused_disk WHERE path = ? AND pool = ?", (path, pool.id))
        if self.is_complete:
            tx.execute("INSERT OR IGNORE INTO listed_pool VALUES (?)", (pool.id,))
        return {"accepted": True}


def is_listed(db: Database, pool: str) -> bool:
    """Return whether all unused disks of a pool were reported since its last claim."""
    return db.one("SELECT 1 FROM listed_pool WHERE pool = ?", (pool,)) is not None


def next_reports(db: Database, pool: str, node: str, revision: int, found: dict[str, int]) -> list[ReportUnusedDisks]:
    """Return the commands that make the list equal to ``found``, which has the size of each unused disk by path."""
    listed = db.mapping("SELECT path, size_bytes FROM unused_disk WHERE pool = ? ORDER BY path", (pool,))
    new = [OrphanDisk(path=path, size_bytes=size) for path, size in sorted(found.items()) if listed.get(path) != size]
    gone = [path for path in listed if path not in found]
    count = max(len(new), len(gone), not is_listed(db, pool)) if db.has_table("listed_pool") else 0
    return [
        ReportUnusedDisks(
            pool=pool,
            node=node,
            revision=revision,
            found=tuple(new[start : start + MAX_CHANGES]),
            gone=tuple(gone[start : start + MAX_CHANGES]),
            is_complete=start + MAX_CHANGES >= count,
        )
        for start in range(0, count, MAX_CHANGES)
    ]


def note_use(tx: Tx, path: str) -> None:
    """Take a disk that a VM gets off the list."""
    tx.execute("DELETE FROM unused_disk WHERE path = ?", (path,))
