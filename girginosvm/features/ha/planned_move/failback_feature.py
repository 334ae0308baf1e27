"""Failback: VMs return to the node that a failure has taken them away from."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Holding, Keep, Lose
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.ha.planned_move import failback_commands, failback_schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.planned_move.failback_reconciler import FailbackReconciler  # only the agent needs it

    return (FailbackReconciler(context),)


MANIFEST: Final = Feature(
    name="failback",
    actions=(failback_commands.FailBack, failback_commands.FailBackAutomatically, failback_commands.EndFailback),
    schema=failback_schema.CHANGES,
    # These rows are deleted with the replicated disks.
    holdings=(
        Holding(
            "failback_vm",
            vm=Keep(),
            backup=Lose(phrase("it had failback; after ha prepare, set that again: girginosvm ha set VM --failback")),
            customer_change=Keep(),
        ),
        Holding("former_node", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
    ),
    reconcilers=_reconcilers,
    event_messages={
        "node.failback-asked": "the return of the VMs that have failed over from node {name} was requested: {count}",
        "vm.failback-on": "VM {name} returns to its former node by itself after a failover",
        "vm.failback-off": "VM {name} stays on its new node after a failover",
    },
)
