"""The manifest of the feature ``batch``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.administration.batch import cancellation, commands, queries, recoveries, restores, schema


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.administration.batch.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="batch",
    actions=(
        *commands.COMMANDS,
        cancellation.CancelOperation,
        queries.ListBatchResults,
        restores.PreviewRestores,
        restores.RestoreVms,
        restores.ContinueRestores,
        recoveries.RecoverNode,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("batch_result", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("batch_restore", restore=Delete()),
        Holding("batch_step", restore=Delete()),
    ),
    reconcilers=restores.NEXT_PARTS.reconcilers,
    handlers=_handlers,
    event_messages={
        "operation.cancelled": "cancellation of operation {kind} of {name} was requested",
        "node.recovery-asked": "the recovery of the VMs of node {name} was requested: {count}",
        "cluster.restore-all-asked": "the restore of all VMs was requested: {count}",
    },
)
