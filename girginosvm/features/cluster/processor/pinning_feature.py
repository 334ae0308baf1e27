"""Cores and huge pages that belong to one VM."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.cluster.processor import pinning_queries, pinning_schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.cluster.processor.pinning_reconciler import PinningReconciler  # only the agent needs it

    return (PinningReconciler(context),)


MANIFEST: Final = Feature(
    name="pinning",
    actions=(pinning_queries.ListNumaNodes,),
    schema=pinning_schema.CHANGES,
    holdings=(
        Holding(
            "vm_pinning",
            vm=Delete(),
            node=Delete(),
            clone=BY_COMMAND,
            join=BY_COMMAND,
            move=Keep(),
            backup=BY_COMMAND,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
)
