"""Commands of users: acknowledge an alert, silence alerts, and change a rule."""

from __future__ import annotations

import re
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_duration, parse_duration_s
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.alert.queries import AlertRef, describe_silence, get_alert
from girginosvm.features.monitoring.alert.records import Severity, StoredSilence
from girginosvm.features.monitoring.alert.responses import Alert, Silence
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

MAX_SILENCES: Final = 200
MAX_SILENCE_S: Final = 90 * 86_400
MAX_DELAY_S: Final = 30 * 86_400
# Entries of release 0.4.0 and earlier can have these words. Today they are replaced before a command enters the log.
_UNIT_WORD: Final = re.compile(r"(?<![a-z])(?:sec(?:ond)?|min(?:ute)?|hour|hr|day)s?(?![a-z])", re.IGNORECASE)
# A release may change the rules, but not the outcome of a command. So a command has its own list of them.
_LOAD_RULES: Final = frozenset(
    f"{resource}-{figure}" for resource in ("node", "vm") for figure in ("cpu", "memory", "io-wait", "steal")
)
_TAG: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]*")


def _invalid(pointer: str, detail: Message) -> Invalid:
    return Invalid("alert-invalid", detail, errors=(field_error(pointer, detail),))


def _duration_ms(pointer: str, text: str, shortest_s: int, longest_s: int) -> int:
    try:
        if shortest_s <= (seconds := parse_duration_s(_UNIT_WORD.sub(lambda word: word[0][0], text))) <= longest_s:
            return seconds * 1000
    except ValueError:
        pass
    detail = phrase(
        "{value} is not a duration from {shortest} to {longest}; write it as 90s, 30m, 2h or 7d",
        value=repr(text),
        shortest=f"{shortest_s}s",
        longest=format_duration(longest_s),
    )
    raise _invalid(pointer, detail)


@action(
    "POST /v1/alerts/{alert}/ack",
    cli="alert ack",
    permission="alert.acknowledge",
    summary="Acknowledge an alert",
    audit="acknowledge alert {alert}",
    response=Alert,
    levels=(3,),
)
class AcknowledgeAlert(Command, frozen=True, kw_only=True):
    """Shows other users that you are working on the problem. The alert stays active until its cause is gone, and the
    channels are told when it ends.
    """

    alert: AlertRef
    undo: Annotated[bool, field("Take the acknowledgement back.")] = False

    def apply(self, tx: Tx) -> Alert:
        alert = get_alert(tx, self.alert, tx.log_time_ms)
        if alert.ended_at:
            raise Conflict("alert-ended", phrase("this alert has ended at {time}", time=alert.ended_at))
        user, at_ms = ("", 0) if self.undo else (tx.actor.name, tx.log_time_ms)
        tx.execute("UPDATE alert SET acknowledged_by = ?, acknowledged_ms = ? WHERE id = ?", (user, at_ms, alert.id))
        kind = "alert.unacknowledged" if self.undo else "alert.acknowledged"
        tx.event(kind, "alert", alert.id, event_text(kind, rule=alert.rule, name=alert.object_name))
        return get_alert(tx, self.alert, tx.log_time_ms)


