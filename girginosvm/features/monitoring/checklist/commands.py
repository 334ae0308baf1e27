"""Commands that dismiss a line of the checklist, and bring it back."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS
from girginosvm.features.monitoring.checklist.responses import LineName
from girginosvm.state.tx import Tx

_Line = Annotated[LineName, field("The line, as `status --checklist` names it.")]


@action(
    "POST /v1/checklist/{line}/dismiss",
    cli="checklist dismiss",
    permission="checklist.change",
    summary="Dismiss a line of the checklist, with a reason",
    audit="dismiss line {line} of the checklist",
    response=dict[str, str],
    levels=(4, 5),
    examples=('girginosvm cluster checklist dismiss alerts --why "Prometheus alerts us"',),
)
class DismissChecklistLine(Command, frozen=True, kw_only=True):
    """The line is no longer open, and shows who has dismissed it and why. Give the reason with `--why`, or in the
    header `X-Why`. Alerts and the other checks of `doctor` are not affected.
    """

    line: _Line

    def needs_version(self) -> int:
        return 2 if self.line in SAFEGUARDS else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        if not (reason := tx.reason.strip()):
            detail = phrase("a line of the checklist is dismissed only with a reason")
            hint = f"girginosvm cluster checklist dismiss {self.line} --why REASON"
            raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/why", detail),))
        values = (self.line, tx.actor.name, tx.log_time_ms, reason)
        tx.execute("INSERT OR REPLACE INTO checklist_dismissal VALUES (?, ?, ?, ?)", values)
        tx.event("checklist.dismissed", "cluster", tx.node, event_text("checklist.dismissed", line=self.line))
        return {"line": self.line}


@action(
    "POST /v1/checklist/{line}/restore",
    cli="checklist restore",
    permission="checklist.change",
    summary="Bring a dismissed line of the checklist back",
    audit="bring line {line} of the checklist back",
    response=dict[str, str],
    levels=(4, 5),
    examples=("girginosvm cluster checklist dismiss --undo alerts",),
)
class RestoreChecklistLine(Command, frozen=True, kw_only=True):
    """A line that is not dismissed stays as it is."""

    line: _Line

    def needs_version(self) -> int:
        return 2 if self.line in SAFEGUARDS else 1

    def apply(self, tx: Tx) -> dict[str, str]:
        tx.execute("DELETE FROM checklist_dismissal WHERE line = ?", (self.line,))
        tx.event("checklist.restored", "cluster", tx.node, event_text("checklist.restored", line=self.line))
        return {"line": self.line}
