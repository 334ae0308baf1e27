"""Finds failed hosts within a second, by probes that their kernels answer."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.liveness import commands, schema

MANIFEST: Final = Feature(
    name="liveness",
    actions=(commands.ReportDeadAfter, commands.ReportNetworkGap, commands.ForgetNetworkGaps),
    schema=schema.CHANGES,
    holdings=(Holding("liveness_node_setting", node=Delete()), Holding("network_gap", node=Delete())),
    event_messages={
        "cluster.dead-after-set": "a host now counts as failed after {dead_after_ms} ms without an answer",
        "cluster.dead-after-off": "fast failover was switched off",
        "node.network-gap": "node {name} did not answer for {gap_ms} ms; for 24 hours a host counts as failed only "
        "after {dead_after_ms} ms",
    },
)
