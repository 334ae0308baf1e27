"""Checks that the center has a recent backup. Pure."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

# Two daily backups can be almost this far apart.
_MAX_AGE_HOURS: Final = 48


def check_center_backup(facts: Facts) -> list[Check]:
    """The cluster has a backup of the last two days. A younger cluster need not have one yet."""
    backup = facts.center_backup
    if backup is None:
        return []
    if backup.age_hours is None:
        is_due = backup.cluster_age_hours >= _MAX_AGE_HOURS
        return [check_result("center backup", "warn", "center-backup.none", "center-backup")] if is_due else []
    if backup.age_hours >= _MAX_AGE_HOURS:
        return [
            check_result("center backup", "warn", "center-backup.old", "center-backup", days=backup.age_hours // 24)
        ]
    return [check_result("center backup", "ok", "center-backup.age", hours=backup.age_hours)]
