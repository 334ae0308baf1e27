"""The check of a restore of the center. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_restore(facts: Facts) -> list[Check]:
    """The cluster is no rehearsal, and no restore waits for its confirmation, which holds backup policies back."""
    if facts.is_rehearsal:
        return [check_result("restore", "warn", "restore.rehearsal", "restore")]
    if facts.vms_missing_since_restore is None:
        return []
    return [check_result("restore", "warn", "restore.unconfirmed", "restore", count=facts.vms_missing_since_restore)]


def check_second_sites(facts: Facts) -> list[Check]:
    """A second site knows the backups at its destination, and could take each wanted VM over."""
    return [
        check_result("second site", "warn", "site.unready", "site", destination=name) for name in facts.unready_sites
    ]
