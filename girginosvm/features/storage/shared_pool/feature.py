"""Storage pools on Ceph, NFS and LUNs."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.features.storage.shared_pool import commands, reports, requests, schema, service, unused_disks


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.storage.shared_pool.reconciler import SharedPoolReconciler  # only the agent needs it

    return (SharedPoolReconciler(context),)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.storage.shared_pool.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="shared_pool",
    actions=(
        requests.CheckPool,
        requests.SetPool,
        requests.ClaimPool,
        requests.RetainOrphan,
        requests.TryPool,
        commands.StoreSharedPool,
        commands.StorePoolSettings,
        commands.StoreFenceProof,
        commands.StorePoolClaim,
        commands.StoreOrphan,
        reports.ReportSharedPool,
        reports.ReportPoolSurvey,
        unused_disks.ReportUnusedDisks,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("shared_pool", pool=Delete(), restore=Call(service.unclaim), sealed=("key",)),
        Holding("shared_pool_node", pool=Delete(), node=Delete(), restore=Delete()),
        Holding("unused_disk", pool=Delete(), restore=Delete()),
        Holding("listed_pool", pool=Delete(), restore=Delete()),
        Holding("pool_old_qemu", pool=Delete(), node=Delete()),
        Holding("ceph_redundancy", pool=Delete(), restore=Delete()),
        Holding("ceph_host", pool=Delete(), node=Delete(), restore=Delete()),
        Holding("pool_orphan", pool=Delete()),
        Holding("pool_unknown_client", pool=Delete()),
        Holding(
            "pool_silent_client",
            vm=Delete(),
            pool=Delete(),
            move=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    starts_without_quorum=True,
    event_messages={
        "pool.changed": "the settings of storage pool {name} were changed",
        "pool.checked": "the fence of storage pool {name} was proved",
        "pool.checked.failed": "the fence of storage pool {name} has failed its trial: {why}",
        "pool.claimed": "storage pool {name} was claimed for this cluster",
        "pool.taken": "another cluster has claimed storage pool {name}; nothing starts there any more",
        "disk.retained": "the orphan {path} is now a retained disk",
    },
)
