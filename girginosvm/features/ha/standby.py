"""Chooses the standby node of a VM, and checks whether that node can run it now."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.messages import Message
from girginosvm.features.ha import legacy
from girginosvm.features.migration.start import place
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
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A pool that has a size and a problem, such as a thin pool that is nearly full, only takes no new disks.
_UNAVAILABLE_POOL: Final = "SELECT problem FROM pool_found WHERE pool = ? AND node = ? AND capacity_bytes = 0"


class _Node(Record, frozen=True, kw_only=True):
    """``taken_bytes``: the memory that the node would take over if the VM's failure domain failed."""

    id: str
    shares_domain: bool
    usable_bytes: int
    provisioned_bytes: int
    taken_bytes: int


def _load_nodes(tx: Tx, vm: Vm) -> dict[str, _Node]:
    domain = tx.value("SELECT domain FROM node_domain WHERE node = ?", (vm.node,)) or None
    rows = tx.load(
        _Node,
        "SELECT id, ifnull(domain = ?2, 0) AS shares_domain, node.memory_bytes - reserve_bytes AS usable_bytes, "
        "ifnull(load.memory_bytes, 0) AS provisioned_bytes, ifnull(taken.bytes, 0) AS taken_bytes FROM node "
        "LEFT JOIN node_domain d ON d.node = id LEFT JOIN node_load load ON load.node = id "
        "LEFT JOIN (SELECT r.node, sum(memory_bytes) AS bytes FROM replica r JOIN vm ON vm.id = r.vm "
        "LEFT JOIN node_domain own ON own.node = vm.node WHERE r.removing = 0 AND r.node <> vm.node "
        "AND (vm.node = ?1 OR own.domain = ?2) GROUP BY r.node) taken ON taken.node = id ORDER BY id",
        (vm.node, domain),
    )
    return {row.id: row for row in rows}


def choose_standby(tx: Tx, vm: Vm, *, target: str, live: bool) -> str:
    """Choose the node for the second copy, and book the VM's dedicated cores there. Raises the reason if there is none.

    ``live`` says that the guest must be able to migrate to it.
    """
    result = place(tx, vm, group_members_by_node(tx, vm.project, vm.anti_affinity), target=target, live=live)
    standby = _best_standby(tx, vm, [candidate.node for candidate in result.candidates if not candidate.code])
    pinnings.book(tx, vm.id, standby, pinnings.demand_of(tx, vm))
    return standby


@since(level=3, before=legacy.best_standby)
def _best_standby(tx: Tx, vm: Vm, suitable: list[str]) -> str:
    """Prefer a node that has the memory for all VMs that it would take over together with this one, then another
    failure domain, then the fewest VMs and copies of the VM's anti-affinity group, then the most memory to spare."""
    loads = _load_nodes(tx, vm)
    members = group_members_by_node(tx, vm.project, vm.anti_affinity, with_copies=True)

    def rank(node: str) -> tuple[bool, bool, int, int]:
        load = loads[node]
        spare_bytes = load.usable_bytes - load.provisioned_bytes - load.taken_bytes - vm.memory_bytes
        return spare_bytes < 0, load.shares_domain, len(members.get(node, GroupMembers()).names), -spare_bytes

    return min(suitable, key=rank)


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
        if problem := db.value(_UNAVAILABLE_POOL, (pool, standby)):
            yield PlacementMessage("pool-faulty", {"pool": storage.get_pool(db, pool).name, "why": problem})
    members = group_members_by_node(db, vm.project, vm.anti_affinity, without_vm=vm.id).get(standby, GroupMembers())
    yield group_conflict(vm.anti_affinity, members, required=not vm.anti_affinity_soft)
