"""Puts the checklist together. `doctor`, the command line and the panel all show this one list."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.access import Role, is_allowed
from girginosvm.core.action import Query, action
from girginosvm.features.monitoring.checklist.backup_lines import BACKUP_LINES, backup_lines
from girginosvm.features.monitoring.checklist.failover_line import failover_line
from girginosvm.features.monitoring.checklist.operation_lines import acceptance_line, alerts_line, second_factor_line
from girginosvm.features.monitoring.checklist.responses import Checklist, ChecklistDismissal, ChecklistLine, LineName
from girginosvm.features.monitoring.checklist.setup_lines import first_steps, rules_that_are_off
from girginosvm.features.monitoring.checklist.texts import line
from girginosvm.features.monitoring.incident.causes import is_anything_lost
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.reader import Reader

_PROTECTIONS: Final[tuple[LineName, ...]] = (*BACKUP_LINES, "alerts", "failover", "second-factor", "acceptance-test")
# The codes of the lines that name a channel or a key: the permission to read that, and the code without it.
_RESTRICTED: Final = {
    "alerts.failing": ("channel.read", "alerts.failing.unnamed"),
    "alerts.untested": ("channel.read", "alerts.untested.unnamed"),
    "alerts.ok": ("channel.read", "alerts.ok.unnamed"),
    "recovery-key.waiting": ("recoverykey.read", "recovery-key.waiting"),
}
# These steps fail, or add load, while a node or a storage pool is lost.
_LATER_STEPS: Final = ("run-policy", "test-restore", "run-acceptance-test", "protect-vms")


def checklist_lines(reader: Reader, *, is_cut_off: bool) -> list[ChecklistLine]:
    """Return all lines. On a node that ``is_cut_off``, what the database shows as protected may be so no longer."""
    lines = [
        *first_steps(reader),
        *backup_lines(reader),
        alerts_line(reader),
        failover_line(reader),
        second_factor_line(reader),
        acceptance_line(reader),
        *rules_that_are_off(reader),
    ]
    if any(each.step in _LATER_STEPS for each in lines) and is_anything_lost(reader):
        lines = [_after_incident(each) for each in lines]
    if is_cut_off:
        lines = [line(each.name, "unknown", "cut-off") if each.state in ("ok", "running") else each for each in lines]
    dismissals = {
        row["line"]: ChecklistDismissal(row["dismissed_by"], rfc3339(row["at_ms"]), row["reason"])
        for row in reader.all("SELECT * FROM checklist_dismissal ORDER BY line")
    }
    return [_with_dismissal(each, dismissals[each.name]) if each.name in dismissals else each for each in lines]


def _after_incident(found: ChecklistLine) -> ChecklistLine:
    """Return the line with the incident as its next step, if its own step has to wait."""
    if found.step not in _LATER_STEPS:
        return found
    return line(found.name, found.state, found.code, "show-incident", **found.values)


def unread_lines() -> list[ChecklistLine]:
    """Return the lines for a checklist that could not be read."""
    return [line(name, "unknown", "unread") for name in _PROTECTIONS]


def as_seen_by(role: Role, found: ChecklistLine) -> ChecklistLine:
    """Return a line without the names that ``role`` may not read, and without the step that concerns them."""
    permission, code = _RESTRICTED.get(found.code, ("", ""))
    if not permission or is_allowed(role, permission):
        return found
    unnamed = line(found.name, found.state, code)
    return _with_dismissal(unnamed, found.dismissal) if found.dismissal else unnamed


def _with_dismissal(found: ChecklistLine, dismissal: ChecklistDismissal) -> ChecklistLine:
    """A line that protects is green, whether or not it was dismissed."""
    return msgspec.structs.replace(
        found,
        state="ok" if found.state == "ok" else "dismissed",
        says=f"{found.says} (dismissed by {dismissal.by}: {dismissal.reason})",
        next=f"girginosvm cluster checklist dismiss --undo {found.name}",
        dismissal=dismissal,
    )


@action(
    "GET /v1/checklist",
    cli="checklist show",
    permission="checklist.read",
    summary="Show what protects the cluster now, and what to do about the rest",
    response=Checklist,
    examples=("girginosvm status --checklist", "girginosvm status --checklist -f json"),
)
class ShowChecklist(Query, frozen=True, kw_only=True):
    """It covers backups, the recovery key, restore tests, alerts, failover, second factors and the acceptance test.
    Without a VM, it begins with image, network and first VM. `doctor` and Overview show the same list."""

    def fetch(self, reader: Reader) -> Checklist:
        lines = [as_seen_by(reader.role, each) for each in checklist_lines(reader, is_cut_off=reader.viewpoint.cut_off)]
        return Checklist(open=sum(each.state in ("open", "running", "unknown") for each in lines), checklist=lines)
