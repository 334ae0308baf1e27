"""Finds the node on which a VM is restored."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping

from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.host.tuning_types import Pinning
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import needed_node
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.messages import PlacementMessage
from girginosvm.features.cluster.node.placement_types import PlacementRequest, PlacementResult
from girginosvm.features.cluster.node.reserved_memory import reserved_by_node
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.allocation import Booking
from girginosvm.features.network.network import service as networks
from girginosvm.features.replication.reserve import service as reserve
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.vm.migration.planning.addresses import vms_with_same_address
from girginosvm.features.vm.order.locations import within_location_of
from girginosvm.features.vm.passthrough.allocation import with_devices
from girginosvm.features.vm.placement_rule.service import with_rules
from girginosvm.features.vm.vm.records import Vm, nics_of
from girginosvm.features.vm.vm.requirements import with_platform, with_processor, with_requirements
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class Bookings:
    """The memory, the space and the dedicated cores that a dry run has given to earlier VMs, by node."""

    def __init__(self) -> None:
        self.nodes: dict[str, str] = {}  # by VM
        self.memory = Counter[str]()
        self.space: defaultdict[str, Counter[str]] = defaultdict(Counter)
        self.cores: defaultdict[str, list[Booking]] = defaultdict(list)


def place(
    db: Reader | Tx, vm: Vm, backup: StoredBackup, needs: Counter[str], node: str, earlier: Bookings
) -> tuple[PlacementResult, bool]:
    """Return the node for a VM whose disks have these ``needs``, and whether it takes memory of the failover reserve.

    It does that only if no node has other memory. What the replicated VMs of its failed node need stays theirs.
    """
    demand = pinnings.demand_of(db, vm)
    offers = pinnings.offers(db, demand, vm.id, earlier.cores) if demand else {}
    request, spaces = with_space(db, _request(db, vm, backup, node, offers), needs, earlier.space)
    request = with_devices(db, request, vm.id, earlier.nodes)
    request = with_rules(db, request, vm.id, "failover", earlier.nodes)
    members = group_members_by_node(db, vm.project, vm.anti_affinity, without_vm=vm.id, with_copies=True)
    owed = Counter(reserve.taken_over(db, vm.node, "node"))

    def attempt(reserved: Counter[str]) -> PlacementResult:
        wanted = replace(request, reserved=dict(reserved))
        if isinstance(db, Tx):
            return nodes.place(db, wanted, spaces, members)
        return nodes.require_placed(nodes.preview_placement(db, wanted, spaces, members, earlier.memory))

    try:
        result, takes_reserve = attempt(owed | Counter(reserved_by_node(db))), False
    except Problem:
        try:
            result, takes_reserve = attempt(owed), True
        except Problem as problem:
            _add_way_out(problem)
            raise
    if isinstance(pinning := offers.get(result.node), Pinning):
        earlier.cores[result.node].append(Booking(pinning, vm.memory_bytes))
    earlier.nodes[vm.id] = result.node
    return result, takes_reserve


def _request(
    db: Reader | Tx, vm: Vm, backup: StoredBackup, chosen: str, offers: Mapping[str, Pinning | PlacementMessage]
) -> PlacementRequest:
    node, spec = _required_node(db, backup, chosen), backup.spec
    taken = {
        other["node"]: ("network-unavailable", PlacementMessage("address-taken", {"address": other["address"]}))
        for other in vms_with_same_address(db, vm.id)
    }
    full = {each: ("numa-node-full", offer) for each, offer in offers.items() if isinstance(offer, PlacementMessage)}
    twins = db.column("SELECT node FROM vm_foreign WHERE id = ? ORDER BY node", (vm.id,))
    request = PlacementRequest(
        memory_bytes=vm.memory_bytes,
        disk_bytes=0,
        pool="",
        firmware=spec.firmware,
        node=node,
        group=vm.anti_affinity,
        required=not vm.anti_affinity_soft,
        leaves=vm.node,
        excluded=full
        | taken
        | networks.nodes_to_avoid(db, [nic.network for nic in nics_of(db, vm.id)], named=node)
        | dict.fromkeys(twins, ("foreign-twice", PlacementMessage("same-id"))),
    )
    request = within_location_of(db, request, vm.id)
    request = with_requirements(db, request, spec.options, pinnings.demand_of(db, vm), vm.id)
    settings = processors.get_settings(db, vm.id)
    request = with_processor(db, request, settings)
    return with_platform(db, request, vm.node) if settings.machine_type else request


def _required_node(db: Reader | Tx, backup: StoredBackup, chosen: str) -> str:
    owner = needed_node(db, backup)
    if chosen and owner not in ("", nodes.get_node(db, chosen).id):
        raise Conflict(
            "backup-unusable",
            phrase(
                "the backup is on the own disk of node {node}, and no other node can read it",
                node=nodes.node_name(db, owner),
            ),
            hint=phrase("restore it on that node, and migrate the VM afterwards"),
        )
    return chosen or owner


def _add_way_out(problem: Problem) -> None:
    if problem.code.startswith("pool-"):
        problem.set_hint(phrase("choose another storage pool with --pool"))
    elif problem.code == "network-unavailable":
        problem.set_hint(
            phrase("give a node that network, or restore a copy: girginosvm vm backup restore --name --map-network")
        )
