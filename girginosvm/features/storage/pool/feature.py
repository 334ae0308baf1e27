"""Storage pools on nodes, and disks retained from deleted VMs."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.pool import acceptance, commands, expiry, queries, responses, schema
from girginosvm.features.storage.shared_pool.retained import outlive_node

_RETAINED_DISKS_HINT: Final = phrase("girginosvm storage disk list shows them; storage disk delete deletes one")


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.pool.reconciler import StorageReconciler  # only the agent needs it

    return (StorageReconciler(context), *expiry.DISK_EXPIRY.reconcilers(context))


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.pool.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="storage",
    resolvers={"pool": queries.find_id, "disk": queries.find_disk_id},
    object_names={"pool": "SELECT id, name FROM pool", "disk": "SELECT id, path AS name FROM disk_kept"},
    actions=(
        queries.ListPools,
        queries.ShowPool,
        queries.ListDisks,
        commands.ForgetDisk,
        commands.DeleteDisk,
        commands.ReportDisk,
        expiry.ExpireDisks,
        commands.ImportDisk,
        commands.AddPool,
        commands.RemovePool,
        commands.ReportPool,
        acceptance.PreviewAcceptance,
        acceptance.AcceptPool,
        acceptance.ReportAcceptance,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding(
            "vm_deletion",
            vm=Keep(),
            project=Delete(),
            restore=Delete(),
            orders=expiry.withdraw_delays,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding("pool_found", node=Delete(), pool=Delete()),
        Holding("pool_acceptance", node=Delete(), pool=Call(acceptance.cancel_acceptance, level=3)),
        Holding("pool_load", node=Delete(), pool=Delete(level=3)),
        Holding(
            "disk_kept",
            node=(Call(outlive_node, level=4), Delete()),
            pool=Block(phrase("these retained disks are in it"), hint=_RETAINED_DISKS_HINT, named_by="path"),
            image=Block(
                phrase("these retained disks are linked clones of it"), hint=_RETAINED_DISKS_HINT, named_by="path"
            ),
            project=Block(phrase("it has these retained disks"), hint=_RETAINED_DISKS_HINT, named_by="path"),
            orders=expiry.withdraw_deletions,
        ),
    ),
    schema_names={
        responses.PoolOnNode: "PoolHere",
        responses.RetainedDisks: "KeptDisks",
        responses.RetainedDisk: "KeptDisk",
    },
    # A pool is a directory or a volume group on every host.
    admin_permissions=("pool.create",),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "disk.delete-asked": "deletion of {name} was requested",
        "pool.accept-asked": "the replaced disk of storage pool {name} on {node} was accepted",
        "pool.added": "storage pool {name} was created at {path}",
        "pool.removed": "storage pool {name} was removed; its directory or volume group stays, unless it is on a LUN",
        "disk.forgotten": "{path}, retained from VM {name}, is no longer tracked; it was not deleted",
        "disk.expired": "the time for keeping the retained disk {path} is over",
        "disk.deletions-withdrawn": "retained disks that were to be deleted stay, since a VM may have got them after "
        "the last entry of this database: {count}",
        "disk.deleted": "{path}, retained from VM {name}, was deleted",
    },
)
