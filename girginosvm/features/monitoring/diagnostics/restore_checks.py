"""The check of a restore of the center. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_restore(facts: Facts) -> list[Check]:
    """No restore waits for its confirmation, which holds schedules and backup policies back."""
    if facts.vms_missing_since_restore is None:
        return []
    return [check_result("restore", "warn", "restore.unconfirmed", "restore", count=facts.vms_missing_since_restore)]
