"""Finds the nodes to which a VM can move."""

from __future__ import annotations

from collections.abc import Collection, Mapping

import msgspec

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import GroupMembers, PlacementRequest, PlacementResult
from girginosvm.features.cluster.node.qemu_versions import nodes_with_older_qemu
from girginosvm.features.cluster.node.records import cordons_of
from girginosvm.features.cluster.node.reserved_memory import reserved_by_node
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.ignored_features import needed_processor
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.reserve import service as reserve
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.migration.handover import (
    can_hand_over,
    moves_offline,
)
from girginosvm.features.vm.migration.planning.addresses import vms_with_same_address
from girginosvm.features.vm.migration.planning.checks import only_target, require_movable
from girginosvm.features.vm.migration.planning.companions import PlannedMoves, with_companions
from girginosvm.features.vm.migration.planning.space import space_needed
from girginosvm.features.vm.order.locations import within_location_of
from girginosvm.features.vm.passthrough.allocation import with_devices
from girginosvm.features.vm.passthrough.service import refuse_live_migration
from girginosvm.features.vm.placement_rule.book import Purpose
from girginosvm.features.vm.placement_rule.service import with_rules
from girginosvm.features.vm.snapshot.service import snapshot_bytes
from girginosvm.features.vm.vm.capacity import booked_size
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of, has_only_shared_disks
from girginosvm.features.vm.vm.requirements import with_platform, with_processor, with_requirements
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def placement_request(
    db: Reader | Tx,
    row: Vm,
    purpose: Purpose,
    *,
    target: str = "",
    pool: str = "",
    live: bool = True,
    planned: Mapping[str, str] | None = None,
    vacated: str = "",
    ignores_features: bool = False,
) -> PlacementRequest:
    """Return what a VM needs on another node.

    Raises Conflict ``migration-unsupported`` if it cannot move. ``live`` says that its guest has to continue there, and
    does not only boot. ``with_space`` divides its disks among their pools. ``planned`` has the nodes to which other
    VMs move before it, and ``vacated`` a node that counts as being evacuated.
    With ``ignores_features`` the node may lack CPU features of the guest.
    """
    require_movable(db, row, pool)
    disks = disks_of(db, row.id)
    request = PlacementRequest(
        memory_bytes=(booked_size(db, row) if live else row).memory_bytes,
        disk_bytes=sum(disk.size_bytes for disk in disks) + snapshot_bytes(db, row),
        pool=pool or disks[0].pool,
        firmware=row.firmware,
        node=target,
        group=row.anti_affinity,
        required=not row.anti_affinity_soft,
        leaves=row.node,
        avoided=nodes_with_older_qemu(db, row.node) if live else frozenset(),
        excluded=networks.nodes_without(db, (nic.network.id for nic in interfaces_of(db, row.id))),
    )
    must_leave = purpose == "move" and _must_leave(db, row, vacated)
    request = with_rules(db, within_location_of(db, request, row.id), row.id, purpose, planned, must_leave=must_leave)
    if must_leave:
        request = _sparing_group_copies(db, row, request)
    request = with_requirements(db, request, get_options(db, row.id), pinnings.demand_of(db, row), row.id)
    guest = needed_processor(db, row, ignores_features=ignores_features) if live else None
    request = with_processor(db, request, processors.get_settings(db, row.id), guest)
    replicates = purpose == "standby" and not any(disk.is_shared for disk in disks)
    return with_platform(db, request, row.node, replicates=replicates)


@since(level=5, before=lambda *_: False)
def _must_leave(db: Reader | Tx, row: Vm, vacated: str) -> bool:
    """Return whether the node of a VM is being evacuated. The VM may then stand in the way of another VM's failover."""
    return row.node == vacated or any(cordon.moves_vms for cordon in cordons_of(db, row.node))


def _sparing_group_copies(db: Reader | Tx, row: Vm, request: PlacementRequest) -> PlacementRequest:
    """Prefer the nodes that are not the standby node of a VM in the same anti-affinity group."""
    members = group_members_by_node(db, row.project, row.anti_affinity, without_vm=row.id, with_copies=True)
    return msgspec.structs.replace(
        request, avoided=request.avoided | {node for node, others in members.items() if others.are_copies}
    )


def _with_uplinks(db: Reader | Tx, row: Vm, request: PlacementRequest) -> PlacementRequest:
    """Exclude the nodes on which a VM would lose the link of a network."""
    lost = db.mapping(
        "SELECT u.node, min(network.name) FROM vm_nic n JOIN network ON network.id = n.network "
        "JOIN lost_uplink u ON u.bridge = network.bridge WHERE n.vm = ? "
        "AND u.bridge NOT IN (SELECT bridge FROM lost_uplink WHERE node = ?) GROUP BY u.node ORDER BY u.node",
        (row.id, row.node),
    )
    reasons = {
        node: ("network-unavailable", PlacementMessage("network-no-link", {"network": name}))
        for node, name in lost.items()
    }
    return msgspec.structs.replace(request, excluded={**reasons, **request.excluded})


@since(level=3, before=legacy.with_free_addresses)
def _with_free_addresses(db: Reader | Tx, row: Vm, request: PlacementRequest) -> PlacementRequest:
    """Keep the cluster from choosing a node on which another VM has an address of this one."""
    reasons = {
        other["node"]: ("network-unavailable", PlacementMessage("address-taken", {"address": other["address"]}))
        for other in vms_with_same_address(db, row.id)
    }
    return request if request.node else msgspec.structs.replace(request, excluded={**reasons, **request.excluded})


