"""The manifest of the feature ``liveness``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.replication.liveness import commands, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.replication.liveness.reconciler import LivenessReconciler  # only the agent needs it

    return (LivenessReconciler(context),)


MANIFEST: Final = Feature(
    name="liveness",
    actions=(commands.ReportDeadAfter, commands.ReportNetworkGap, commands.ForgetNetworkGaps),
    schema=schema.CHANGES,
    holdings=(Holding("liveness_node_setting", node=Delete()), Holding("network_gap", node=Delete())),
    reconcilers=_reconcilers,
    event_messages={
        "cluster.dead-after-set": "a host now counts as failed after {dead_after_ms} ms without an answer",
        "cluster.dead-after-off": "fast failover was switched off",
        "node.network-gap": "node {name} did not answer for {gap_ms} ms; for 24 hours a host counts as failed only "
        "after {dead_after_ms} ms",
    },
)
