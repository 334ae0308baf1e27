"""The manifest of the feature ``batch``."""

from typing import Final

from girginosvm.core.holdings import LEFT_OUT, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.administration.batch import cancellation, commands, queries, schema

MANIFEST: Final = Feature(
    name="batch",
    actions=(*commands.COMMANDS, cancellation.CancelOperation, queries.ListBatchResults),
    schema=schema.CHANGES,
    holdings=(Holding("batch_result", vm=Keep(), node=Keep(), backup=LEFT_OUT),),
    event_messages={"operation.cancelled": "cancellation of operation {kind} of {name} was requested"},
)
