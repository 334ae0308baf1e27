"""Chooses the standby node of a VM, and checks whether that node can run it now."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import Final

from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement import group_conflict
from girginosvm.features.cluster.node.placement_types import GroupMembers
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.ha.failover import legacy
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.replication.reserve import service as reserve
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.vm.migration.planning.target_choice import place
from girginosvm.features.vm.passthrough.allocation import missing_device
from girginosvm.features.vm.placement_rule.loading import book_for
from girginosvm.features.vm.placement_rule.service import book_for_failover, failover_obstacle
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.requirements import missing_firmware
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A pool that has a size and a problem, such as a thin pool that is nearly full, only takes no new disks.
_UNAVAILABLE_POOL: Final = "SELECT problem FROM pool_found WHERE pool = ? AND node = ? AND capacity_bytes = 0"


def choose_standby(
    tx: Tx, vm: Vm, *, target: str, live: bool, avoid: Collection[str] = (), failed: Collection[str] = ()
) -> str:
    """Choose the node for the second copy, and book the VM's dedicated cores there. Raises the reason if there is none.

    ``live`` says that the guest must be able to migrate to it. A node of ``failed`` is chosen only if no other one
    fits, and one of ``avoid`` only if no other one suits the placement rules as well.
    """
    members = group_members_by_node(tx, vm.project, vm.anti_affinity)
    result = place(tx, vm, members, "standby", reserved=reserve.kept_from_copy(tx, vm.node), target=target, live=live)
    suitable = [candidate.node for candidate in result.candidates if not candidate.code]
    suitable = best_by_rules(tx, vm, [node for node in suitable if node not in failed] or suitable)
    standby = best_standby(tx, vm, [node for node in suitable if node not in avoid] or suitable)
    pinnings.book(tx, vm.id, standby, pinnings.demand_of(tx, vm))
    return standby


def best_by_rules(db: Reader | Tx, vm: Vm, suitable: list[str]) -> list[str]:
    """Return those of these standby nodes that break the fewest placement rules."""
    objections = book_for(db, (vm.id,)).objections(vm.id, "standby")
    weights = {node: objections[node].weight_of_rules if node in objections else 0 for node in suitable}
    least = min(weights.values(), default=0)
    return [node for node in suitable if weights[node] == least]


def standby_of_companions(tx: Tx, vm: Vm, named: str) -> str:
    """Return the first standby node of a VM if those that are kept with it have one already, and otherwise ``named``.

    Raises Conflict if that is another node. A later change is free, since the VMs get a new one in turn.
    """
    book = book_for(tx, (vm.id,))
    others = [book.members[other] for other in book.companions(vm.id)]
    prepared = [other for other in others if other.standby and not nodes.unreachable_name(tx, other.standby)]
    if not prepared or book.members[vm.id].standby or any(other.standby == named for other in prepared):
        return named
    if named:
        detail = phrase(
            "a placement rule keeps VM {name} together with {other}, whose standby node is {node}",
            name=vm.name,
            other=prepared[0].name,
            node=nodes.node_name(tx, prepared[0].standby),
        )
        raise Conflict("rule-forbids", detail, hint=f"girginosvm ha protect {vm.name}")
    return prepared[0].standby


@since(level=3, before=legacy.best_standby)
def best_standby(tx: Tx, vm: Vm, suitable: list[str]) -> str:
    """Prefer a node that has the memory for all VMs that it would take over together with this one, then another
    failure domain, then the fewest VMs and copies of the VM's anti-affinity group, then the least memory to take over
    together with this VM, then the most memory to spare.

    So the VMs of one host start on several nodes at once, and each of those has to reserve little.
    """
    domains = tx.mapping("SELECT node, domain FROM node_domain ORDER BY node")
    unused = reserve.unused_memory(tx)
    taken = reserve.taken_over(tx, vm.node, "domain")
    members = group_members_by_node(tx, vm.project, vm.anti_affinity, with_copies=True)
    book = book_for(tx, (vm.id,))
    companions = [book.members[other] for other in book.companions(vm.id)]

    def rank(node: str) -> tuple[bool, bool, int, int, int]:
        taken_bytes, group = taken.get(node, 0), members.get(node, GroupMembers())
        spare_bytes = unused[node] - taken_bytes - vm.memory_bytes
        spare_bytes -= sum(other.memory_bytes for other in companions if other.standby != node)
        shares_domain = node in domains and domains[node] == domains.get(vm.node)
        return spare_bytes < 0, shares_domain, len(group.names), taken_bytes, -spare_bytes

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
    yield missing_device(db, vm.id, standby)
    if demand := pinnings.demand_of(db, vm):
        offer = pinnings.offers(db, demand, vm.id).get(standby)
        yield offer if isinstance(offer, PlacementMessage) else None
    for pool in sorted({disk.pool for disk in disks_of(db, vm.id)}):
        if problem := db.value(_UNAVAILABLE_POOL, (pool, standby)):
            yield PlacementMessage("pool-faulty", {"pool": storage.get_pool(db, pool).name, "why": problem})
    for iso in get_options(db, vm.id).isos:
        if not images.local_file(db, iso, standby):
            yield PlacementMessage("iso-missing", {"image": images.get_image(db, iso).name})
    members = group_members_by_node(db, vm.project, vm.anti_affinity, without_vm=vm.id).get(standby, GroupMembers())
    yield failover_obstacle(book_for_failover(db, vm.id, standby), vm.id, standby)
    yield group_conflict(vm.anti_affinity, members, required=not vm.anti_affinity_soft)
