"""Lists alerts, their rules and silences."""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_duration
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.alert.records import StoredSilence
from girginosvm.features.monitoring.alert.responses import (
    Alert,
    AlertRule,
    AlertRules,
    Alerts,
    Silence,
    Silences,
    State,
)
from girginosvm.features.monitoring.alert.rules import RULES, settings_of
from girginosvm.features.monitoring.alert.rules.load import WATCHED, default_limit, limit_of
from girginosvm.features.monitoring.alert.service import CUSTOMER_NAME, SILENCED_UNTIL, ListedAlert
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

AlertRef = Annotated[
    str, field("ID of the alert, or the first characters of the ID.", resource="alert", min_length=1, max_length=63)
]
STARTED_ALERTS: Final = "SELECT id, object_name AS name FROM alert WHERE started_ms > 0"

_SQL: Final = f"""SELECT *, CASE WHEN ended_ms THEN 'ended' WHEN is_hidden THEN 'hidden'
  WHEN cleared_ms THEN 'recovering' WHEN silenced_until_ms THEN 'silenced' WHEN acknowledged_ms THEN 'acknowledged'
  ELSE 'active' END AS state
FROM (SELECT *, iif(ended_ms, NULL, {SILENCED_UNTIL}) AS silenced_until_ms, {CUSTOMER_NAME} AS customer,
  ifnull((SELECT name FROM node WHERE node.id = alert.node), '') AS node_name FROM alert WHERE started_ms > 0)"""
_COLUMNS: Final = {
    **{name: name for name in ("id", "rule", "severity", "state", "resource", "object", "object_name", "repeats")},
    "customer": "customer",
    "node": "node_name",
    "since": "since_ms",
    "started_at": "started_ms",
    "ended_at": "ended_ms",
}
_SILENCE_COLUMNS: Final = {name: name for name in ("id", "rule", "object_name", "created_by")} | {"until": "until_ms"}


class _Row(ListedAlert, frozen=True, kw_only=True):
    state: State
    customer: str
    node_name: str


def find_alert(db: Database, text: str) -> str | None:
    """Find an alert by its ID; it has no name."""
    return text if db.one("SELECT 1 FROM alert WHERE id = ? AND started_ms > 0", (text,)) else None


def find_silence(db: Database, text: str) -> str | None:
    """Find a silence by its ID; it has no name."""
    return text if db.one("SELECT 1 FROM alert_silence WHERE id = ?", (text,)) else None


def get_alert(db: Database, alert: str, now_ms: int) -> Alert:
    """Return an alert that has started. Raises NotFound."""
    row = db.load_one(_Row, f"{_SQL} WHERE id = ?2", (now_ms, alert))
    if row is None:
        detail = phrase("there is no alert {alert}", alert=alert)
        raise NotFound("alert-missing", detail, hint="girginosvm alert list --all")
    return _to_response(row)


def _time(at_ms: int | None) -> str | None:
    return rfc3339(at_ms) if at_ms else None


def _to_response(row: _Row) -> Alert:
    message, advice = row.message, row.advice
    return Alert(
        id=row.id,
        rule=row.rule,
        severity=row.severity,
        state=row.state,
        resource=row.resource,
        object=row.object,
        object_name=row.object_name,
        customer=row.customer,
        node=row.node_name,
        text=message.text,
        said=message,
        advice=advice.text,
        advice_said=advice,
        since=rfc3339(row.since_ms),
        started_at=rfc3339(row.started_ms),
        cleared_at=_time(row.cleared_ms),
        ended_at=_time(row.ended_ms),
        repeats=row.repeats,
        acknowledged_by=row.acknowledged_by,
        acknowledged_at=_time(row.acknowledged_ms),
        silenced_until=_time(row.silenced_until_ms),
    )


def describe_silence(row: StoredSilence) -> Silence:
    """Return a silence as the API shows it."""
    return Silence(
        id=row.id,
        rule=row.rule,
        object_name=row.object_name,
        until=rfc3339(row.until_ms),
        created_by=row.created_by,
        created_at=rfc3339(row.created_at_ms),
        reason=row.reason,
    )


@action(
    "GET /v1/alerts",
    cli="alert list",
    permission="alert.read",
    summary="List the alerts, the newest first",
    response=Alerts,
    examples=("girginosvm alert list --filter severity=critical", "girginosvm alert list --all"),
)
class ListAlerts(ListQuery, frozen=True, kw_only=True):
    """An alert is a problem that has lasted for the delay of its rule. `alert show` says what to do about one."""

    all: Annotated[bool, field("Also hidden alerts, and those that have ended in the last 30 days.")] = False

    def fetch(self, reader: Reader) -> Alerts:
        sql = _SQL if self.all else f"{_SQL} WHERE ended_ms = 0 AND NOT is_hidden"
        request = msgspec.structs.replace(self, sort=self.sort or "-started_at")
        rows, cursor = load_page(_Row, reader, sql, _COLUMNS, request, sql_params=(reader.log_time_ms,))
        return Alerts([_to_response(row) for row in rows], cursor, reader.applied_index, reader.viewpoint.cut_off)


@action("GET /v1/alerts/{alert}", cli="alert show", permission="alert.read", summary="Show an alert", response=Alert)
class ShowAlert(Query, frozen=True, kw_only=True):
    """What is wrong, since when, and what to do next."""

    etag_rows = (("alert", "id"),)
    alert: AlertRef

    def fetch(self, reader: Reader) -> Alert:
        return get_alert(reader, self.alert, reader.log_time_ms)


@action(
    "GET /v1/alert-rules",
    cli="alert rule list",
    permission="alert.read",
    summary="List the rules by which alerts are raised",
    response=AlertRules,
)
class ListAlertRules(Query, frozen=True, kw_only=True):
    """Shows the delay, the severity and the number of active alerts of each rule."""

    def fetch(self, reader: Reader) -> AlertRules:
        counts = reader.mapping(
            "SELECT rule, count(*) FROM alert WHERE ended_ms = 0 AND started_ms > 0 AND NOT is_hidden GROUP BY rule"
        )
        items = []
        for rule in RULES.values():
            settings = settings_of(reader, rule)
            limit = limit_of(reader, rule.name) if rule.name in WATCHED else None
            items.append(
                AlertRule(
                    name=rule.name,
                    enabled=settings.enabled,
                    severity=settings.severity,
                    delay=format_duration(settings.delay_ms // 1000) or "0s",
                    delay_s=settings.delay_ms // 1000,
                    changed=settings != rule.defaults or limit != default_limit(rule.name),
                    alerts=counts.get(rule.name, 0),
                    text=rule.description.text,
                    said=rule.description,
                    threshold_percent=limit.threshold if limit else None,
                    tag=limit.tag if limit and WATCHED[rule.name].resource == "vm" else None,
                )
            )
        return AlertRules(items)


@action(
    "GET /v1/alert-silences",
    cli="alert silence list",
    permission="alert.read",
    summary="List the silences",
    response=Silences,
)
class ListSilences(ListQuery, frozen=True, kw_only=True):
    """A silence that has ended is not listed; the event log has it."""

    def fetch(self, reader: Reader) -> Silences:
        sql = "SELECT * FROM alert_silence WHERE until_ms > ?"
        request = msgspec.structs.replace(self, sort=self.sort or "until")
        rows, cursor = load_page(
            StoredSilence, reader, sql, _SILENCE_COLUMNS, request, sql_params=(reader.log_time_ms,)
        )
        return Silences([describe_silence(row) for row in rows], cursor, reader.applied_index)
