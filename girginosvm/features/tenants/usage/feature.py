"""The manifest of the feature ``usage``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import AfterCommand, Feature
from girginosvm.features.tenants.usage import commands, intervals, queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.tenants.usage.reconciler import TrafficReconciler  # only the agent needs it

    return () if context.settings.witness else (TrafficReconciler(context),)


MANIFEST: Final = Feature(
    name="usage",
    actions=(
        queries.ListUsage,
        queries.ListUsageIntervals,
        queries.ShowTraffic,
        queries.ListTrafficVolumes,
        commands.SetTrafficVolume,
        commands.RemoveTrafficVolume,
        commands.ReportTraffic,
        commands.AdjustThrottle,
    ),
    schema=schema.CHANGES,
    after_command=AfterCommand("usage_change", intervals.record_changes),
    holdings=(
        Holding("usage_interval", customer=Keep(), project=Keep()),
        Holding("traffic", vm=Keep(), customer=Keep(), project=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding(
            "traffic_warning", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Delete()
        ),
    ),
    reconcilers=_reconcilers,
    event_messages={
        "plan.traffic-set": "plan {name} includes {volume} of traffic a month",
        "plan.traffic-removed": "plan {name} has unlimited traffic",
        "vm.traffic-low": "VM {name} has used {used} of its {volume} of traffic; the count begins again on {renews}",
        "vm.throttled": "VM {name} has used up this month's traffic, and is slowed down to {mbit_s} Mbit/s",
        "vm.unthrottled": "VM {name} is no longer slowed down for its traffic",
    },
)
