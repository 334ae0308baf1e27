"""The manifest of the feature ``replica``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Copy, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection import commands as protection_commands
from girginosvm.features.replication.replica import joining, queries, reports, schema
from girginosvm.features.shared.needed_copies import IS_NEEDED

_ONLY_CURRENT_COPY: Final = Block(
    phrase("it has the only up-to-date copy of the disks of these VMs"),
    hint=phrase("try again when girginosvm ha status --replicas shows both copies as up-to-date"),
    where=f"node = ?1 AND {IS_NEEDED}",
    level=3,
)
_KEPT_COPY: Final = Block(
    phrase("it keeps the earlier copy of the disks of these VMs until their new one is complete"),
    hint=phrase("try again when girginosvm ha status --replicas shows both copies as up-to-date"),
    where="node = ?1 AND waits",
)


def _reconcilers(context: Any) -> tuple[Any, ...]:
    # only the agent needs them
    from girginosvm.features.replication.replica.lease_reconciler import LeaseReconciler
    from girginosvm.features.replication.replica.reconciler import ReplicaReconciler

    return (ReplicaReconciler(context), LeaseReconciler(context))


MANIFEST: Final = Feature(
    name="replica",
    actions=(
        queries.ListReplicas,
        reports.ReportReplica,
        reports.ReportKeptCopy,
        reports.ReportReplicaRemoved,
        protection_commands.ReportProtected,
        protection_commands.ReportUnprotected,
    ),
    schema=schema.CHANGES,
    holdings=(
        # The copies outlive their VM until each node has deleted its own. The other rows go with the last copy.
        Holding(
            "replica",
            vm=Keep(),
            node=(_ONLY_CURRENT_COPY, Delete()),
            join=Copy(where="node = (SELECT node FROM vm WHERE id = vm)"),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "replica_set",
            vm=Keep(),
            join=Copy(store=joining.store_set),
            sealed=("secret",),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        # These rows go with the row of their copy.
        Holding(
            "replica_replaced",
            vm=Keep(),
            node=(_KEPT_COPY, Keep()),
            sealed=("secret",),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding("replica_incomplete", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("replica_diverged", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("replica_last_write", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding("replica_found", vm=Keep(), node=Keep(), backup=LEFT_OUT, customer_change=Keep()),
        Holding(
            "replica_disk",
            vm=Keep(),
            pool=Block(
                phrase("copies of the disks of these VMs are in it"),
                named_by="(SELECT name FROM replica_set WHERE replica_set.vm = replica_disk.vm)",
                level=3,
            ),
            join=Copy(store=joining.store_disk),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    event_messages={
        "vm.protected": "VM {name} is protected: its standby node takes it over if its host fails",
        "vm.unprotected": "VM {name} is not protected against the failure of its host at the moment",
        "vm.replicated": "the disks of VM {name} are replicated on {nodes}",
        "vm.unreplicated": "the disks of VM {name} are only on {node} now",
        "vm.copies-connected": "the copies of the disks of VM {name} on {nodes} are connected again",
        "vm.copies-separated": "the copies of the disks of VM {name} on {nodes} are not connected",
        "vm.copy-failed": "the copy of the disks of VM {name} on {node} was detached after an error, or in a full pool",
        "vm.copy-restored": "the copy of the disks of VM {name} on {node} is up to date again",
        "vm.copies-retained": "the copy of the deleted VM {name} on {node} may lack writes, so the one on {other} is "
        "retained, too",
        "vm.standby-copy-retained": "the storage of VM {name} on {node} may have failed as its replication ended, so "
        "the copy on {other} becomes a retained disk",
        "vm.new-copy-given-up": "the new copy of VM {name} on {node} was given up; its disks stay on {nodes}: {why}",
        "vm.old-copy-restored": (
            "the replacement of the copy of VM {name} on {node} was cancelled, because the VM needs that copy"
        ),
        "vm.old-copy-retained": (
            "the replaced copy of VM {name} on {node} may have writes that no other copy has, so it becomes a "
            "retained disk"
        ),
        "vm.copies-differ": "the copies of the disks of VM {name} on {nodes} differ, and one has to be chosen",
    },
)
