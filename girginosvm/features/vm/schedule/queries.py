"""Lists the schedules of one VM, and those of all VMs."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.shared.time_zone import zone_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.schedule.records import StoredSchedule
from girginosvm.features.vm.schedule.service import schedules_of, zone_sql
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

# A VM without a schedule has one row, with its own ID. The parameter is the action that `--without` names.
_OF_ALL_VMS: Final = """SELECT ifnull(s.id, vm.id) AS id, ifnull(s.created_index, vm.created_index) AS created_index,
  vm.id AS vm_id, vm.name AS vm, vm.project, ifnull(s.id, '') AS schedule, s.next_ms, nullif(s.last_ms, 0) AS last_ms,
  ifnull(substr(s.what, 1, instr(s.what || ' ', ' ') - 1), '') AS action,
  ifnull(substr(s.what, instr(s.what || ' ', ' ') + 1), '') AS depth, ifnull(s.cron, '') AS cron,
  iif(s.id IS NULL, '', iif({zone} = '', 'UTC', substr({zone}, 1, instr({zone}, ' ') - 1))) AS schedule_zone,
  ifnull(s.keep, 0) AS keep, coalesce((SELECT state FROM operation WHERE id = s.operation), s.result, '') AS last_result
  FROM vm LEFT JOIN schedule s ON s.vm = vm.id AND ?1 = ''
  WHERE ?1 = '' OR NOT EXISTS (SELECT 1 FROM schedule o WHERE o.vm = vm.id AND o.what || ' ' LIKE ?1 || ' %')"""
_COLUMNS: Final = {name: name for name in ("project", "action", "depth", "cron", "keep", "last_result")} | {
    "id": "schedule",
    "schedule_zone": "schedule_zone",
    "vm": "vm",
    "vm_id": "vm_id",
    "next_at": "next_ms",
    "last_at": "last_ms",
}


class Schedule(msgspec.Struct, frozen=True, kw_only=True):
    """``last_result``: `running`, `done`, `failed`, `refused`, `missed`, `skipped` (there was nothing to do), or empty.
    The history of the VM has the reason. ``created_by``: the user or token that has added it; empty if it is older
    than release 0.3.0, or has come with a node that joined. ``depth`` is that of a drill.
    ``schedule_zone``: the time zone of ``cron``."""

    id: str
    action: str
    cron: str
    schedule_zone: str = "UTC"
    keep: int
    next_at: str
    last_at: str | None
    last_result: str
    created_by: str = ""
    depth: str = ""


class Schedules(msgspec.Struct, frozen=True):
    """The oldest first."""

    items: list[Schedule]


class ScheduleOfVm(msgspec.Struct, frozen=True, kw_only=True):
    """A schedule with its VM. For a VM that has none, ``id`` and ``action`` are empty, and ``next_at`` is null."""

    id: str
    vm: str
    vm_id: str
    project: str
    action: str
    depth: str
    cron: str
    schedule_zone: str = "UTC"
    keep: int
    next_at: str | None
    last_at: str | None
    last_result: str


class SchedulesOfVms(msgspec.Struct, frozen=True):
    """A page of the schedules of all VMs."""

    items: list[ScheduleOfVm]
    next: str
    applied_index: int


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
        schedule_zone=zone_name(row.zone),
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
    """Shows the next run of each schedule, and the result of its last run. `vm schedule list --all` lists the schedules
    of all VMs."""

    etag_rows = (("schedule", "vm"),)
    vm: VmRef

    def fetch(self, reader: Reader) -> Schedules:
        return Schedules([_to_response(reader, row) for row in schedules_of(reader, self.vm)])


@action(
    "GET /v1/schedules",
    cli="schedule list --all",
    permission="schedule.read",
    summary="List the schedules of all VMs, and the VMs that have none",
    response=SchedulesOfVms,
    examples=("girginosvm vm schedule list --all --without snapshot",),
)
class ListAllSchedules(ListQuery, frozen=True, kw_only=True):
    """A VM without a schedule has a row without an action. The rows are sorted by the name of the VM, unless you choose
    another order."""

    without: Annotated[
        Literal["snapshot", "start", "stop", "reboot", "drill"] | None,
        field("List only the VMs that have no schedule with this action, one row for each."),
    ] = None

    def fetch(self, reader: Reader) -> SchedulesOfVms:
        request = msgspec.structs.replace(self, sort=self.sort or "vm")
        sql = _OF_ALL_VMS.format(zone=zone_sql(reader))
        rows, cursor = fetch_page(
            reader, sql, _COLUMNS, request, indexed_fields=frozenset({"vm"}), sql_params=(self.without or "",)
        )
        items = [to_answer(ScheduleOfVm, row, id=row["schedule"]) for row in rows]
        return SchedulesOfVms(items, cursor, reader.applied_index)
