"""The check of the node's physical disks and RAID arrays. Pure."""

from __future__ import annotations

from girginosvm.features.monitoring.diagnostics.facts import Facts
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check


def check_physical_disks(facts: Facts) -> list[Check]:
    """The last scan has found no bad disk or array. A disk whose state is unknown is not counted as good."""
    disks = facts.physical_disks
    if disks is None:
        return []
    results = [
        check_result("physical disk", state, "disks.problem", "disks", why=[says], what=[advice])
        for state, says, advice in disks.problems
    ]
    if results or not disks.good:
        return results
    return [check_result("physical disk", "ok", "disks.ok", count=disks.good, all=disks.count)]
