"""The check of what the verification of backups has found."""

from __future__ import annotations

from girginosvm.features.backup.check.records import vms_with_damage, vms_with_failed_checks
from girginosvm.features.backup.restore_test.records import vms_with_failed_tests, vms_with_postponed_tests
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_verification(situation: Situation) -> list[Check]:
    """No backup is known to be damaged, and the last check of each repository could be completed. No restore test
    has failed, or cannot begin."""
    checks = []
    if names := ", ".join(vms_with_damage(situation.db)):
        checks.append(check_result("verification", "warn", "verification.damaged", "verification.damaged", names=names))
    if names := ", ".join(vms_with_failed_checks(situation.db)):
        checks.append(check_result("verification", "warn", "verification.failed", "verification.failed", names=names))
    if names := ", ".join(vms_with_failed_tests(situation.db)):
        checks.append(check_result("verification", "warn", "restore-test.failed", "restore-test.failed", names=names))
    if names := ", ".join(vms_with_postponed_tests(situation.db)):
        checks.append(check_result("verification", "warn", "restore-test.waits", "restore-test.waits", names=names))
    return checks
