"""The check of backup policies. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_backup_policies(facts: Facts) -> list[Check]:
    """Everything that a policy selects has had a backup since its last window began, and that outlasts its host."""
    if facts.late_policies is None:
        return []
    results = []
    for name, vm_count, lacks_center in facts.late_policies:
        if vm_count:
            results.append(
                check_result("backup policies", "warn", "policies.vms", "policies.vms", policy=name, count=vm_count)
            )
        if lacks_center:
            results.append(check_result("backup policies", "warn", "policies.center", "policies.center", policy=name))
    for said, command in facts.failing_destinations:
        results.append(
            check_result("backup policies", "warn", "policies.away", "policies.away", state=[said], command=command)
        )
    results = results or [check_result("backup policies", "ok", "policies.ok")]
    for name, destination in facts.own_disk_policies:
        values = {"policy": name, "destination": destination}
        results.append(check_result("backup policies", "warn", "policies.own-disk", "policies.own-disk", **values))
    return results