@action(
    "POST /v1/alert-silences",
    cli="alert silence",
    permission="alert.silence",
    summary="Silence the alerts of a rule or an object, or all alerts, for a time",
    audit="silence alerts for {duration}",
    response=Silence,
    status=201,
    levels=(3,),
    examples=(
        'girginosvm alert silence create --node node2 --duration 2h --why "new memory"',
        "girginosvm alert silence create --rule backup-overdue --vm web01 --duration 7d",
        "girginosvm alert silence create --all --duration 30m",
    ),
)
class SilenceAlerts(Command, frozen=True, kw_only=True):
    """Silenced alerts are listed, but not sent. An alert that is still active when the silence ends is sent then. If
    the start of an alert was sent, its end is always sent, too.
    """

    duration: Annotated[
        str,
        field(
            "How long, such as 2h; at most 90d.", duration="hours", flag="duration", former_flag="for", max_length=32
        ),
    ]
    rule: Annotated[str, field("Only the alerts of this rule.", resource="alert-rule", max_length=63)] = ""
    vm: Annotated[str, field("Only the alerts of this VM.", resource="vm", max_length=127)] = ""
    node: Annotated[
        str, field("Only the alerts of this node and of its pools, disks and VMs.", resource="node", max_length=63)
    ] = ""
    alert: Annotated[
        str, field("Only alerts with the same rule and object as this alert.", resource="alert", max_length=63)
    ] = ""
    all: Annotated[bool, field("All alerts.")] = False

    def apply(self, tx: Tx) -> Silence:
        until_ms = tx.log_time_ms + _duration_ms("/duration", self.duration, 1, MAX_SILENCE_S)
        choices = sum(map(bool, (self.all, self.alert, self.vm, self.node)))
        if choices > 1 or not (choices or self.rule) or (self.rule and (self.all or self.alert)):
            detail = phrase("give one of --rule, --vm, --node, --alert and --all, or --rule with --vm or --node")
            raise _invalid("/rule", detail)
        if tx.value("SELECT count(*) FROM alert_silence WHERE until_ms > ?", (tx.log_time_ms,)) >= MAX_SILENCES:
            raise _invalid("/rule", phrase("there are {count} silences, which is the limit", count=MAX_SILENCES))
        rule, subject, name = self._target(tx)
        row = StoredSilence(
            id=tx.new_id(),
            rule=rule,
            object=subject,
            node=self.node,
            object_name=name,
            until_ms=until_ms,
            created_by=tx.actor.name,
            created_at_ms=tx.log_time_ms,
            reason=tx.reason,
        )
        tx.insert("alert_silence", created_index=tx.index, **msgspec.structs.asdict(row))
        text = event_text("alert.silenced", what=_what(row), time=rfc3339(until_ms))
        tx.event("alert.silenced", "silence", row.id, text)
        return describe_silence(row)

    def _target(self, tx: Tx) -> tuple[str, str, str]:
        """Return the rule, the object and its name."""
        if self.alert:
            alert = get_alert(tx, self.alert, tx.log_time_ms)
            return alert.rule, alert.object, alert.object_name
        if self.vm:
            return self.rule, self.vm, get_vm(tx, self.vm).name
        return self.rule, "", nodes.get_node(tx, self.node).name if self.node else ""


def _what(silence: StoredSilence) -> str:
    return ", ".join(filter(None, (silence.rule, silence.object_name))) or "*"


