"""The manifest of the feature ``storage_health``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.storage.health import commands, queries, requests, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.health.reconciler import StorageHealthReconciler  # only the agent needs it

    return (StorageHealthReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.health.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="storage_health",
    actions=(requests.ShowStorageHealth, queries.ListPhysicalDisks, commands.ReportStorageHealth),
    schema=schema.CHANGES,
    # A host that joins, or returns after a restore, reports again.
    holdings=(Holding("storage_health", node=Delete(), restore=Delete()),),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "storage.problem": "on node {name}, {why}",
        "storage.problem-ended": "on node {name}, {part} no longer has a known problem",
    },
)
