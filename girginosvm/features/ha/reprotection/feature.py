"""The manifest of the feature ``reprotection``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.ha.reprotection import commands, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.ha.reprotection.reconciler import ReprotectionReconciler  # only the agent needs it

    return (ReprotectionReconciler(context),)


MANIFEST: Final = Feature(
    name="reprotection",
    actions=(commands.ReplaceLostCopy, commands.GiveUpNewCopy),
    schema=schema.CHANGES,
    holdings=(
        Holding("reprotection_hold", vm=Keep(), backup=LEFT_OUT, customer_change=Keep()),
    ),  # deleted with the replicated disks
    reconcilers=_reconcilers,
    event_messages={
        "vm.copy-lost": "the standby node of VM {name} has been away for too long; its copies are now on {nodes}",
        "vm.replacement-held": "VM {name} has been without its second copy for too long, and gets no new one: {why}",
    },
)