@action(
    "DELETE /v1/alert-silences/{silence}",
    cli="alert silence end",
    permission="alert.silence",
    summary="End a silence",
    audit="end silence {silence}",
    response=dict[str, str],
    levels=(3,),
)
class EndSilence(Command, frozen=True, kw_only=True):
    """Alerts that the silence has suppressed are sent now, if they are still active."""

    silence: Annotated[str, field("ID of the silence, from `alert silence list`.", resource="silence", max_length=63)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = tx.load_one(StoredSilence, "SELECT * FROM alert_silence WHERE id = ?", (self.silence,))
        if row is None:
            raise NotFound("silence-missing", phrase("there is no silence {silence}", silence=self.silence))
        tx.execute("DELETE FROM alert_silence WHERE id = ?", (row.id,))
        tx.event("alert.silence-ended", "silence", row.id, event_text("alert.silence-ended", what=_what(row)))
        return {"silence": row.id}


@action(
    "PATCH /v1/alert-rules/{rule}",
    cli="alert rule set",
    permission="alert.configure",
    summary="Switch a rule on or off, or change its delay, severity or threshold",
    audit="change alert rule {rule}",
    response=dict[str, str],
    levels=(3, 4),
    examples=(
        "girginosvm alert rule set node-cpu --enabled --threshold 85 --delay 15m",
        "girginosvm alert rule set node-unreachable --delay 2m",
        "girginosvm alert rule set pool-low --no-enabled",
        "girginosvm alert rule set pool-low --reset",
    ),
)
class ChangeAlertRule(Command, frozen=True, kw_only=True):
    """Switching a rule off ends its alerts."""

    rule: Annotated[str, field("Name of the rule.", resource="alert-rule", min_length=1, max_length=63)]
    enabled: Annotated[bool | None, field("Whether the rule raises alerts.")] = None
    delay: Annotated[
        str, field("How long the cause must last, such as 5m; at most 30d.", duration="hours", max_length=32)
    ] = ""
    severity: Annotated[Severity | None, field("Severity of its alerts.")] = None
    reset: Annotated[bool, field("Reset the rule to its defaults before the other options apply.")] = False
    threshold: Annotated[
        Annotated[int, msgspec.Meta(ge=1, le=100)] | None,
        field("For a rule about load: the percentage at which an alert is raised.", since=2),
    ] = None
    tag: Annotated[
        Annotated[str, msgspec.Meta(max_length=40)] | None,
        field("For a rule about the load of VMs: only those with this tag; empty: all.", since=2),
    ] = None

    def needs_version(self) -> int:
        return 2 if self.rule in _LOAD_RULES else 1  # an older leader would not watch the load

    def apply(self, tx: Tx) -> dict[str, str]:
        has_limit = self.threshold is not None or self.tag is not None
        if self.enabled is None and not (self.delay or self.severity or self.reset or has_limit):
            raise _invalid("/delay", phrase("nothing to change; give --enabled, --delay, --severity or --reset"))
        delay_ms = _duration_ms("/delay", self.delay, 0, MAX_DELAY_S) if self.delay else None
        if self.reset:
            tx.execute("DELETE FROM alert_rule WHERE name = ?", (self.rule,))
            tx.execute("DELETE FROM alert_limit WHERE name = ?", (self.rule,))
        if has_limit:
            self._set_limit(tx)
        tx.execute(
            "INSERT INTO alert_rule VALUES (?1, ?2, ?3, ?4) ON CONFLICT DO UPDATE SET enabled = ifnull(?2, enabled), "
            "delay_ms = ifnull(?3, delay_ms), severity = ifnull(?4, severity)",
            (self.rule, self.enabled, delay_ms, self.severity),
        )
        text = event_text("alert.rule-changed", rule=self.rule, changes=self._changes())
        tx.event("alert.rule-changed", "alert-rule", self.rule, text)
        return {"rule": self.rule}

    def _set_limit(self, tx: Tx) -> None:
        if self.threshold is not None and self.rule not in _LOAD_RULES:
            detail = phrase("the rule {rule} has no threshold; only the rules about load have one", rule=self.rule)
            raise _invalid("/threshold", detail)
        if self.tag is not None and not (self.rule in _LOAD_RULES and self.rule.startswith("vm-")):
            detail = phrase("the rule {rule} takes no tag; only the rules about the load of VMs do", rule=self.rule)
            raise _invalid("/tag", detail)
        if self.tag and not _TAG.fullmatch(self.tag):
            raise _invalid("/tag", phrase("{value} cannot be the tag of a VM; give one tag", value=repr(self.tag)))
        tx.execute(
            "INSERT INTO alert_limit VALUES (?1, ?2, ?3) "
            "ON CONFLICT DO UPDATE SET threshold = ifnull(?2, threshold), tag = ifnull(?3, tag)",
            (self.rule, self.threshold, self.tag),
        )

    def _changes(self) -> str:
        options = {
            "--reset": self.reset,
            "--enabled": self.enabled,
            "--no-enabled": self.enabled is False,
            f"--delay {self.delay.strip()}": self.delay,
            f"--severity {self.severity}": self.severity,
            f"--threshold {self.threshold}": self.threshold,
            f"--tag {self.tag or repr('')}": self.tag is not None,
        }
        return " ".join(option for option, is_given in options.items() if is_given)
