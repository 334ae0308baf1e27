"""Finds the new copies of this node's VMs that make no progress. DRBD reports no error for them."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.replication.protection.service import PROTECTIONS
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.versions import since

# A new copy is given up when nothing was copied to it for this time.
LIMIT_MIN: Final = 10
# The limit while its node is online, and has not reported the copy yet. It may have to fill a large volume with zeros.
CREATION_LIMIT_MIN: Final = 60


class NewCopy(Record, frozen=True, kw_only=True):
    """A copy that has never been up to date, on the node ``target``."""

    vm: str
    name: str
    target: str
    port: int
    epoch: int
    is_being_created: bool

    @property
    def limit_min(self) -> int:
        """For how many minutes this copy may make no progress."""
        return CREATION_LIMIT_MIN if self.is_being_created else LIMIT_MIN


def _no_copies(db: Reader, node: str) -> list[NewCopy]:
    return []


@since(level=4, before=_no_copies)
def new_copies(db: Reader, node: str) -> list[NewCopy]:
    """Return the new copies that a node has to send, and that it can give up."""
    return db.load(
        NewCopy,
        "SELECT r.vm, vm.name, r.node AS target, s.port, p.epoch, "
        "NOT EXISTS (SELECT 1 FROM replica_found WHERE vm = r.vm AND node = r.node) "
        "AND NOT EXISTS (SELECT 1 FROM node_away WHERE node = r.node) AS is_being_created "
        "FROM replica_incomplete JOIN replica r USING (vm, node) JOIN replica_set s ON s.vm = r.vm "
        f"JOIN {PROTECTIONS} p ON p.vm = r.vm "
        "JOIN vm ON vm.id = r.vm WHERE vm.node = ?1 AND r.node <> ?1 AND r.removing = 0 "
        "AND NOT EXISTS (SELECT 1 FROM replica WHERE vm = r.vm AND node = ?1 AND detached) ORDER BY r.vm",
        (node,),
    )


class _Progress(msgspec.Struct):
    at_ms: int
    left_bytes: int | None = None  # when the copies were last seen connected


class ProgressWatch:
    """Knows when each new copy has last made progress. The reports of a large disk are too rare to tell that."""

    def __init__(self) -> None:
        self._progress: dict[tuple[str, str, int, bool], _Progress] = {}

    def find_stalled(self, copies: list[NewCopy], observed: dict[str, ObservedReplica], now_ms: int) -> list[NewCopy]:
        """Take note of the present state, and return the copies that have reached their limit."""
        before, self._progress, stalled = self._progress, {}, []
        for copy in copies:
            key, replica = (copy.vm, copy.target, copy.port, copy.is_being_created), observed.get(copy.vm)
            progress = self._progress[key] = before.get(key) or _Progress(now_ms)
            left_bytes = replica.peers[0].out_of_sync_bytes if replica and replica.is_connected else None
            if left_bytes is not None:
                if progress.left_bytes is not None and left_bytes < progress.left_bytes:
                    progress.at_ms = now_ms
                progress.left_bytes = left_bytes
            if now_ms - progress.at_ms >= copy.limit_min * 60_000:
                stalled.append(copy)
        return stalled
