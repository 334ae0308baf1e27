"""The rows of drills as records."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.features.vm.schedule.attached_actions import Depth
from girginosvm.state.records import Database, Record

KIND: Final = "vm.drill"  # of the operation
Result = Literal["passed", "failed", "skipped"]


class DrillRun(Record, frozen=True, kw_only=True):
    """A drill that is under way. ``home`` and ``standby`` are the two nodes of the VM at its beginning.

    ``moved_index`` is the log entry with which a `switch` has begun to move the VM, or 0."""

    vm: str
    depth: Depth
    created_index: int
    at_ms: int
    home: str
    standby: str
    moved_index: int = 0


class DrillResult(Record, frozen=True, kw_only=True):
    """When a drill has last passed and failed; 0: never. ``problem`` is empty unless the failure came last."""

    vm: str
    depth: Depth
    passed_at_ms: int
    failed_at_ms: int
    problem: str

    @property
    def reason(self) -> Message | None:
        """Why the drill has failed, unless it has passed since."""
        return msgspec.json.decode(self.problem, type=Message) if self.problem else None


def find_run(db: Database, vm: str, index: int) -> DrillRun | None:
    """Return the drill that the log entry ``index`` has begun, or None if it has ended."""
    return db.load_one(DrillRun, "SELECT * FROM drill_run WHERE vm = ? AND created_index = ?", (vm, index))
