"""The check of what the two copies of replicated VMs have in common."""

from __future__ import annotations

from typing import Final

from girginosvm.features.administration.dcim.shared_risks import find_shared_risks
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.messages import check_result
from girginosvm.features.monitoring.diagnostics.responses import Check

_LISTED: Final = 5


def _first_names(names: tuple[str, ...]) -> str:
    return ", ".join(names[:_LISTED]) + ", ..." * (len(names) > _LISTED)


def check_racks(situation: Situation) -> list[Check]:
    """No rack, switch or power strip takes both nodes of a replicated VM with it when it fails."""
    risks = find_shared_risks(situation.db)
    if risks is None:
        return []
    return [
        check_result("racks", "warn", "racks.shared", "racks", name=name, count=len(vms), names=_first_names(vms))
        for name, vms in risks[:_LISTED]
    ] or [check_result("racks", "ok", "racks.ok")]
