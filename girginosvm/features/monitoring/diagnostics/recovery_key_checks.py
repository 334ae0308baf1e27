"""The check of the recovery key."""

from __future__ import annotations

from girginosvm.features.backup.destination.key_state import key_state
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_recovery_key(situation: Situation) -> list[Check]:
    """An administrator has a copy of the key, and no removed node has one.

    Older keys are not checked: they are in each backup of the center, which the current key opens.
    """
    key = key_state(situation.db)
    if key is None:
        return []
    results = []
    if not key.is_confirmed:
        results.append(check_result("recovery key", "warn", "recovery-key.unconfirmed", "recovery-key"))
    elif key.waiting:
        results.append(check_result("recovery key", "warn", "recovery-key.waiting", "recovery-key"))
    if key.known_to:
        names = ", ".join(key.known_to)
        results.append(check_result("recovery key", "warn", "recovery-key.known", "recovery-key.known", names=names))
    if not results and not key.confirms_first:  # no warning, which would change the exit code in upgraded clusters
        return [check_result("recovery key", "ok", "recovery-key.at-once")]
    return results or [check_result("recovery key", "ok", "recovery-key.ok")]