def standby_of(db: Reader | Tx, row: Vm) -> str:
    """Return the standby node of a VM, or an empty text. With replicated disks it can move to no other node."""
    return protections.standby_node(db, row.id, row.node)


def has_target(reader: Reader, row: Vm, *, target: str = "", uses_reserve: bool = False) -> bool:
    """Whether ``target``, or else any other node, could take the VM now."""
    try:
        request = migration_request(reader, row, target=target, uses_reserve=uses_reserve)
        request, pools = with_space(reader, request, space_needed(reader, row, target=request.node))
    except Problem:
        return False
    return bool(nodes.preview_placement(reader, request, pools, group_members(reader, row)).node)


def migration_request(
    reader: Reader,
    row: Vm,
    *,
    target: str = "",
    pool: str = "",
    uses_reserve: bool = False,
    planned: PlannedMoves | None = None,
) -> PlacementRequest:
    """Return what a migration of the VM would ask of placement now, after the ``planned`` ones.

    Raises the reason if it cannot move at all.
    """
    planned = planned or PlannedMoves()
    request = _own_request(reader, row, planned.nodes, planned, target=target, pool=pool, uses_reserve=uses_reserve)
    return request if uses_reserve else _with_companions(reader, row, request, planned)


def _with_companions(db: Reader | Tx, row: Vm, request: PlacementRequest, planned: PlannedMoves) -> PlacementRequest:
    def needs_of(other: Vm, moved: list[str]) -> tuple[PlacementRequest, dict[str, GroupMembers]]:
        members = group_members(db, other, vacated=planned.vacated)
        return _own_request(db, other, moved, planned, target=request.node), members

    return with_companions(db, row, request, needs_of, planned)


def _own_request(
    reader: Reader | Tx,
    row: Vm,
    moved: Collection[str],
    planned: PlannedMoves,
    *,
    target: str,
    pool: str = "",
    uses_reserve: bool = False,
) -> PlacementRequest:
    target = (
        only_target(reader, row, target=target, pool=pool)
        or target
        or urgent_target(reader, row, uses_reserve=uses_reserve)
    )
    is_off = can_hand_over(reader, row) or moves_offline(reader, row)
    if not is_off:
        refuse_live_migration(reader, row)
    purpose: Purpose = "failover" if uses_reserve else "move"
    request = placement_request(
        reader, row, purpose, target=target, pool=pool, live=not is_off, planned=planned.nodes, vacated=planned.vacated
    )
    request = with_devices(reader, request, row.id, {vm: planned.nodes.get(vm, "") for vm in moved})
    if not uses_reserve:
        request = _with_free_addresses(reader, row, _with_uplinks(reader, row, request))
    return msgspec.structs.replace(
        request, reserved=reserved_memory(reader, row, target, uses_reserve=uses_reserve, moved=moved)
    )


def urgent_target(db: Reader | Tx, row: Vm, *, uses_reserve: bool) -> str:
    """Return the standby node for a move in place of a failover, although a VM on shared pools could go to any."""
    return standby_of(db, row) if uses_reserve and protections.has_shared_standby(db, row.id) else ""


def reserved_memory(
    db: Reader | Tx, row: Vm, target: str, *, uses_reserve: bool, moved: Collection[str] = ()
) -> dict[str, int] | None:
    """Return the reserved memory that a moving VM may not use, as ``PlacementRequest`` has it."""
    if has_only_shared_disks(db, row.id) and (standby := standby_of(db, row)):  # it can also move to any other node
        kept_bytes = 0 if uses_reserve else reserve.kept_from_move(db, row.id, standby, moved=moved)
        return reserved_by_node(db) | {standby: kept_bytes}
    if target not in replicas.replica_nodes(db, row.id):
        return None
    return {} if uses_reserve else {target: reserve.kept_from_move(db, row.id, target, moved=moved)}


def group_members(db: Reader | Tx, row: Vm, *, vacated: str = "") -> dict[str, GroupMembers]:
    """Return the members of its anti-affinity group that a moving VM has to avoid. A replicated VM has only one node
    to go to, so the copies of others do not count for it. Neither do they for a VM that has to leave its node."""
    with_copies = not (protections.nodes_of(db, row.id) or _must_leave(db, row, vacated))
    return group_members_by_node(db, row.project, row.anti_affinity, with_copies=with_copies)


def place(
    tx: Tx,
    row: Vm,
    members: dict[str, GroupMembers],
    purpose: Purpose,
    *,
    reserved: dict[str, int] | None,
    target: str = "",
    pool: str = "",
    live: bool = True,
    ignores_features: bool = False,
) -> PlacementResult:
    """Find the other nodes that can take the VM with its disks. Raises the reason when there is none."""
    request = placement_request(
        tx, row, purpose, target=target, pool=pool, live=live, ignores_features=ignores_features
    )
    if purpose == "move":
        request = _with_free_addresses(tx, row, _with_uplinks(tx, row, request))
        if not target:  # on a named node, the start of each companion checks its own needs
            request = _with_companions(tx, row, request, PlannedMoves())
    request, pools = with_space(tx, request, space_needed(tx, row, target=target, pool=pool))
    return nodes.place(tx, msgspec.structs.replace(request, reserved=reserved), pools, members)
