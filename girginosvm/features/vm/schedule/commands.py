"""Commands that add, delete and run schedules."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, Problem, Unavailable, field_error
from girginosvm.core.fields import SCHEDULE_ZONE_HELP, VmRef, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.time_zone import stored_zone, zone_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.pause.records import find_pause
from girginosvm.features.vm.schedule import legacy, service
from girginosvm.features.vm.schedule.attached_actions import ATTACHED, Depth
from girginosvm.features.vm.schedule.cron import parse_cron, to_stored_form
from girginosvm.features.vm.schedule.records import StoredSchedule
from girginosvm.features.vm.snapshot.commands import MAX_SNAPSHOTS, CreateSnapshot, plan_snapshot, supports_snapshots
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_SCHEDULES: Final = 20
MAX_DELAY_MS: Final = 600_000  # a later run would surprise its user
_DEFAULT_KEEP: Final = 7


def _invalid(pointer: str, detail: Message | str) -> Invalid:
    return Invalid("schedule-invalid", detail, errors=(field_error(pointer, detail),))


def _times_text(cron: str, zone: str) -> str:
    return f"{cron} ({zone_name(zone)})" if zone else cron


@since(level=3, before=legacy.cron_as_written)
def _stored_cron(tx: Tx, text: str) -> str:
    return to_stored_form(text)


@since(level=3)
def _record_author(tx: Tx, schedule: str) -> None:
    tx.execute("UPDATE schedule SET created_by = ? WHERE id = ?", (tx.actor.name, schedule))


@action(
    "POST /v1/vms/{vm}/schedules",
    cli="schedule add",
    permission="schedule.change",
    summary="Start, stop, reboot, snapshot or drill a VM at fixed times",
    audit="add a schedule to VM {vm}",
    response=dict[str, str],
    status=201,
    levels=(2, 3, 5),
    examples=(
        'girginosvm vm schedule create web01 --action stop --cron "0 22 * * *" --schedule-zone Europe/Berlin',
        'girginosvm vm schedule create web01 --action snapshot --cron "30 3 * * *" --keep-last 7',
        'girginosvm vm schedule create web01 --action drill --depth boot --cron "0 4 * * sun"',
    ),
)
class AddSchedule(Command, frozen=True, kw_only=True, rename={"what": "action"}):
    """Times are in UTC, unless you give --schedule-zone. Each run happens once, even if the clocks skip or repeat its
    time. A run that is more than 10 minutes late, for example after an outage, is recorded as missed instead."""

    vm: VmRef
    what: Annotated[Literal["start", "stop", "reboot", "snapshot", "drill"], field("What to do.")]
    cron: Annotated[str, field("Minute, hour, day, month and weekday, as in crontab.", max_length=100)]
    keep: Annotated[
        int,
        field(
            "How many snapshots of this schedule are kept; older ones are deleted. 0: seven.",
            flag="keep-last",
            former_flag="keep",
            ge=0,
            le=MAX_SNAPSHOTS - 1,
        ),
    ] = 0
    depth: Annotated[Depth | None, field("What a drill does, as in `ha drill --run`; default: check.", since=2)] = None
    schedule_zone: Annotated[str, field(SCHEDULE_ZONE_HELP, max_length=200, since=3)] = ""

    def needs_version(self) -> int:
        return 2 if self.what == "drill" else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        row, cron = get_vm(tx, self.vm, allow_deleting=False), " ".join(self.cron.split())
        what = self._stored_action(tx, row)
        if self.keep and self.what != "snapshot":
            raise _invalid("/keep", phrase("--keep-last is for snapshots only"))
        if self.what == "snapshot" and (row.adopted or not supports_snapshots(tx, self.vm)):
            raise Conflict(
                "snapshot-unsupported",
                phrase("the disks of VM {name} cannot have snapshots", name=row.name),
                hint=f"girginosvm vm convert {row.name}" if row.adopted else "",
            )
        if len(service.schedules_of(tx, self.vm)) >= MAX_SCHEDULES:
            raise _invalid(
                "/vm",
                phrase(
                    "VM {name} has {max_schedules} schedules, which is the limit",
                    name=row.name,
                    max_schedules=MAX_SCHEDULES,
                ),
            )
        keep = (self.keep or _DEFAULT_KEEP) if self.what == "snapshot" else 0
        zone = stored_zone("/schedule_zone", self.schedule_zone)
        try:
            schedule = service.ImportedSchedule(tx.new_id(), what, _stored_cron(tx, cron), keep, zone)
            next_ms = service.insert_schedule(tx, self.vm, schedule)
        except ValueError as error:
            raise _invalid(
                "/cron", phrase("cannot use the cron expression {cron}: {reason}", cron=repr(cron), reason=error)
            ) from error
        _record_author(tx, schedule.id)
        text = event_text("schedule.added", name=row.name, what=what, cron=_times_text(schedule.cron, zone))
        tx.event("schedule.added", "vm", self.vm, text)
        return {"schedule": schedule.id, "next_at": rfc3339(next_ms)}

    def _stored_action(self, tx: Tx, row: Vm) -> str:
        if self.what == "drill":
            depth = self.depth or "check"
            ATTACHED["drill"].check(tx, row, depth)
            return f"drill {depth}"
        if self.depth:
            raise _invalid("/depth", phrase("--depth is for drills only"))
        return self.what


@action(
    "DELETE /v1/schedules/{schedule}",
    cli="schedule rm",
    permission="schedule.change",
    summary="Delete a schedule",
    audit="delete schedule {schedule}",
    response=dict[str, str],
    levels=(2,),
)
class RemoveSchedule(Command, frozen=True, kw_only=True):
    """Its snapshots stay."""

    schedule: Annotated[
        str, field("ID of the schedule, as shown by `vm schedule list`.", resource="schedule", max_length=63)
    ]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = service.find_schedule(tx, self.schedule)
        if row is None:
            raise NotFound("schedule-missing", phrase("there is no schedule {schedule}", schedule=self.schedule))
        service.delete_schedule(tx, self.schedule)
        times = _times_text(row.cron, row.zone)
        text = event_text("schedule.removed", name=get_vm(tx, row.vm).name, what=row.action, cron=times)
        tx.event("schedule.removed", "vm", row.vm, text)
        return {"schedule": self.schedule}


@action(
    "POST /v1/schedules/{schedule}/run",
    permission="schedule.report",
    summary="Run a schedule that is due",
    audit="run schedule {schedule}",
    response=dict[str, str],
    levels=(2,),
)
class RunSchedule(Command, frozen=True, kw_only=True):
    """Sent by the VM's node. The same entry sets the next time, so a run happens once, however often it is sent."""

    schedule: Annotated[str, field("ID of the schedule.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row = service.find_schedule(tx, self.schedule)
        if row is None or row.next_ms > tx.log_time_ms:
            return {"result": "not-due"}
        if is_paused(tx):
            return {"result": "busy"}
        vm, cron, due_ms = get_vm(tx, row.vm), parse_cron(row.cron, row.zone), row.next_ms
        names, result, operation = {"name": vm.name, "what": row.action}, "missed", ""
        if due_ms < tx.log_time_ms - MAX_DELAY_MS:  # one event for all that were missed
            tx.event("schedule.missed", "vm", vm.id, event_text("schedule.missed", time=rfc3339(due_ms), **names))
            next_ms = service.next_run_ms(tx, cron, tx.log_time_ms - MAX_DELAY_MS)
        else:
            next_ms = service.next_run_ms(tx, cron, tx.log_time_ms)
            try:
                operation = _start(tx, row, vm)
                result = "done" if operation else "skipped"
            except Problem as problem:  # raised before any change
                if isinstance(problem, Unavailable) or problem.code in ("vm-migrating", "node-unheard"):
                    return {"result": "busy"}
                result = "refused"
                tx.event("schedule.failed", "vm", vm.id, event_text("schedule.failed", why=problem.detail, **names))
        tx.execute(
            "UPDATE schedule SET next_ms = ?, last_ms = ?, result = ?, operation = ? WHERE id = ?",
            (next_ms, due_ms, result, operation, self.schedule),
        )
        return {"result": result}


def _start(tx: Tx, schedule: StoredSchedule, vm: Vm) -> str:
    """Start what a schedule says. Returns the operation, or an empty text if the VM is in that state already."""
    if depth := schedule.depth:
        return ATTACHED["drill"].start(tx, vm, depth)
    if schedule.action == "snapshot":
        task = plan_snapshot(tx, tasks.get_own_vm(tx, vm.id))
        task = msgspec.structs.replace(task, schedule=schedule.id, keep=schedule.keep)
        with tx.savepoint():
            operation = tasks.start_task(tx, vm, task).operation
            tx.check_changes(CreateSnapshot(vm=vm.id))  # a quota applies as if a user had asked
        return operation
    if vm.deletion or (tasks.kept_power(tx, vm) == "on") == (schedule.action == "start"):
        return ""
    if schedule.action == "reboot" and find_pause(tx, vm.id):  # the reboot would end the pause
        return ""
    commands: dict[str, type[StartVm | StopVm | RebootVm]] = {"start": StartVm, "stop": StopVm, "reboot": RebootVm}
    with tx.as_version(2):
        return commands[schedule.action](vm=vm.id).apply(tx).operation
