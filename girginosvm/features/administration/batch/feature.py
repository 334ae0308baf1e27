"""The manifest of the feature ``batch``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.administration.batch import cancellation, commands, queries, restores, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.administration.batch.reconciler import BatchRestoreReconciler  # only the agent needs it

    return (BatchRestoreReconciler(context),)


MANIFEST: Final = Feature(
    name="batch",
    actions=(
        *commands.COMMANDS,
        cancellation.CancelOperation,
        queries.ListBatchResults,
        restores.PreviewRestores,
        restores.RestoreVms,
        restores.ContinueRestores,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("batch_result", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("batch_restore", restore=Delete()),
    ),
    reconcilers=_reconcilers,
    event_messages={
        "operation.cancelled": "cancellation of operation {kind} of {name} was requested",
        "cluster.restore-all-asked": "the restore of all VMs was requested: {count}",
    },
)
