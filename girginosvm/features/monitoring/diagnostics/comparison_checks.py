"""The check of the last comparison of this node's database with those of the other nodes."""

from __future__ import annotations

from typing import Final

from girginosvm.features.administration.cluster import verdicts
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_LISTED: Final = 5
_OVERDUE_INTERVALS: Final = 3  # a restart at the wrong moment lets a node miss one comparison


def _first_names(names: tuple[str, ...]) -> str:
    return ", ".join(names[:_LISTED]) + ", ..." * (len(names) > _LISTED)


def check_comparison(situation: Situation) -> list[Check]:
    """The database was compared lately, and no copy differed."""
    db, now_ms = situation.db, situation.now_ms
    joined_ms = db.mapping("SELECT id, at_ms FROM member WHERE state = 'member'")
    if len(joined_ms) < 2:
        return []
    all_verdicts = verdicts.load_verdicts(db, now_ms)
    verdict = all_verdicts.get(situation.node)
    if verdict is None:
        # From this time on, the node has had a partner.
        since_ms = max(joined_ms.get(situation.node, now_ms), sorted(joined_ms.values())[1])
        if db.one("SELECT 1 FROM comparison WHERE at_ms BETWEEN ? AND ?", (since_ms, now_ms - verdicts.REPORT_WAIT_MS)):
            return [check_result("comparison", "warn", "comparison.missed", "comparison.late")]
        return [check_result("comparison", "ok", "comparison.none")]
    minutes = max(0, now_ms - verdict.at_ms) // 60_000
    values: dict[str, str | int] = {"minutes": minutes, "tables": _first_names(verdict.tables)}
    if verdict.state == "odd":
        return [check_result("comparison", "fail", "comparison.odd", "comparison.replace", **values)]
    if verdict.state == "undecided":
        names = _first_names(verdict.compared)
        return [check_result("comparison", "fail", "comparison.undecided", "comparison.decide", names=names, **values)]
    if differing := tuple(sorted(each.name for each in all_verdicts.values() if each.state != "equal")):
        names = _first_names(differing)
        return [check_result("comparison", "warn", "comparison.others", "comparison.others", names=names)]
    if now_ms - verdict.at_ms > _OVERDUE_INTERVALS * verdicts.interval_ms(db):
        return [check_result("comparison", "warn", "comparison.old", "comparison.late", minutes=minutes)]
    count = len(verdict.majority)
    return [check_result("comparison", "ok", "comparison.equal", minutes=minutes, count=count, total=len(joined_ms))]
