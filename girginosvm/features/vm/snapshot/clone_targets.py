"""Records the clones that still have to move to another node. The feature ``clone_move`` takes them there."""

from __future__ import annotations

import msgspec

from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx


class CloneTarget(Record, frozen=True, kw_only=True):
    """Where a clone goes, and how far it has come."""

    vm: str
    target: str
    pool: str  # empty: each disk keeps its pool
    starts: bool
    operation: str
    generation: int = 0  # the one that the VM has after the present step, unless a user changes it
    migration: str = ""  # the operation of its move, once that has begun

    @property
    def subject(self) -> str:
        """The subject of the clone's operation after the copy. The end of the migration does not end it."""
        return operations.part_of(self.vm, "clone")


def find_target(db: Database, vm: str) -> CloneTarget | None:
    """Return the target of a clone, or None if it has arrived or stays on the node of its source."""
    return db.load_one(CloneTarget, "SELECT * FROM clone_target WHERE vm = ?", (vm,))


def store_target(tx: Tx, target: CloneTarget) -> None:
    """Insert or replace the target of a clone."""
    delete_target(tx, target.vm)
    tx.insert("clone_target", **msgspec.structs.asdict(target))


def delete_target(tx: Tx, vm: str) -> None:
    """Let a clone stay where it is."""
    tx.execute("DELETE FROM clone_target WHERE vm = ?", (vm,))


def await_move(tx: Tx, clone: Vm, target: CloneTarget) -> None:
    """Let a clone with complete disks be defined, and stay off. A request to start it waits for its arrival."""
    starts = target.starts or clone.power == "on"
    rows.next_generation(tx, clone.id, power="off")
    store_target(tx, msgspec.structs.replace(target, starts=starts, generation=clone.generation + 1))
    operations.change_subject(tx, target.operation, target.subject, 1)
