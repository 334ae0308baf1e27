"""Compare the import plan of a node with its host, and do there what no cluster will ask for any more."""

from __future__ import annotations

from collections.abc import Awaitable
from pathlib import Path

import msgspec

from girginosvm.core.errors import HostError, InUse
from girginosvm.core.system import path_checks
from girginosvm.core.system.durable_files import fsync_path, write_file
from girginosvm.core.system.storage_threads import is_remote_file
from girginosvm.daemon.cluster.node_import import ImportPlan
from girginosvm.daemon.cluster.returning_host import as_returning, is_returning
from girginosvm.features.administration.join.commands import JoinVm
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.replica.lease_reconciler import abandon_copy
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.file_users import DiskFile, delete_unused
from girginosvm.features.storage.pool.commands import AddPool, ImportDisk
from girginosvm.state.row_copies import work_tables


async def prepare_import(path: Path, context: NodeContext) -> None:
    """Change the plan at ``path``, if there is one, before ``import_node`` runs it. This can be repeated."""
    if not path_checks.exists(path):
        return
    plan = msgspec.msgpack.decode(path.read_bytes(), type=ImportPlan)
    retained = [DiskFile(path=disk.path, pool=disk.pool) for disk in plan.disks]
    for name in plan.deleted_images:
        await _try(context, delete_unused(context, context.image_path(name), retained))
    elsewhere = await context.read(lambda reader: reader.column("SELECT id FROM vm WHERE node <> ?", (context.node,)))
    brought = {vm.id for vm in plan.vms}.difference(elsewhere)
    # A node that has learnt of its own removal has no rows for its copies any more.
    leased = () if context.settings.witness else await context.host.leases.observe()
    returns = await context.read(lambda reader: is_returning(reader, plan.origin))
    waiting = {copy.vm for copy in plan.origin.copies if returns}  # their VM's host may not have joined yet
    for vm in sorted({*plan.replicas, *leased} - brought.intersection(plan.replicas) - waiting):
        await _try(context, abandon_copy(context, vm))
    remains = tuple([disk for disk in plan.remains if await _may_exist(context, disk, plan.pools)])
    vms = await _without_ended_work(context, plan.vms)
    if returns and vms:
        domains = {domain.id: domain for domain in await context.host.domains.observe()}
        vms = tuple(as_returning(vm, plan.origin, domains.get(vm.id)) for vm in vms)
    prepared = msgspec.structs.replace(plan, vms=vms, remains=remains, is_returning=returns)
    if prepared != plan:
        write_file(new := path.with_suffix(".new"), msgspec.msgpack.encode(prepared))
        new.replace(path)
        fsync_path(path.parent)


async def _try(context: NodeContext, cleanup: Awaitable[None]) -> None:
    try:
        await cleanup
    except (HostError, InUse) as error:
        context.log.warning("membership.not-cleaned-up", code=error.code, detail=error.detail)


async def _may_exist(context: NodeContext, disk: ImportDisk, pools: tuple[AddPool, ...]) -> bool:
    """Whether the host has a volume, or cannot tell. Files with saved memory are not volumes of their pool."""
    path = context.host_path(disk.path)
    pool = next((pool for pool in pools if pool.name == disk.pool), None)
    if pool is None or is_remote_file(path) or path_checks.exists(Path(path)):
        return True
    try:
        volumes = await context.host.volumes.observe(context.host_path(pool.location()))
    except HostError:
        return True
    return any(volume.path == path for volume in volumes)


async def _without_ended_work(context: NodeContext, vms: tuple[JoinVm, ...]) -> tuple[JoinVm, ...]:
    """Leave out the work on VMs whose domain is newer than the plan, and the work that names such a VM.

    After a power failure, the node's database may have a task that has ended. To repeat a revert, a rebuild or a clone
    would discard what the guest has written since.
    """
    tables = work_tables(REGISTRY.holdings)
    if not any(row.table in tables for vm in vms for row in vm.rows):
        return vms
    generations = {domain.id: domain.generation for domain in await context.host.domains.observe()}
    newer = [vm.id for vm in vms if generations.get(vm.id, 0) > vm.generation]

    def without_ended_work(vm: JoinVm) -> JoinVm:
        work = [row for row in vm.rows if row.table in tables]
        if not any(other == vm.id or other in str(row.values) for other in newer for row in work):
            return vm
        return msgspec.structs.replace(vm, rows=tuple(row for row in vm.rows if row not in work))

    return tuple(map(without_ended_work, vms))
