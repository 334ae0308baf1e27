"""What the cluster knows about the health of each node's storage, and the functions that load it."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.state.records import Database, Record

HealthState = Literal["ok", "unknown", "warn", "fail"]
# ``database`` is the file system with the node's database. ``node`` stands for the scan of all its disks.
PartKind = Literal["disk", "raid", "pool", "database", "node"]
MAX_TEXT: Final = 100
MAX_POOLS_TEXT: Final = 300
SEVERITY: Final[dict[HealthState, int]] = {"ok": 0, "unknown": 1, "warn": 2, "fail": 3}
_Text = Annotated[str, msgspec.Meta(max_length=MAX_TEXT)]


class StoragePart(Record, frozen=True, kw_only=True):
    """A disk, RAID array, pool or file system of a node, without any value that changes all the time.

    ``key`` stays the same when a disk gets another device ``name``. ``findings`` has the codes of what is wrong, the
    worst first, and ``pools`` the names of the pools that depend on it; both are separated by blanks.
    """

    kind: PartKind
    key: _Text
    name: _Text
    state: HealthState
    findings: Annotated[str, msgspec.Meta(max_length=500)] = ""
    model: _Text = ""
    serial: _Text = ""
    media: _Text = ""
    size_bytes: Annotated[int, msgspec.Meta(ge=0, le=2**63 - 1)] = 0
    pools: Annotated[str, msgspec.Meta(max_length=MAX_POOLS_TEXT)] = ""


class StoredPart(StoragePart, frozen=True, kw_only=True):
    """A row of ``storage_health``. ``since_ms``: the log time at which it got its state."""

    node: str
    since_ms: int


def reported_parts(db: Database, node: str) -> list[StoragePart]:
    """Return the last report of a node, in order of kind and key."""
    return db.load(StoragePart, "SELECT * FROM storage_health WHERE node = ? ORDER BY kind, key", (node,))


def troubled_parts(db: Database) -> list[StoredPart]:
    """Return the parts of all nodes that are not known to be in order."""
    sql = "SELECT * FROM storage_health WHERE state IN ('unknown', 'warn', 'fail') ORDER BY node, kind, key"
    return db.load(StoredPart, sql)


def worst(states: Iterable[HealthState]) -> HealthState:
    """Return the worst of the states; ok if there is none."""
    return max(states, key=SEVERITY.__getitem__, default="ok")
