"""Starts the migration of a VM, for users and for the evacuation of a node."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from functools import partial

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementResult
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor.ignored_features import record_missing_features
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.disks import request_iso
from girginosvm.features.replication.shared_disks import service as shared_disks
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.space import bytes_on_file_system
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.migration.former_files.rows import book_files
from girginosvm.features.vm.migration.handover import (
    begin_handover,
    can_hand_over,
    moves_offline,
)
from girginosvm.features.vm.migration.planning.addresses import address_conflict
from girginosvm.features.vm.migration.planning.checks import (
    only_target,
    require_movable,
    require_no_leftover,
    require_other_node,
    require_reachable,
    require_running,
    require_settled,
)
from girginosvm.features.vm.migration.planning.companions import companions_of, taking_along
from girginosvm.features.vm.migration.planning.space import bytes_beside_first_disk, copied_disks, new_pools, space_for
from girginosvm.features.vm.migration.planning.target_choice import group_members, place, reserved_memory, urgent_target
from girginosvm.features.vm.passthrough.service import refuse_live_migration
from girginosvm.features.vm.snapshot.parts import bytes_by_disk
from girginosvm.features.vm.snapshot.service import require_keepable_snapshots
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.capacity import booked_size, require_pools_for_standby, require_space
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm, require_not_migrating, save_placement
from girginosvm.features.vm.vm.tasks import kept_power, require_no_task
from girginosvm.state import removals
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def start_migration(
    tx: Tx,
    vm: str,
    *,
    target: str = "",
    pool: str = "",
    detect_zeroes: bool = False,
    bandwidth_mib_s: int = 0,
    uses_reserve: bool = False,
    ignores_features: bool = False,
) -> OperationStarted:
    """Start the migration of a VM, or the handover of a replicated one that is off, after all checks.

    Without ``target`` the cluster chooses the node. Memory and space are reserved there. ``uses_reserve`` is for a
    move in place of a failover: a replicated VM may then take all memory that its standby node keeps for failovers,
    and may go there although one of its networks has no link, since it cannot stay. Any other move takes the VMs along
    that a hard rule keeps together with this one. With ``ignores_features`` the target may lack CPU features of their
    guests.
    """
    row = get_vm(tx, vm, allow_deleting=False)
    companions = [] if uses_reserve else companions_of(tx, row)
    start = partial(
        _start_one,
        detect_zeroes=detect_zeroes,
        bandwidth_mib_s=bandwidth_mib_s,
        uses_reserve=uses_reserve,
        ignores_features=ignores_features,
    )
    started = start(tx, row, target, pool)
    for other in companions:
        with taking_along(row, other):
            start(tx, other, started.node, "")
    return started


def _start_one(
    tx: Tx,
    row: Vm,
    target: str,
    pool: str,
    *,
    detect_zeroes: bool,
    bandwidth_mib_s: int,
    uses_reserve: bool,
    ignores_features: bool,
) -> OperationStarted:
    vm = row.id
    require_not_migrating(tx, row)
    is_handover, is_offline = can_hand_over(tx, row), moves_offline(tx, row)
    if is_offline:
        require_movable(tx, row, pool)
        require_settled(tx, row)
        row = _keep_guest_off(tx, row)
    elif not is_handover:
        require_running(tx, row)
        refuse_live_migration(tx, row)
    require_reachable(tx, row)
    require_other_node(tx, row, target)
    standby = only_target(tx, row, target=target, pool=pool)
    is_live = not (is_handover or is_offline)
    placement = _book_target(
        tx, row, standby or target, pool, live=is_live, uses_reserve=uses_reserve, ignores_features=ignores_features
    )
    target = placement.node
    if is_live:
        record_missing_features(tx, row, target)
    if is_handover:
        row = begin_handover(tx, row)
    save_placement(tx, vm, row.node, row.generation + 1, placement.candidates)
    pools = new_pools(tx, row, pool)
    _request_images(tx, vm, target, pools)
    _insert_migration(
        tx,
        row,
        target,
        pools,
        () if standby else copied_disks(tx, row, pools),
        is_live=is_live,
        state="copying" if is_handover else "preparing",
        detect_zeroes=int(detect_zeroes),
        bandwidth_mib_s=bandwidth_mib_s,
        memory_bytes=booked_size(tx, row).memory_bytes,
        vcpu=booked_size(tx, row).vcpu,
    )
    if not is_handover:  # which copies nothing
        book_files(tx, row, target, pool)
    if is_offline:
        tx.execute("UPDATE vm_migration SET is_offline = 1 WHERE vm = ?", (vm,))
    return _announce(tx, row, target, is_handover=is_handover)


def _book_target(
    tx: Tx, row: Vm, named: str, pool: str, *, live: bool, uses_reserve: bool, ignores_features: bool
) -> PlacementResult:
    """Choose the target unless it is named, and book the VM's dedicated cores there. Raises the reason against it."""
    named = named or urgent_target(tx, row, uses_reserve=uses_reserve)
    reserved, members = reserved_memory(tx, row, named, uses_reserve=uses_reserve), group_members(tx, row)
    placement = place(
        tx,
        row,
        members,
        "failover" if uses_reserve else "move",
        reserved=reserved,
        target=named,
        pool=pool,
        live=live,
        ignores_features=ignores_features,
    )
    pinnings.book(tx, row.id, placement.node, pinnings.demand_of(tx, row))
    require_no_leftover(tx, row, row.node, placement.node)
    if reason := address_conflict(tx, row.id, placement.node):
        raise Conflict("address-taken", phrase("cannot migrate VM {name}: {reason}", name=row.name, reason=reason))
    return placement


