"""The manifest of the feature ``cluster_restore``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.backup.cluster_restore import commands, confirmation, copies, origin, queries, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.cluster_restore.reconciler import WaitingCopyReconciler  # only the agent needs it

    return (WaitingCopyReconciler(context),)


MANIFEST: Final = Feature(
    name="cluster_restore",
    actions=(
        commands.RestoreCluster,
        origin.RecordOrigin,
        origin.KeepArchivedSettings,
        origin.KeepArchivedRows,
        queries.ShowRestore,
        confirmation.ConfirmRestore,
        copies.ReturnCopy,
        copies.ReportCopyEnded,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("waiting_copy", vm=Keep(), node=Delete(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("restore_note", restore=Delete()),
    ),
    # The comparison with the backup names users and API tokens.
    admin_permissions=("restore",),
    reconcilers=_reconcilers,
    event_messages={
        "cluster.restored": "the center was restored from the backup {backup} of {time}; VMs in it: {count}",
        "cluster.rehearsal": "this cluster is a rehearsal: its destinations are read-only, and it sends no alerts",
        "cluster.restore-confirmed": "the restore was confirmed; VMs started: {started}, still missing: {missing}",
        "vm.copy-returned": "the copy of the disks of VM {name} on {node} is its second copy again",
        "vm.brought-twice": "VM {name} was on two hosts: it stays on {node}, and its disks on {other} are retained",
    },
)
