"""Batches: one request and one operation for many VMs, with a result for each."""

from typing import Final

from girginosvm.core.holdings import Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.batch import commands, queries, schema

MANIFEST: Final = Feature(
    name="batch",
    actions=(*commands.COMMANDS, queries.ListBatchResults),
    schema=schema.CHANGES,
    holdings=(Holding("batch_result", vm=Keep(), node=Keep()),),
)
