"""The check of what the verification of backups has found. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_verification(facts: Facts) -> list[Check]:
    """No backup is known to be damaged, and the last check of each repository could be completed. No restore test
    has failed, or cannot begin."""
    checks = []
    if names := ", ".join(facts.vms_with_damaged_backups):
        checks.append(check_result("verification", "warn", "verification.damaged", "verification.damaged", names=names))
    if names := ", ".join(facts.vms_with_failed_backup_checks):
        checks.append(check_result("verification", "warn", "verification.failed", "verification.failed", names=names))
    if names := ", ".join(facts.vms_with_failed_restore_tests):
        checks.append(check_result("verification", "warn", "restore-test.failed", "restore-test.failed", names=names))
    if names := ", ".join(facts.vms_with_postponed_restore_tests):
        checks.append(check_result("verification", "warn", "restore-test.waits", "restore-test.waits", names=names))
    return checks
