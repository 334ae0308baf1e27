"""The manifest of the feature ``recovery``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.backup.recovery import commands, former_node, lost_vms, queries, schema
from girginosvm.features.backup.recovery.records import forget_recovery_from_own_node


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.recovery.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="recovery",
    actions=(queries.PreviewVmRecovery, queries.PreviewNodeRecovery, commands.RecoverVm),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_recovered",
            vm=Call(former_node.make_final),
            node=Call(former_node.forget_node),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Call(forget_recovery_from_own_node),
            restore=Delete(),
            node_loss=lost_vms.rescue_vms,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    handlers=_handlers,
    event_messages={
        "vm.recovery-asked": "VM {name} is being recovered on {node} from backup {backup}; its disks on {old} are "
        "retained",
        "vm.recovery-remark": "VM {name} is being recovered; {remark}",
        "vm.rescued": (
            "VM {name} has lost its host, but its disks are in shared pools; it is now on {node}, switched off"
        ),
        "vm.recovered": "VM {name} of node {old} was recovered on {node} from backup {backup}",
        "vm.recovery-undone": "VM {name} was not recovered, and is back on {node} with its old disks",
        "vm.recovery-incomplete": "VM {name} was not recovered, and has no usable disks; restore a backup with "
        "--replace",
    },
)
