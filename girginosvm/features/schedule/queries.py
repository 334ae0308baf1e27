"""Lists the schedules of a VM."""

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef
from girginosvm.features.schedule.records import StoredSchedule
from girginosvm.features.schedule.service import schedules_of
from girginosvm.features.timestamps import rfc3339
from girginosvm.state.reader import Reader


class Schedule(msgspec.Struct, frozen=True, kw_only=True):
    """``last_result``: `running`, `done`, `failed`, `refused`, `missed`, `skipped` (there was nothing to do), or empty.
    The history of the VM has the reason. ``created_by``: the user or token that has added it; empty if it is older
    than release 0.3.0, or has come with a node that joined. ``depth`` is that of a drill."""

    id: str
    action: str
    cron: str
    keep: int
    next_at: str
    last_at: str | None
    last_result: str
    created_by: str = ""
    depth: str = ""


class Schedules(msgspec.Struct, frozen=True):
    """The oldest first."""

    items: list[Schedule]


def find_id(reader: Reader, text: str) -> str | None:
    """Find a schedule by its ID; it has no name."""
    return text if reader.one("SELECT 1 FROM schedule WHERE id = ?", (text,)) else None


def _to_response(reader: Reader, row: StoredSchedule) -> Schedule:
    state = reader.value("SELECT state FROM operation WHERE id = ?", (row.operation,))
    return Schedule(
        id=row.id,
        action=row.action.partition(" ")[0],
        depth=row.depth or "",
        cron=row.cron,
        keep=row.keep,
        next_at=rfc3339(row.next_ms),
        last_at=rfc3339(row.last_ms) if row.last_ms else None,
        last_result=state or row.result,
        created_by=row.created_by,
    )


@action(
    "GET /v1/vms/{vm}/schedules",
    cli="schedule list",
    permission="schedule.read",
    summary="List the schedules of a VM",
    response=Schedules,
)
class ListSchedules(Query, frozen=True, kw_only=True):
    """Each with its next run, and the result of its last one."""

    etag_rows = (("schedule", "vm"),)
    vm: VmRef

    def fetch(self, reader: Reader) -> Schedules:
        return Schedules([_to_response(reader, row) for row in schedules_of(reader, self.vm)])
