"""The check of what the verification of backups has found. Pure."""

from __future__ import annotations

from girginosvm.features.diagnostics.facts import Facts
from girginosvm.features.diagnostics.messages import check_result
from girginosvm.features.diagnostics.responses import Check


def check_verification(facts: Facts) -> list[Check]:
    """No backup is known to be damaged, and the last check of each repository could be completed."""
    findings = {
        "verification.damaged": facts.vms_with_damaged_backups,
        "verification.failed": facts.vms_with_failed_backup_checks,
    }
    return [
        check_result("verification", "warn", code, code, names=", ".join(names))
        for code, names in findings.items()
        if names
    ]
