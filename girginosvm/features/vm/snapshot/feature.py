"""Snapshots of VMs, and clones."""

from typing import Any, Final

from girginosvm.core.holdings import BY_COMMAND, LEFT_OUT, Call, Copy, Delete, Holding, Keep, Lose, WithDisks
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.snapshot import (
    clone,
    commands,
    customer_change,
    queries,
    schema,
    standby,
    takeovers,
    volumes,
)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.vm.snapshot.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.vm.snapshot.reconciler import StandbySnapshotReconciler  # only the agent needs it

    return (StandbySnapshotReconciler(context),)


MANIFEST: Final = Feature(
    name="snapshot",
    actions=(
        queries.ListSnapshots,
        queries.ListAllSnapshots,
        queries.ShowSnapshot,
        commands.CreateSnapshot,
        commands.RevertSnapshot,
        commands.DeleteSnapshot,
        clone.CloneVm,
        standby.AskStandbyForSnapshot,
        standby.ReportStandbySnapshot,
    ),
    schema=schema.CHANGES,
    holdings=(
        # The move of a clone fails if its node or its pool is gone.
        Holding(
            "clone_target",
            vm=Delete(),
            node=Keep(),
            pool=Keep(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        # Snapshots are in the pool and on the node of their VM's disks.
        Holding(
            "snapshot",
            vm=Delete(),
            node=Keep(),
            pool=Keep(),
            clone=LEFT_OUT,
            join=BY_COMMAND,
            move=Call(takeovers.follow_shared_vm, level=4),
            backup=Lose(phrase("it had snapshots, which no backup contains")),
            with_disks=WithDisks.SAME,
            customer_change=Call(customer_change.hide_snapshots),
        ),
        Holding(
            "snapshot_later_disk",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            backup=LEFT_OUT,
            with_disks=WithDisks.SAME,
            customer_change=Keep(),
        ),
        Holding(
            "snapshot_part",
            vm=Delete(),
            pool=Keep(),
            clone=LEFT_OUT,
            join=Copy(),
            backup=LEFT_OUT,
            with_disks=WithDisks.SAME,
            customer_change=Keep(),
        ),
        Holding(
            "snapshot_volume",
            vm=Call(volumes.release_with_vm),
            clone=LEFT_OUT,
            join=Copy(),
            restore=Delete(),
            backup=LEFT_OUT,
            with_disks=WithDisks.SAME,
            customer_change=Keep(),
        ),
        Holding(
            "snapshot_system",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            sealed=("user_data",),
            backup=LEFT_OUT,
            with_disks=WithDisks.SAME,
            customer_change=Call(customer_change.forget_logins),
        ),
        Holding(
            "snapshot_instance",
            vm=Delete(),
            clone=LEFT_OUT,
            join=Copy(),
            backup=LEFT_OUT,
            with_disks=WithDisks.SAME,
            customer_change=Keep(),
        ),
        Holding(
            "snapshot_standby",
            vm=Delete(),
            node=Delete(),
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
        "vm.snapshot-asked": "a snapshot of VM {name} was requested",
        "vm.revert-asked": "a revert of VM {name} to a snapshot was requested",
        "vm.snapshot-delete-asked": "deletion of a snapshot of VM {name} was requested",
        "vm.copy-asked": "a clone of VM {name} was requested",
        "vm.clone-asked": "creation of VM {name} as a clone was requested",
        "vm.snapshot-created": "snapshot {snapshot} of VM {name} was created",
        "vm.snapshot-on-one-node": "the standby node of VM {name} has no copy of snapshot {snapshot}",
        "vm.snapshots-elsewhere": (
            "VM {name} has moved without {count} of its snapshots; to revert to one of them, move the VM back"
        ),
        "vm.snapshot-reverted": "VM {name} was reverted to snapshot {snapshot}",
        "vm.snapshot-deleted": "snapshot {snapshot} of VM {name} was deleted",
        "vm.snapshot-left": "snapshot {snapshot} of VM {name} is left over; delete it",
        "vm.cloned": "VM {name} was created as a clone of VM {source}",
    },
)
