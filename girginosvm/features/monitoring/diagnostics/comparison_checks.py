"""The check of the last comparison of this node's database with those of the other nodes. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_LISTED: Final = 5


def _first_names(names: tuple[str, ...]) -> str:
    return ", ".join(names[:_LISTED]) + ", ..." * (len(names) > _LISTED)


def check_comparison(facts: Facts) -> list[Check]:
    """The database was compared lately, and no copy differed."""
    found = facts.comparison
    if found is None:
        return []
    verdict, minutes = found.verdict, found.age_minutes
    if verdict is None:
        if found.is_overdue:
            return [check_result("comparison", "warn", "comparison.missed", "comparison.late")]
        return [check_result("comparison", "ok", "comparison.none")]
    values: dict[str, str | int] = {"minutes": minutes, "tables": _first_names(verdict.tables)}
    if verdict.state == "odd":
        return [check_result("comparison", "fail", "comparison.odd", "comparison.replace", **values)]
    if verdict.state == "undecided":
        names = _first_names(verdict.compared)
        return [check_result("comparison", "fail", "comparison.undecided", "comparison.decide", names=names, **values)]
    if found.differing:
        names = _first_names(found.differing)
        return [check_result("comparison", "warn", "comparison.others", "comparison.others", names=names)]
    if found.is_overdue:
        return [check_result("comparison", "warn", "comparison.old", "comparison.late", minutes=minutes)]
    count = len(verdict.majority)
    return [
        check_result("comparison", "ok", "comparison.equal", minutes=minutes, count=count, total=found.member_count)
    ]
