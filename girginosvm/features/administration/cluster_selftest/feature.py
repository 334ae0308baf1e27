"""The manifest of the feature ``cluster_selftest``."""

from typing import Any, Final

from girginosvm.core.holdings import Block, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest import commands, queries, reports, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.administration.cluster_selftest.reconciler import (
        ClusterSelftestReconciler,  # only the agent needs it
    )

    return (ClusterSelftestReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.cluster_selftest.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="cluster_selftest",
    actions=(
        commands.StartClusterSelftest,
        commands.BeginClusterSelftest,
        commands.CancelClusterSelftest,
        queries.ShowClusterSelftest,
        queries.ExportClusterSelftest,
        queries.AskSelftestGuest,
        reports.CreateSelftestVm,
        reports.RestoreSelftestBackup,
        reports.ReportSelftestStep,
        reports.EndSelftestPart,
        reports.ForgetSelftestRepository,
        reports.AdvanceClusterSelftest,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("selftest_part", node=Keep()),
        Holding("selftest_step", node=Keep()),
        Holding(
            "selftest_object",
            node=Keep(),
            destination=Delete(),
            join=Block(
                phrase("the acceptance test has not deleted these test objects yet"),
                hint="girginosvm cluster selftest show",
                named_by="name",
                where="kind <> 'repository' AND ?1 <> ''",
            ),
        ),
    ),
    admin_permissions=("selftest",),
    handlers=_handlers,
    reconcilers=_reconcilers,
    event_messages={
        "selftest.started": "the acceptance test was started",
        "selftest.cancel-asked": "the acceptance test was cancelled",
        "selftest.passed": "the cluster has passed the acceptance test",
        "selftest.failed": "the cluster has failed the acceptance test; failed steps: {count}",
        "selftest.incomplete": "the acceptance test has ended without a result, since some steps were not tried",
    },
)
