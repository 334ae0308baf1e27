"""What other features read about alerts: the notices that are to be sent, silences, and the active alerts."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.alert.records import Notice, StoredAlert
from girginosvm.state.records import Database

NOTICE_RETENTION_MS: Final = 7 * 86_400_000
# The end of the last silence that matches a row of ``alert``, or NULL. ``?1`` is the present time.
SILENCED_UNTIL: Final = """(SELECT max(until_ms) FROM alert_silence s WHERE s.until_ms > ?1
  AND s.rule IN ('', alert.rule) AND s.object IN ('', alert.object) AND s.node IN ('', alert.node))"""
# The name of the customer that now owns the object of a row of ``alert``, or an empty text.
CUSTOMER_NAME: Final = """ifnull((SELECT name FROM customer WHERE id = CASE alert.resource
  WHEN 'customer' THEN alert.object
  WHEN 'project' THEN (SELECT customer FROM project WHERE project.id = alert.object)
  WHEN 'vm' THEN (SELECT p.customer FROM vm JOIN project p ON p.name = vm.project WHERE vm.id = alert.object)
  END), '')"""


class ListedAlert(StoredAlert, frozen=True, kw_only=True):
    """An alert with the end of its silence, if it has one."""

    silenced_until_ms: int | None


def notices_after(db: Database, position: int, limit: int = 500) -> list[Notice]:
    """Return the notices with a higher position, the oldest first. Each is kept for ``NOTICE_RETENTION_MS``."""
    return db.load(Notice, "SELECT * FROM alert_notice WHERE position > ? ORDER BY position LIMIT ?", (position, limit))


def last_position(db: Database) -> int:
    """Return the position of the newest notice that was ever written, or 0."""
    return db.value("SELECT position FROM alert_log") or 0


def is_silenced(db: Database, rule: str, subject: str, now_ms: int) -> bool:
    """Return whether a silence matches a rule and an object that is on no particular node."""
    sql = f"SELECT {SILENCED_UNTIL} FROM (SELECT ?2 AS rule, ?3 AS object, '' AS node) alert"
    return db.value(sql, (now_ms, rule, subject)) is not None


def customer_of(db: Database, notice: Notice) -> str:
    """Return the name of the customer that owns the object of a notice, or an empty text."""
    sql = f"SELECT {CUSTOMER_NAME} FROM (SELECT ? AS resource, ? AS object) alert"
    return str(db.value(sql, (notice.resource, notice.object)))


def active_alerts(db: Database, now_ms: int) -> list[ListedAlert]:
    """Return the alerts that have started, and are neither ended nor hidden."""
    return db.load(
        ListedAlert,
        f"SELECT *, {SILENCED_UNTIL} AS silenced_until_ms FROM alert "
        "WHERE ended_ms = 0 AND started_ms > 0 AND NOT is_hidden ORDER BY rule, object",
        (now_ms,),
    )
