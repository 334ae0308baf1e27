"""The check of backup policies."""

from __future__ import annotations

from girginosvm.features.backup.policy.status import failing_policy_destinations, late_policies, own_disk_policies
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_backup_policies(situation: Situation) -> list[Check]:
    """Everything that a policy selects has had a backup since its last window began, and that outlasts its host."""
    late = late_policies(situation.db)
    if late is None:
        return []
    results = []
    for name, vm_count, lacks_center in late:
        if vm_count:
            results.append(
                check_result("backup policies", "warn", "policies.vms", "policies.vms", policy=name, count=vm_count)
            )
        if lacks_center:
            results.append(check_result("backup policies", "warn", "policies.center", "policies.center", policy=name))
    for failing in failing_policy_destinations(situation.db):
        said, command = failing.said, failing.command
        results.append(
            check_result("backup policies", "warn", "policies.away", "policies.away", state=[said], command=command)
        )
    results = results or [check_result("backup policies", "ok", "policies.ok")]
    for name, destination in own_disk_policies(situation.db):
        values = {"policy": name, "destination": destination}
        results.append(check_result("backup policies", "warn", "policies.own-disk", "policies.own-disk", **values))
    return results