def _announce(tx: Tx, row: Vm, target: str, *, is_handover: bool) -> OperationStarted:
    """Start the operation of a migration to another node, and write its event."""
    names = {"source": nodes.node_name(tx, row.node), "target": nodes.node_name(tx, target)}
    step = message("step.handover" if is_handover else "step.target-prepares", node=names["target"])
    operation = _start_operation(tx, row, "vm.migrate", step)
    tx.event("vm.migration-asked", "vm", row.id, event_text("vm.migration-asked", name=row.name, **names))
    return OperationStarted(row.id, operation, target)


def _request_images(tx: Tx, vm: str, target: str, pools: dict[int, str]) -> None:
    for disk in disks_of(tx, vm):
        if not disk.image or disk.full_copy or disk.is_shared:
            continue
        kind = storage.get_pool(tx, pools[disk.n]).kind
        if kind.has_linked_clones and kind.reach == "node":
            images.request_copy(tx, disk.image, target)
    for iso in get_options(tx, vm).isos:
        images.request_copy(tx, iso, target)


def start_disk_copy(
    tx: Tx,
    row: Vm,
    *,
    kind: str,
    pool: str = "",
    only: Disk | None = None,
    detect_zeroes: bool = False,
    bandwidth_mib_s: int = 0,
) -> OperationStarted:
    """Let the VM's node copy its disks to other volumes there, and use those afterwards.

    ``kind`` is the kind of the operation. ``pool`` is the one for all disks, or for ``only`` one; without it, each
    keeps its own. The VM is running, or off. It can't be started or shut down meanwhile.
    """
    require_keepable_snapshots(
        tx, row, phrase("be replicated") if kind == "vm.replicate" else phrase("change its pool on the same node")
    )
    if kind == "vm.replicate":
        _request_iso_on_standby(tx, row)
    row = _keep_guest_off(tx, row)
    if row.power == "on":
        require_running(tx, row)
        require_reachable(tx, row)
    require_no_leftover(tx, row, row.node)
    require_movable(tx, row)
    require_pools_for_standby(tx, row, [pool] if pool else [])
    pools = {only.n: pool} if only else new_pools(tx, row, pool)
    needs = Counter({pool: only.size_bytes}) if only else space_for(tx, row, pools, pools)
    for needed in needs:
        require_space(tx, row.node, needed, bytes_on_file_system(tx, row.node, needed, needs))
    _insert_migration(
        tx,
        row,
        row.node,
        pools,
        pools,
        is_live=False,
        state="copying",
        detect_zeroes=int(detect_zeroes),
        bandwidth_mib_s=bandwidth_mib_s,
        memory_bytes=0,
        vcpu=0,
    )
    return OperationStarted(row.id, _start_operation(tx, row, kind, message("step.copying-disks")), row.node)


@since(level=3, before=legacy.refuse_iso)
def _request_iso_on_standby(tx: Tx, row: Vm) -> None:
    request_iso(tx, row.id, replicas.other_node(tx, row.id, row.node))


@since(level=3, before=legacy.keep_guest_off)
def _keep_guest_off(tx: Tx, row: Vm) -> Vm:
    """Return the VM, whose desired state is off from now on if its guest has shut itself down."""
    rows.update_vm(tx, row.id, power=kept_power(tx, row))
    return get_vm(tx, row.id)


def _insert_migration(
    tx: Tx, row: Vm, target: str, pools: dict[int, str], booked: Collection[int], *, is_live: bool, **columns: str | int
) -> None:
    """Insert the rows of a migration. ``pools`` has the pool of each new disk, by its number, and ``booked`` the
    numbers of those that need space. ``is_live``: a guest moves to another node."""
    require_no_task(tx, row)
    removals.make_way(tx, row.id, "vm.migrate")
    if not (is_live and _stays_protected(tx, row)):
        protections.end_protection(tx, row.id)
        if protections.has_shared_standby(tx, row.id) and target not in protections.nodes_of(tx, row.id):
            shared_disks.set_standby(tx, row, target)  # the two nodes swap their parts, as with replicated disks
    disk_bytes = _insert_disks(tx, row, target, pools, booked)
    clear_text.note_copy(tx, row.id, clear_text.DISK, pools.values(), target)
    tx.insert(
        "vm_migration",
        vm=row.id,
        created_index=tx.index,
        source=row.node,
        target=target,
        pool=next(iter(pools.values())),
        disk_bytes=disk_bytes + bytes_beside_first_disk(tx, row, booked),
        port=0,
        root="",
        cancelled=0,
        at_ms=tx.log_time_ms,
        **columns,
    )


@since(level=5, before=lambda tx, row: False)
def _stays_protected(tx: Tx, row: Vm) -> bool:
    """A protected VM keeps its standby node until it has moved: a change of that node would end the protection."""
    return protections.is_protected(tx, row.id)


@since(level=3, before=legacy.insert_disks)
def _insert_disks(tx: Tx, row: Vm, node: str, pools: dict[int, str], booked: Collection[int]) -> int:
    """Record the pool of each new disk, and book it there. Returns the bytes that are left to book, which are none."""
    in_snapshots = bytes_by_disk(tx, row.id)
    for disk in disks_of(tx, row.id):
        if disk.n not in pools:
            continue
        booked_bytes = disk.size_bytes + in_snapshots[disk.n] if disk.n in booked else 0
        tx.insert("vm_migration_disk", vm=row.id, n=disk.n, node=node, pool=pools[disk.n], booked_bytes=booked_bytes)
    return 0


def _start_operation(tx: Tx, row: Vm, kind: str, step: Message) -> str:
    """Start the operation of a migration. It ends when the VM reaches the next generation on its new node or disks."""
    return operations.start(
        tx,
        kind=kind,
        resource="vm",
        subject_id=row.id,
        name=row.name,
        node=row.node,
        generation=row.generation + 1,
        step=step,
    )
