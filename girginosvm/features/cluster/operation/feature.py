"""The manifest of the feature ``operation``."""

from typing import Final

from girginosvm.core.errors import ErrorInfo
from girginosvm.core.holdings import LEFT_OUT, Call, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.cluster.operation import commands, queries, schema, service

MANIFEST: Final = Feature(
    name="operation",
    resolvers={"operation": queries.resolve},
    object_names={"operation": "SELECT id, kind AS name FROM operation"},
    actions=(queries.ListOperations, queries.ShowOperation, commands.FailOperation),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "operation",
            vm=Call(service.fail_operations_of_deleted_vm, level=3),
            node=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            restore=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),  # the restore itself deletes those that run
        ),
    ),
    schema_names={ErrorInfo: "ProblemShown"},
    event_messages={
        "operation.given-up": "operation {kind} of {name} was marked as failed",
        "operation.pruned": "{count} old operations were deleted",
    },
)
