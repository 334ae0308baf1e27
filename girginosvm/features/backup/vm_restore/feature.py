"""The manifest of the feature ``vm_restore``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Copy, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_restore import commands, older_backups, queries, replication, schema
from girginosvm.features.vm.vm.holdings import WAIT_HINT


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.vm_restore.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.vm_restore.reconciler import REPLICATION  # only the agent needs it

    return REPLICATION.reconcilers(context)


MANIFEST: Final = Feature(
    name="vm_restore",
    actions=(
        queries.PreviewRestore,
        commands.RestoreBackup,
        commands.ReportRestoredDisks,
        older_backups.TakeOlderBackup,
        replication.ReplicateRestoredVm,
    ),
    schema=schema.CHANGES,
    holdings=(
        # These rows go with the VM's task, which ends before the VM moves.
        Holding(
            "restore_disk",
            vm=Delete(),
            node=Keep(),
            pool=Block(phrase("these VMs are being restored into it"), hint=WAIT_HINT),
            clone=LEFT_OUT,
            join=Copy(),
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "restore_user_data",
            vm=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            sealed=("user_data",),
            backup=LEFT_OUT,
            customer_change=Delete(),
        ),
        Holding("vm_origin", vm=Delete(), clone=LEFT_OUT, join=LEFT_OUT, backup=LEFT_OUT, customer_change=Keep()),
        # If the former standby node is gone, another one is chosen.
        Holding(
            "restore_replication",
            vm=Delete(),
            node=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    handlers=_handlers,
    reconcilers=_reconcilers,
    event_messages={
        "vm.back-from-disks": "VM {name} is back on {node}, with the disks that it had left in shared pools",
        "vm.restore-asked": "a restore of VM {name} from backup {backup} was requested",
        "vm.restore-remark": "VM {name} is being restored; {remark}",
        "vm.restored": "VM {name} was created from backup {backup}",
        "vm.restored.purged": "VM {name} was restored from backup {backup}; its old disks are deleted",
        "vm.restored.in-place": "VM {name} was restored from backup {backup}; its old disks are retained",
        "vm.restored.disks": "these disks of VM {name} were restored from backup {backup}: {numbers}",
        "vm.restore-unreplicated": "the restored disks of VM {name} are not replicated: {why}",
    },
)
