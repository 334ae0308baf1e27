"""Commands that nodes send: causes of alerts, findings of `doctor`, and the housekeeping."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.stored_messages import encode_message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.monitoring.alert import lifecycle
from girginosvm.features.monitoring.alert.lifecycle import MAX_VALUE_LENGTH, Cause, RuleSettings
from girginosvm.features.monitoring.alert.records import StoredAlert, StoredFinding
from girginosvm.features.monitoring.alert.service import NOTICE_RETENTION_MS, SILENCED_UNTIL, last_position
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MAX_CHANGES: Final = 50  # of one command
MAX_FINDINGS: Final = 30
KEPT_MS: Final = 30 * 86_400_000
MAX_ENDED: Final = 10_000
CRASH_KEPT_MS: Final = 86_400_000
_PRUNE_BATCH: Final = 500

_Short = Annotated[str, msgspec.Meta(max_length=64)]
_Answer = dict[str, int]


@action(
    "POST /v1/alerts/report",
    permission="alert.report",
    summary="Report the causes of alerts that have changed",
    audit="report the causes of alert rule {rule}",
    response=_Answer,
    levels=(3,),
)
class ReportCauses(Command, frozen=True, kw_only=True):
    """Sent by the leader. The rules are not part of the log, so a release can change them. A report is ignored if
    alerts have changed since its sender read the database."""

    rule: Annotated[str, field("Name of the rule.", min_length=1, max_length=63)]
    settings: Annotated[RuleSettings, field("Its settings.")]
    read_index: Annotated[int, field("The log entry that the report is based on.", ge=0, le=2**63 - 1)]
    causes: Annotated[tuple[Cause, ...], field("Causes that exist.", max_length=MAX_CHANGES)] = ()
    gone: Annotated[tuple[str, ...], field("IDs of the objects without a cause.", max_length=MAX_CHANGES)] = ()

    def apply(self, tx: Tx) -> _Answer:
        if tx.one("SELECT 1 FROM alert_log WHERE changed_index > ?", (self.read_index,)):
            return {"changed": 0}
        changed = sum(self._change(tx, subject, None) for subject in self.gone)
        changed += sum(self._change(tx, cause.object, cause) for cause in self.causes)
        if changed:
            tx.execute("UPDATE alert_log SET changed_index = ?", (tx.index,))
        return {"changed": changed}

    def _change(self, tx: Tx, subject: str, cause: Cause | None) -> bool:
        before = tx.load_one(
            StoredAlert,
            "SELECT * FROM alert WHERE rule = ? AND object = ? AND ended_ms = 0 ORDER BY id",
            (self.rule, subject),
        )
        row = self._new_row(tx, cause) if cause and not before else before
        after = lifecycle.advance(row, cause, self.settings, tx.log_time_ms) if row else None
        if after == before:
            return False
        if before is not None:
            tx.execute("DELETE FROM alert WHERE id = ?", (before.id,))
        if after is not None:
            tx.insert("alert", **msgspec.to_builtins(after))
            if after.ended_ms and after.is_announced:
                _write_notice(tx, after, "end")
            _announce(tx, _unannounced(tx, tx.log_time_ms, only=after.id))
        return True

    def _new_row(self, tx: Tx, cause: Cause) -> StoredAlert:
        repeats = tx.value(
            "SELECT max(repeats) + 1 FROM alert WHERE rule = ? AND object = ? AND ended_ms > ?",
            (self.rule, cause.object, tx.log_time_ms - lifecycle.REPEAT_WINDOW_MS),
        )
        row = lifecycle.first_seen(self.rule, cause, self.settings, tx.log_time_ms)
        return replace(row, id=tx.new_id(), created_index=tx.index, repeats=repeats or 0)


@action(
    "POST /v1/alerts/tidy",
    permission="alert.report",
    summary="Send the alerts whose silence has ended, and delete old ones",
    audit="tidy the alerts",
    response=_Answer,
    levels=(3,),
)
class TidyAlerts(Command, frozen=True, kw_only=True):
    """Sent by the leader, again and again until nothing is left to do."""

    def apply(self, tx: Tx) -> _Answer:
        unannounced = _unannounced(tx, tx.log_time_ms)
        _announce(tx, unannounced)
        deleted = sum(
            tx.execute(statement, (tx.log_time_ms - kept_ms,))
            for statement, kept_ms in (
                (f"DELETE FROM alert WHERE id IN ({_OLD_ALERTS})", KEPT_MS),
                (f"DELETE FROM alert_notice WHERE position IN ({_OLD_NOTICES})", NOTICE_RETENTION_MS),
                (f"DELETE FROM alert_silence WHERE id IN ({_OLD_SILENCES})", 0),
                (f"DELETE FROM vm_crash WHERE vm IN ({_OLD_CRASHES})", CRASH_KEPT_MS),
            )
        )
        return {"changed": len(unannounced) + deleted}


# The keys of one batch of rows to delete. ``?1`` is the time before which a row is old.
_OLD_ALERTS: Final = f"""SELECT id FROM alert WHERE ended_ms > 0 AND ended_ms <= max(?1,
  ifnull((SELECT ended_ms FROM alert ORDER BY ended_ms DESC LIMIT 1 OFFSET {MAX_ENDED}), 0))
  ORDER BY ended_ms, id LIMIT {_PRUNE_BATCH}"""
_OLD_NOTICES: Final = f"""SELECT position FROM (SELECT position, at_ms FROM alert_notice ORDER BY position
  LIMIT {_PRUNE_BATCH}) WHERE at_ms <= ?1"""
_OLD_SILENCES: Final = "SELECT id FROM alert_silence WHERE until_ms <= ?1"
_OLD_CRASHES: Final = f"SELECT vm FROM vm_crash WHERE at_ms <= ?1 ORDER BY vm LIMIT {_PRUNE_BATCH}"


def needs_tidying(db: Database, now_ms: int) -> bool:
    """Return whether ``TidyAlerts`` has something to do."""
    old = (_OLD_ALERTS, KEPT_MS), (_OLD_NOTICES, NOTICE_RETENTION_MS), (_OLD_SILENCES, 0), (_OLD_CRASHES, CRASH_KEPT_MS)
    return bool(_unannounced(db, now_ms)) or any(db.one(sql, (now_ms - kept_ms,)) for sql, kept_ms in old)


def _unannounced(db: Database, now_ms: int, only: str = "") -> list[StoredAlert]:
    """Return the first alerts whose start should be sent now; with ``only``, at most that one."""
    return db.load(
        StoredAlert,
        f"SELECT * FROM alert WHERE {'id = ?2' if only else 'true'} AND ended_ms = 0 AND started_ms > 0 "
        f"AND cleared_ms = 0 AND NOT is_hidden AND NOT is_announced AND {SILENCED_UNTIL} IS NULL "
        f"ORDER BY started_ms, id LIMIT {MAX_CHANGES}",
        (now_ms, only) if only else (now_ms,),
    )


def _announce(tx: Tx, alerts: list[StoredAlert]) -> None:
    for alert in alerts:
        tx.execute("UPDATE alert SET is_announced = 1 WHERE id = ?", (alert.id,))
        _write_notice(tx, alert, "start")


def _write_notice(tx: Tx, alert: StoredAlert, kind: str) -> None:
    tx.execute("UPDATE alert_log SET position = position + 1")
    tx.insert(
        "alert_notice",
        position=last_position(tx),
        alert=alert.id,
        kind=kind,
        rule=alert.rule,
        severity=alert.severity,
        resource=alert.resource,
        object=alert.object,
        object_name=alert.object_name,
        message=alert.message_json,
        advice=alert.advice_json,
        since_ms=alert.since_ms,
        cleared_ms=alert.cleared_ms,
        at_ms=tx.log_time_ms,
    )


def forget_last_report(tx: Tx, _: str) -> None:
    """Accept the next report after a restore of the center, whatever index the old log had."""
    tx.execute("UPDATE alert_log SET changed_index = 0")


class DoctorFinding(msgspec.Struct, frozen=True, kw_only=True):
    """A result of `doctor`. ``name`` is that of the check."""

    name: _Short
    code: _Short
    message: Message
    advice: Message


@action(
    "POST /v1/nodes/{node}/findings",
    permission="alert.report",
    summary="Report what doctor finds on a node",
    audit="report the findings of node {node}",
    response=_Answer,
    levels=(3,),
)
class ReportFindings(Command, frozen=True, kw_only=True):
    """They replace the earlier ones. A node sends this only while the database has others."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    findings: Annotated[tuple[DoctorFinding, ...], field("All of its findings.", max_length=MAX_FINDINGS)] = ()

    def apply(self, tx: Tx) -> _Answer:
        nodes.require_own_node(tx, self.node)
        nodes.get_node(tx, self.node)
        earlier = tx.load(
            StoredFinding, "SELECT * FROM doctor_finding WHERE node = ? ORDER BY name, code", (self.node,)
        )
        since_ms = {(row.name, row.code): row.since_ms for row in earlier}
        tx.execute("DELETE FROM doctor_finding WHERE node = ?", (self.node,))
        for finding in self.findings:
            tx.execute(
                "INSERT OR IGNORE INTO doctor_finding VALUES (?, ?, ?, ?, ?, ?)",
                (
                    self.node,
                    finding.name,
                    finding.code,
                    encode_message(finding.message, max_length=MAX_VALUE_LENGTH),
                    encode_message(finding.advice, max_length=MAX_VALUE_LENGTH),
                    since_ms.get((finding.name, finding.code), tx.log_time_ms),
                ),
            )
        return {"findings": len(self.findings)}
