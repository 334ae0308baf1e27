"""The rows of alerts, notices and silences as records."""

from __future__ import annotations

from typing import Final, Literal, get_args

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.state.records import Database, Record

Severity = Literal["warning", "critical"]
SEVERITIES: Final[tuple[Severity, ...]] = get_args(Severity)  # the mildest first

_MESSAGE: Final = msgspec.json.Decoder(Message)
_STORED_TEXTS: Final = {"message_json": "message", "advice_json": "advice"}


class WithTexts(Record, frozen=True, kw_only=True, rename=_STORED_TEXTS):
    """A row that says what is wrong, and what to do next."""

    message_json: str
    advice_json: str

    @property
    def message(self) -> Message:
        """What is wrong."""
        return _MESSAGE.decode(self.message_json)

    @property
    def advice(self) -> Message:
        """What to do next; usually a command."""
        return _MESSAGE.decode(self.advice_json)


class StoredAlert(WithTexts, frozen=True, kw_only=True):
    """One occurrence of a rule for an object. All times are log time, and 0 if they have not come."""

    id: str
    created_index: int
    rule: str
    object: str
    resource: str
    object_name: str
    node: str  # on which the object is; empty if there is none
    severity: Severity
    since_ms: int  # when the cause began
    seen_ms: int  # when it was first seen; the delay counts from here
    started_ms: int = 0  # when the delay had passed
    cleared_ms: int = 0  # since when the cause is gone
    ended_ms: int = 0
    repeats: int = 0  # how often the cause has come back
    is_hidden: bool = False
    is_announced: bool = False  # its start has a notice
    acknowledged_by: str = ""
    acknowledged_ms: int = 0


class Notice(WithTexts, frozen=True, kw_only=True):
    """The start or the end of an alert, to be sent. ``alert`` is the ID of the occurrence, and the same for both."""

    position: int
    alert: str
    kind: Literal["start", "end"]
    rule: str
    severity: Severity
    resource: str
    object: str
    object_name: str
    since_ms: int  # when the cause began
    cleared_ms: int  # when it was gone; 0 for a start, and if the rule was switched off
    at_ms: int

    @property
    def id(self) -> str:
        """An ID that is the same on every node, however often the notice is sent."""
        return f"{self.alert}-{self.kind}"


class StoredSilence(Record, frozen=True, kw_only=True):
    """A time in which no start of an alert is sent. An empty ``rule``, ``object`` or ``node`` matches every alert."""

    id: str
    rule: str
    object: str
    node: str
    object_name: str
    until_ms: int
    created_by: str
    created_at_ms: int
    reason: str


class StoredFinding(WithTexts, frozen=True, kw_only=True):
    """What `doctor` has found on a node. ``name`` is that of the check."""

    node: str
    name: str
    code: str
    since_ms: int


def open_alerts(db: Database, rule: str) -> dict[str, StoredAlert]:
    """Return the alerts of a rule that have not ended, also those that wait for their delay, by object."""
    sql = "SELECT * FROM alert WHERE rule = ? AND ended_ms = 0 ORDER BY object"
    return {row.object: row for row in db.load(StoredAlert, sql, (rule,))}
