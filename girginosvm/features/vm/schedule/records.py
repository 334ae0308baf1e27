"""The row of a schedule as a record."""

from typing import cast

from girginosvm.features.vm.schedule.attached_actions import Depth
from girginosvm.state.records import Record


class StoredSchedule(Record, frozen=True, kw_only=True, rename={"action": "what"}):
    """A schedule of a VM. ``last_ms``, ``result`` and ``operation`` describe its last run.

    The ``action`` of a drill includes its depth, as in `drill boot`.
    """

    id: str
    vm: str
    action: str
    cron: str
    keep: int
    next_ms: int
    last_ms: int
    result: str
    operation: str
    created_by: str = ""
    zone: str = ""  # of ``cron``, as ``parse_zone`` takes it

    @property
    def depth(self) -> Depth | None:
        """The depth of a drill, or None for another action."""
        return cast(Depth | None, self.action.partition(" ")[2] or None)
