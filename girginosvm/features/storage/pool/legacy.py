"""What version 1 of the storage commands does differently. Old log entries must give the same rows."""

from __future__ import annotations

from girginosvm.features.cluster.node.placement_types import PlacementRequest
from girginosvm.features.storage.pool.records import Pool, RetainedDisk
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def find_conflicting_pool(tx: Tx, name: str, path: str) -> Pool | None:
    """Return a pool with the same name or the same path: each pool needs a directory of its own."""
    return tx.load_one(Pool, "SELECT * FROM pool WHERE name = ? OR path = ? ORDER BY id", (name, path))


def describe_forgotten_disk(tx: Tx, disk: RetainedDisk) -> dict[str, str]:
    """Return the answer of ``ForgetDisk`` without the node of the disk."""
    return {"disk": disk.id, "path": disk.path}


def ignore_earlier_row(tx: Tx, node: str, path: str) -> RetainedDisk | None:
    """Retain a disk without looking for a row that it already has."""
    return None


def name_in_request(db: Reader | Tx, request: PlacementRequest, pool: str) -> str:
    """Below feature level 3, name a pool as the request does: by its ID for a migration. Batches store such texts."""
    return request.pool


def ignore_free_space(db: Reader | Tx, left_bytes: int, free_bytes: int) -> int:
    """Below feature level 3, a pool can offer more than its free space."""
    return left_bytes


def no_expired_disks(db: object, node: str, now_ms: int) -> dict[str, str]:
    """Below level 3, a retained disk has no time at which it is deleted."""
    return {}
