"""The manifest of the feature ``lun_pool``."""

from typing import Any, Final

from girginosvm.core.holdings import Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.storage.lun_pool import commands, requests, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.lun_pool.reconciler import LunPoolReconciler  # only the agent needs it

    return (LunPoolReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.lun_pool.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="lun_pool",
    actions=(
        requests.ListLuns,
        requests.PreviewLunPool,
        requests.DoLunStep,
        commands.BeginLunTrial,
        commands.EndLunWork,
        commands.StoreLunPool,
        commands.RecordInitiators,
        commands.ReportLunPaths,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("lun_work", pool=Call(commands.order_release), node=Keep(), restore=Delete()),
        Holding(
            "lun_initiator", pool=Delete(), node=Delete(), restore=Delete(), host_return=commands.forget_former_node
        ),
        Holding("lun_node", pool=Delete(), node=Delete(), restore=Delete()),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
)
