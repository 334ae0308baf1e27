"""The row of a schedule as a record."""

from girginosvm.state.records import Record


class StoredSchedule(Record, frozen=True, kw_only=True, rename={"action": "what"}):
    """A schedule of a VM. ``last_ms``, ``result`` and ``operation`` describe its last run."""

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
