"""The manifest of the feature ``disk_change``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.disk_change import reports, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.disk_change.reconciler import DiskChangeReconciler  # only the agent needs it

    return (DiskChangeReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.disk_change.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="disk_change",
    actions=(reports.ReportDiskChange, reports.CommitDiskChange),
    schema=schema.CHANGES,
    holdings=(
        # A row outlives its VM until the node has deleted the volume. The VM's task keeps the image. In a join
        # the volumes become retained disks.
        Holding(
            "disk_change",
            vm=Call(service.give_up),
            node=Delete(),
            pool=Block(phrase("copies of the disks of these VMs are in it"), named_by="name"),
            image=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
)
