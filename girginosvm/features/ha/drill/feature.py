"""Drills: what would happen if nodes failed now, and tests of whether a standby node can really run a VM."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.ha.drill import commands, queries


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.drill.reconciler import DrillReconciler  # only the agent needs it

    return (DrillReconciler(context),)


MANIFEST: Final = Feature(
    name="drill",
    actions=(
        queries.DrillOutage,
        queries.ListOutages,
        commands.StartDrill,
        commands.BeginComparison,
        commands.MoveForDrill,
        commands.ReportDrill,
    ),
    reconcilers=_reconcilers,
)
