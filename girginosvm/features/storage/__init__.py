"""Storage pools on nodes, and disks retained from deleted VMs."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.storage import commands, queries, responses, schema


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.reconciler import StorageReconciler  # only the agent needs it

    return (StorageReconciler(context),)


MANIFEST: Final = Feature(
    name="storage",
    resolvers={"pool": queries.find_id, "disk": queries.find_disk_id},
    object_names={"pool": "SELECT id, name FROM pool", "disk": "SELECT id, path AS name FROM disk_kept"},
    actions=(
        queries.ListPools,
        queries.ListDisks,
        commands.ForgetDisk,
        commands.DeleteDisk,
        commands.ReportDisk,
        commands.ImportDisk,
        commands.AddPool,
        commands.RemovePool,
        commands.ReportPool,
    ),
    schema=schema.CHANGES,
    schema_names={
        responses.PoolOnNode: "PoolHere",
        responses.RetainedDisks: "KeptDisks",
        responses.RetainedDisk: "KeptDisk",
    },
    # A pool is a directory or a volume group on every host.
    admin_permissions=("pool.create",),
    node_tables=(
        "disk_kept",
        "pool_found",
        "pool_load",
    ),
    reconcilers=_reconcilers,
    event_messages={
        "disk.delete-asked": "deletion of {name} was requested",
        "pool.added": "storage pool {name} was created at {path}",
        "pool.removed": "storage pool {name} was removed; its directory or volume group was not deleted",
        "disk.forgotten": "{path}, retained from VM {name}, is no longer tracked; it was not deleted",
        "disk.deleted": "{path}, retained from VM {name}, was deleted",
    },
)
