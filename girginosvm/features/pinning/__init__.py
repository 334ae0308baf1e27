"""Cores and huge pages that belong to one VM."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.pinning import queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.pinning.reconciler import PinningReconciler  # only the agent needs it

    return (PinningReconciler(context),)


MANIFEST: Final = Feature(
    name="pinning",
    actions=(queries.ListNumaNodes,),
    schema=schema.CHANGES,
    node_tables=("vm_pinning",),
    reconcilers=_reconcilers,
)
