"""The report on the backups of the last hours: what was done, what has failed, and what no backup protects."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.backup.policy import selection
from girginosvm.features.backup.policy.records import Policy, all_policies
from girginosvm.features.backup.policy.status import NO_BACKUP_TAG, failing_policy_destinations, vm_states
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.features.shared.selector import count_vms
from girginosvm.features.shared.time_zone import zone_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

HOUR_MS: Final = 3_600_000
MAX_HOURS: Final = 7 * 24
_MAX_NAMES: Final = 20
_MAX_FAILURES: Final = 10
# Operations tell what has happened, also if the retention has deleted the backup since.
_RUNS: Final = """SELECT *, subject_name AS name FROM operation INDEXED BY operation_ended
WHERE finished_at_ms > ? AND kind = 'vm.backup' ORDER BY finished_at_ms, id"""
_NAMES: Final = "SELECT min(vm_name) FROM vm_backup b WHERE deleter = '' AND {} GROUP BY vm ORDER BY 1"
_IS_COPY: Final = """taken_at_ms > ? AND damage = '' AND id IN (SELECT id FROM backup_place)
AND vm NOT IN (SELECT vm FROM copy_debt)"""
_IS_UNVERIFIED: Final = """(id IN (SELECT backup FROM backup_wish) OR id IN (SELECT backup FROM backup_check))
AND taken_at_ms > ? AND NOT verified_at_ms"""
_HAS_FAILED_CHECK: Final = (
    "(destination, repository) IN (SELECT destination, repository FROM repository_schedule WHERE failed)"
)
_TESTED: Final = """SELECT min(vm.name) FROM restore_test_status s CROSS JOIN vm ON vm.id = s.vm
WHERE s.result = ? AND s.tested_ms > ? GROUP BY vm.id ORDER BY 1"""
_NOT_COPIED: Final = """SELECT min(vm.name) FROM copy_debt d CROSS JOIN vm ON vm.id = d.vm GROUP BY vm.id ORDER BY 1"""
_COPIES: Final = """SELECT * FROM operation INDEXED BY operation_ended
WHERE finished_at_ms > ? AND kind = 'backup.copy' AND problem_code <> 'cancelled' ORDER BY finished_at_ms, id"""
_OWED: Final = "SELECT name FROM destination WHERE id IN (SELECT destination FROM copy_debt)"
_ARCHIVES: Final = "SELECT count(*) FROM center_backup WHERE state = 'ready' AND destination <> '' AND taken_at_ms > ?"
_CHANNELS: Final = """SELECT c.name, r.* FROM backup_report r
JOIN alert_channel c ON c.id = r.channel ORDER BY c.name"""

State = Literal["ok", "warn"]


class BackupReportLine(msgspec.Struct, frozen=True, kw_only=True):
    """One fact. ``kind`` names it for programs. ``count`` is the number of its VMs, if it is about any, and ``vms``
    has the first 20 names. ``said`` is ``says`` for translation, and ``next`` a command that tells more."""

    kind: str
    state: State
    count: int
    vms: tuple[str, ...]
    says: str
    said: Message
    next: str


class BackupReportChannel(msgspec.Struct, frozen=True, kw_only=True):
    """An alert channel that gets the report each day, ``at`` this time in ``schedule_zone``."""

    channel: str
    at: str
    next_at: str
    schedule_zone: str = "UTC"


class BackupReport(msgspec.Struct, frozen=True, kw_only=True):
    """``state`` is `warn` if a line is; those lines come first. ``sent_to`` is empty if the report is not sent."""

    state: State
    since: str
    until: str
    backed_up_vms: int
    report: list[BackupReportLine]
    sent_to: list[BackupReportChannel] = []


@action(
    "GET /v1/backup-report",
    cli="backup report show",
    permission="backuppolicy.read",
    summary="Show what was backed up last night, and what was not",
    response=BackupReport,
    examples=("girginosvm vm backup status --report", "girginosvm vm backup status --report --hours 72"),
)
class ShowBackupReport(Query, frozen=True, kw_only=True):
    """The report has the backups, failures, verifications and copies of the last hours, and the VMs that no backup
    protects now. `alert channel set --backup-report` sends it to an alert channel each day."""

    computes_long = True
    hours: Annotated[int, field("How many hours the report covers.", ge=1, le=MAX_HOURS)] = 24

    def fetch(self, reader: Reader) -> BackupReport:
        now_ms = reader.log_time_ms
        channels = [
            BackupReportChannel(
                channel=row["name"],
                at="{:02}:{:02}".format(*divmod(row["minute"], 60)),
                next_at=rfc3339(row["next_ms"]),
                schedule_zone=zone_name(dict(row).get("zone", "")),
            )
            for row in reader.all(_CHANNELS)
        ]
        return msgspec.structs.replace(make_report(reader, now_ms - self.hours * HOUR_MS, now_ms), sent_to=channels)


def make_report(reader: Reader, since_ms: int, now_ms: int) -> BackupReport:
    """Return the report on the time from ``since_ms`` until now."""
    policies = all_policies(reader)
    lines = [
        *_policy_lines(reader, policies),
        *_run_lines(reader, since_ms),
        *_check_lines(reader, since_ms),
        *_failed_copy_lines(reader, since_ms),
        *_state_lines(reader, [policy for policy in policies if policy.settings.enabled]),
    ]
    lines.sort(key=lambda line: line.state == "ok")
    return BackupReport(
        state=lines[0].state,
        since=rfc3339(since_ms),
        until=rfc3339(now_ms),
        backed_up_vms=sum(line.count for line in lines if line.kind == "backed-up"),
        report=lines,
    )


def _line(kind: str, state: State, said: Message, command: str = "", vms: Sequence[str] = ()) -> BackupReportLine:
    names, advice = tuple(vms[:_MAX_NAMES]), command and f"girginosvm {command}"
    return BackupReportLine(kind=kind, state=state, count=len(vms), vms=names, says=said.text, said=said, next=advice)


def _vm_line(kind: str, state: State, what: Message, vms: Sequence[str], command: str = "") -> list[BackupReportLine]:
    """Return the line that counts and names some VMs, or none if there are none."""
    names = ", ".join([*vms[:_MAX_NAMES], *["..."] * (len(vms) > _MAX_NAMES)])
    said = phrase("{what} ({count}): {names}", what=what, count=len(vms), names=names)
    return [_line(kind, state, said, command, vms)] if vms else []


def _policy_lines(reader: Reader, policies: list[Policy]) -> Iterator[BackupReportLine]:
    if is_paused(reader):
        said = phrase("backup policies are paused until the restore of the center is confirmed")
        yield _line("paused", "warn", said, "cluster restored")
    for destination in failing_policy_destinations(reader):
        yield _line("destination-unreachable", "warn", destination.said, destination.command)
    for policy in policies:
        name, show = policy.name, f"backup policy show {policy.name}"
        if not policy.settings.enabled:
            yield _line("policy-disabled", "warn", phrase("backup policy {name} is disabled", name=name), show)
            continue
        if policy.ends_ms:
            left = count_vms(reader, selection.remaining(policy))
            said = phrase("backup policy {name} still runs; VMs left: {count}", name=name, count=left)
            yield _line("policy-running", "ok", said, show)
        if policy.expected_ms and selection.lacks_center_backup(reader, policy, policy.expected_ms):
            said = phrase("backup policy {name} has no recent backup of the center", name=name)
            yield _line("center-overdue", "warn", said, "operation list --filter kind=backup.run")


def _problem_of(run: Row) -> Message | str:
    return (decode_message(run["problem_message"], "") if run["problem_message"] else None) or str(run["problem"])


def _failed_copy_lines(reader: Reader, since_ms: int) -> Iterator[BackupReportLine]:
    """Name the last failure at each destination, unless later copies have succeeded there and none is owed."""
    runs, owed = reader.all(_COPIES, (since_ms,)), reader.column(_OWED)
    last = {run["subject_name"]: run["state"] for run in runs}
    for name, run in sorted({run["subject_name"]: run for run in runs if run["state"] == "failed"}.items()):
        if name in owed or last[name] == "failed":
            said = phrase("a copy to destination {name} has failed: {why}", name=name, why=_problem_of(run))
            yield _line("copy-failed", "warn", said, "event list --filter kind=backup.copy-failed")


def _run_lines(reader: Reader, since_ms: int) -> Iterator[BackupReportLine]:
    runs = reader.all(_RUNS, (since_ms,))
    done = {run["subject_id"]: run["name"] for run in runs if run["state"] == "done"}
    last = {run["subject_id"]: run for run in runs}
    failed = sorted((run for run in last.values() if run["state"] == "failed"), key=lambda run: run["name"])
    events = "event list --filter kind=vm.backup-failed"
    for run in failed[:_MAX_FAILURES]:
        said = phrase("the last backup of VM {name} has failed: {why}", name=run["name"], why=_problem_of(run))
        yield _line("failed", "warn", said, events, [run["name"]])
    further = [run["name"] for run in failed[_MAX_FAILURES:]]
    yield from _vm_line("failed", "warn", phrase("further VMs whose last backup has failed"), further, events)
    if not done:
        yield _line("backed-up", "ok", phrase("no VM was backed up in this time"))
    yield from _vm_line("backed-up", "ok", phrase("VMs that were backed up"), sorted(done.values()))
    had_failed = {run["subject_id"]: run["name"] for run in runs if run["state"] == "failed"}
    repeated = sorted(name for subject, name in had_failed.items() if last[subject]["state"] == "done")
    yield from _vm_line("repeated", "ok", phrase("VMs that needed more than one attempt"), repeated, events)
    if reader.value(_ARCHIVES, (since_ms,)):
        yield _line("center", "ok", phrase("the center was backed up to a destination"))


def _check_lines(reader: Reader, since_ms: int) -> Iterator[BackupReportLine]:
    def vms(condition: str, *values: int) -> list[str]:
        return reader.column(_NAMES.format(condition), values)

    verified = vms(f"verified_at_ms > ? AND damage = '' AND NOT {_HAS_FAILED_CHECK}", since_ms)
    yield from _vm_line("verified", "ok", phrase("VMs whose backups were verified"), verified)
    waiting = vms(_IS_UNVERIFIED, since_ms)
    yield from _vm_line("verifying", "ok", phrase("VMs whose new backup waits for its verification"), waiting)
    what, command = phrase("VMs whose last verification has failed"), "event list --filter kind=vm.backup-check-failed"
    yield from _vm_line("verification-failed", "warn", what, vms(_HAS_FAILED_CHECK), command)
    what, command = phrase("VMs with damaged backups"), "vm backup list --filter state=damaged"
    yield from _vm_line("damaged", "warn", what, vms("damage <> ''"), command)
    yield from _vm_line("copied", "ok", phrase("VMs whose new backup was copied"), vms(_IS_COPY, since_ms))
    what, command = phrase("VMs whose newest backup is not copied yet"), "operation list --filter kind=backup.copy"
    yield from _vm_line("not-copied", "warn", what, reader.column(_NOT_COPIED), command)
    what = phrase("VMs that have passed a restore test")
    yield from _vm_line("tested", "ok", what, reader.column(_TESTED, ("passed", since_ms)))
    what, command = phrase("VMs whose last restore test has failed"), "event list --filter kind=vm.restore-test-failed"
    yield from _vm_line("test-failed", "warn", what, reader.column(_TESTED, ("failed", 0)), command)


def _state_lines(reader: Reader, policies: list[Policy]) -> Iterator[BackupReportLine]:
    vms = vm_states(reader, policies)
    kinds: tuple[tuple[str, State, Message], ...] = (
        ("overdue", "warn", phrase("VMs that the last window has left without a backup")),
        ("unreachable", "warn", phrase("VMs whose destination fails")),
        ("no-policy", "warn", phrase("VMs that no enabled policy selects")),
        ("unsupported", "warn", phrase("adopted VMs, which cannot be backed up")),
        ("own-disk", "warn", phrase("VMs whose backups stay on the disk of their node")),
        ("waiting", "ok", phrase("new VMs that wait for their first backup")),
        ("not-wanted", "ok", phrase("VMs with the tag {tag}", tag=NO_BACKUP_TAG)),
    )
    for kind, state, what in kinds:
        command = f"vm backup status --filter state={kind}" if state == "warn" else ""
        yield from _vm_line(kind, state, what, [vm.name for vm in vms if vm.state == kind], command)
