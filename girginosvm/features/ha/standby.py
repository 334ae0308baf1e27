"""Checks whether the standby node of a VM can run it now."""

from __future__ import annotations

from collections.abc import Iterator

from girginosvm.core.texts.messages import Message
from girginosvm.features.network import service as networks
from girginosvm.features.network.records import interfaces_of
from girginosvm.features.node import service as nodes
from girginosvm.features.node.messages import PlacementMessage
from girginosvm.features.node.placement import group_conflict
from girginosvm.features.node.placement_types import GroupMembers
from girginosvm.features.pinning import service as pinnings
from girginosvm.features.storage import service as storage
from girginosvm.features.vm.options import get_options
from girginosvm.features.vm.records import Vm, disks_of
from girginosvm.features.vm.requirements import missing_firmware
from girginosvm.features.vm.service import group_members_by_node
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


def unmet_needs(db: Reader | Tx, vm: Vm, standby: str) -> tuple[Message, ...]:
    """Return all reasons for which placement would refuse the standby node now, where placement stops at the first.

    Reachability, processor and memory are facts of their own. The disks need no further space.
    """
    return tuple(reason.message for reason in _check_needs(db, vm, standby) if reason)


def _check_needs(db: Reader | Tx, vm: Vm, standby: str) -> Iterator[PlacementMessage | None]:
    yield nodes.unschedulable_nodes(db).get(standby)
    yield missing_firmware(db, standby, vm.firmware, get_options(db, vm.id))
    for network in sorted({nic.network.id for nic in interfaces_of(db, vm.id)}):
        if excluded := networks.nodes_without(db, [network]).get(standby):
            yield excluded[1]
    if demand := pinnings.demand_of(db, vm):
        offer = pinnings.offers(db, demand, vm.id).get(standby)
        yield offer if isinstance(offer, PlacementMessage) else None
    for pool in sorted({disk.pool for disk in disks_of(db, vm.id)}):
        capacity = storage.pool_capacity(db, pool)
        if (space := capacity.nodes.get(standby)) and space.problem:
            yield PlacementMessage("pool-faulty", {"pool": capacity.name, "why": space.problem})
    members = group_members_by_node(db, vm.project, vm.anti_affinity, without_vm=vm.id).get(standby, GroupMembers())
    yield group_conflict(vm.anti_affinity, members, required=not vm.anti_affinity_soft)
