"""What the last scan of this node's disks has found, for `doctor`."""

from __future__ import annotations

from typing import Final

from girginosvm.features.monitoring.diagnostics.facts import PhysicalDisks
from girginosvm.features.monitoring.diagnostics.responses import State
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.health.assessment import describe_fully
from girginosvm.features.storage.health.findings import advice_for
from girginosvm.features.storage.health.monitor import latest_health
from girginosvm.features.storage.health.records import StoragePart

# `doctor` has checks of its own for pools and for the space of the database.
_CHECKED_ELSEWHERE: Final = frozenset({"pool-problem", "space-full", "space-low"})


def physical_disk_facts(context: NodeContext) -> PhysicalDisks | None:
    """Return None before the first scan."""
    health = latest_health(context)
    if health is None:
        return None
    problems = tuple(
        (state, describe_fully(assessed), advice_for(assessed.part, context.node_name))
        for assessed in health.parts
        if (state := _state_of(assessed.part)) != "ok"
    )
    states = [assessed.part.state for assessed in health.parts if assessed.part.kind == "disk"]
    return PhysicalDisks(problems, good=states.count("ok"), count=len(states))


def _state_of(part: StoragePart) -> State:
    """Of all that is unknown, only what an administrator can repair is a warning."""
    findings = set(part.findings.split())
    if part.state == "unknown":
        return "warn" if "smartctl-missing" in findings or (part.kind == "node" and "scan-failed" in findings) else "ok"
    return "ok" if findings <= _CHECKED_ELSEWHERE else part.state
