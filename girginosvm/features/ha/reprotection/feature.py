"""The manifest of the feature ``reprotection``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.ha.reprotection import commands, schema, wish_commands


def _reconcilers(context: Any) -> tuple[Any, ...]:
    # only the agent needs them
    from girginosvm.features.ha.reprotection.reconciler import ReprotectionReconciler
    from girginosvm.features.ha.reprotection.wish_reconciler import WishReconciler

    return (ReprotectionReconciler(context), WishReconciler(context))


MANIFEST: Final = Feature(
    name="reprotection",
    actions=(commands.ReplaceLostCopy, commands.GiveUpNewCopy, wish_commands.FulfilProtection),
    schema=schema.CHANGES,
    holdings=(
        Holding("reprotection_hold", vm=Keep(), backup=LEFT_OUT, customer_change=Keep()),
    ),  # deleted with the replicated disks
    reconcilers=_reconcilers,
    before_command=wish_commands.give_way,
    event_messages={
        "vm.protection-waits": "VM {name} is not protected yet, and gets a standby node as soon as possible: {why}",
        "vm.protection-ends": "the protection of VM {name} ends, because it was switched off",
        "vm.protection-stays": "VM {name} keeps its standby node for now: {why}",
        "vm.protection-withdrawn": "VM {name} no longer waits for a standby node",
        "vm.copy-lost": (
            "the standby node of VM {name} has been unreachable for too long; the VM's copies are now on {nodes}"
        ),
        "vm.replacement-held": "VM {name} has been without its second copy for too long, and gets no new one: {why}",
    },
)
