"""The manifest of the feature ``balance``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.monitoring.balance import commands, moves, queries, reports, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.monitoring.balance.level_reconciler import LevelReconciler  # only the agent needs them
    from girginosvm.features.monitoring.balance.move_reconciler import MoveReconciler
    from girginosvm.features.monitoring.balance.plan_reconciler import PlanReconciler

    with_vms = () if context.settings.witness else (MoveReconciler(context), LevelReconciler(context))
    return (PlanReconciler(context), *with_vms)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.monitoring.balance.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="balance",
    actions=(
        queries.ShowBalance,
        queries.ShowBalancePlan,
        queries.ApplyBalance,
        queries.ShowRecentLoad,
        commands.SetBalance,
        commands.CancelBalance,
        reports.RecordBalancePlan,
        reports.StartBalanceMove,
        reports.DropBalanceMove,
        reports.ReportBusyLevel,
    ),
    schema=schema.CHANGES,
    admin_permissions=("balance.configure",),
    holdings=(
        Holding("balance_move", node=Call(moves.drop_moves_of), restore=Delete()),
        Holding("balance_vm", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
        Holding("node_busy", node=Delete()),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "balance.set": "balancing was set to {settings}",
        "balance.planned": "a plan of balancing was accepted; moves: {count}",
        "balance.move-began": "balancing began to move VM {name} to {target}, with {size} to copy: {why}",
        "balance.cancelled": "the waiting moves of balancing were cancelled: {count}",
    },
)
