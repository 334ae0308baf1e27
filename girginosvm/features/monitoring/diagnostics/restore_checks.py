"""The check of a restore of the center."""

from __future__ import annotations

from girginosvm.features.backup.cluster_restore.queries import count_missing
from girginosvm.features.backup.second_site.queries import unready_sites
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check
from girginosvm.features.shared.restore_pause import is_paused, is_rehearsal


def check_restore(situation: Situation) -> list[Check]:
    """The cluster is no rehearsal, and no restore waits for its confirmation, which holds backup policies back."""
    if is_rehearsal(situation.db):
        return [check_result("restore", "warn", "restore.rehearsal", "restore")]
    if not is_paused(situation.db):
        return []
    return [check_result("restore", "warn", "restore.unconfirmed", "restore", count=count_missing(situation.db))]


def check_second_sites(situation: Situation) -> list[Check]:
    """A second site knows the backups at its destination, and could take each wanted VM over."""
    sites = unready_sites(situation.db, situation.now_ms)
    return [check_result("second site", "warn", "site.unready", "site", destination=name) for name in sites]
