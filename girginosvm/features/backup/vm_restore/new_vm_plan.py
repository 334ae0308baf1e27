"""Finds out what a VM that is created from a backup gets in this cluster. Changes nothing."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection
from typing import Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.vm_external_ids import taken_remark
from girginosvm.features.backup.recovery.last_settings import with_last_settings
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import needed_node
from girginosvm.features.backup.vm_restore.assignment import Assignment
from girginosvm.features.backup.vm_restore.intact_disks import require_no_newer_disks
from girginosvm.features.backup.vm_restore.live_requirements import require_possible
from girginosvm.features.backup.vm_restore.ownership import (
    has_changed_hands,
    is_of_other_customer,
    require_same_customer,
)
from girginosvm.features.backup.vm_restore.request import RestoreRequest, bytes_by_pool, choose_pools
from girginosvm.features.backup.vm_restore.some_disks import lacking_disks
from girginosvm.features.cluster.membership.service import membership_of
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import GroupMembers, PlacementRequest, PoolSpace
from girginosvm.features.cluster.node.platforms import nodes_unlike
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.cluster.processor.allocation import Demand
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.network.firewall.rules import named_groups
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.records import Network, find_network, network_named
from girginosvm.features.replication.protection import wishes
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool.space import with_space
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.expected_vm.records import find_expected
from girginosvm.features.vm.expected_vm.service import require_name_not_reserved
from girginosvm.features.vm.hardware.plan_service import get_plan
from girginosvm.features.vm.order.locations import within
from girginosvm.features.vm.order.restores import locations_for
from girginosvm.features.vm.passthrough.arrivals import nodes_to_avoid
from girginosvm.features.vm.placement_rule.selection import NewVm
from girginosvm.features.vm.placement_rule.service import rules_without_node, with_rules_for_new
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.features.vm.vm.requirements import require_uefi, with_processor, with_requirements
from girginosvm.features.vm.vm.service import group_members_by_node
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A node that has a domain or files under the ID of a VM that the cluster no longer has. One that is down, and from
# which the VM was recovered, is no obstacle: it gets no VM, and ends the old guest when it returns. ``?2`` is up.
_NODE_WITH_REMAINS: Final = """SELECT name FROM node WHERE id IN (SELECT node FROM vm_foreign WHERE id = ?1
  UNION SELECT node FROM vm_leftover WHERE vm = ?1 UNION SELECT node FROM replica WHERE vm = ?1)
  AND id NOT IN (SELECT node FROM vm_recovered JOIN node_away USING (node) WHERE vm = ?1 AND node <> ?2)
  ORDER BY name, id"""


class NewVmPlan(msgspec.Struct, frozen=True, kw_only=True):
    """``spec`` has the settings as the VM gets them. ``returns``: it is the VM of the backup, with its ID.

    ``known_nics`` are the interfaces for which the guest has settings on its disks.
    """

    spec: VmSpec
    returns: bool
    known_nics: tuple[SavedNic, ...]
    pools: dict[SavedDisk, Pool]
    networks: dict[SavedNic, Network]
    remarks: tuple[Message, ...]
    locations: tuple[str, ...] = ()
    is_trial: bool = False
    waived_rules: tuple[str, ...] = ()  # the names of the placement rules that give way
    assignment: Assignment | None = None

    @property
    def processor(self) -> ProcessorSettings:
        """The CPU model and the machine type."""
        return ProcessorSettings(cpu_model=self.spec.cpu_model, machine_type=self.spec.machine_type)

    @property
    def guarded_network(self) -> Network | None:
        """The first network that replaces one of the backup, and gives its preset to a VM without a firewall."""
        others = (new for nic, new in self.networks.items() if new.name != nic.network and new.firewall != "open")
        return next(others, None)

    @property
    def demand(self) -> Demand | None:
        """The dedicated cores, if the VM has any."""
        return Demand(self.spec.vcpu, self.spec.memory_bytes) if self.spec.has_dedicated_cores else None


def plan_new_vm(db: Reader | Tx, backup: StoredBackup, request: RestoreRequest) -> NewVmPlan:
    """Raises the reason if the name, a pool or a network does not fit. Other settings give way, with a remark."""
    spec = backup.spec
    require_uefi(spec.firmware, spec.options)
    # Under another name, the backup of a VM that is gone gives its owner a copy, which harms no other customer.
    is_copy = find_vm(db, spec.id) or request.is_isolated or request.for_tenant or request.name not in ("", spec.name)
    remarks = [] if is_copy else require_same_customer(db, backup, is_allowed=request.other_customer)
    returns = not is_of_other_customer(db, backup) and _returns(db, spec, request)
    spec = replace(spec, name=request.name or spec.name, project=backup.project)
    spec = _as_assigned(db, spec, request.assignment, returns=returns)
    if not returns:
        spec = replace(spec, external_id="", anti_affinity="", anti_affinity_soft=False, schedules=(), guest_probe="")
    if request.is_isolated:
        options = replace(spec.options, plan="", watchdog=False)
        spec = replace(spec, nics=(), firewall=None, tags=(), has_dedicated_cores=False, options=options)
    if request.for_tenant:
        spec = _with_present_plan(db, spec)
    if has_changed_hands(db, backup):
        remarks.append(phrase("the project has changed its customer, so the VM lacks the settings of the former one"))
    if returns:
        spec, about_settings = with_last_settings(db, spec, backup.taken_at_ms)
        remarks += about_settings + require_no_newer_disks(db, spec, request, is_deleted=bool(backup.vm_deleted_at_ms))
    live = backup if request.live else None
    return _fit_into_cluster(db, spec, backup.spec.nics, request, remarks, returns=returns, live=live)


def plan_return(db: Reader | Tx, spec: VmSpec, request: RestoreRequest, remarks: list[Message]) -> NewVmPlan:
    """The same for a lost VM with these settings, whose disks exist."""
    require_uefi(spec.firmware, spec.options)
    _returns(db, spec, request)
    assigned = _as_assigned(db, spec, request.assignment, returns=True)
    return _fit_into_cluster(db, assigned, spec.nics, request, remarks, returns=True)


def _fit_into_cluster(
    db: Reader | Tx,
    spec: VmSpec,
    known_nics: tuple[SavedNic, ...],
    request: RestoreRequest,
    remarks: list[Message],
    *,
    returns: bool,
    live: StoredBackup | None = None,
) -> NewVmPlan:
    """``live`` is the backup from which the VM is to run at once."""
    for adapt in (_adapt_external_id, _adapt_plan, _adapt_firewall, _adapt_machine_type, _adapt_cpu_model):
        if adapted := adapt(db, spec):
            spec = adapted[0]
            remarks.append(adapted[1])
    if adapted := _adapt_to_platform(db, spec, request.node):
        spec = adapted[0]
        remarks.append(adapted[1])
    if returns and spec.is_replicated and not wishes.is_saved_in(spec.settings):
        remarks.append(
            phrase("its disks were replicated; to have that again: girginosvm ha prepare {name}", name=spec.name)
        )
    pools = choose_pools(
        db, spec.disks, {disk.number: request.pool or _mapped_pool(db, disk, request) for disk in spec.disks}
    )
    if live:
        require_possible(live, pools.values())
    locations, about_location = locations_for(db, spec.id, spec.options.plan, spec.settings)
    rules = _rules_to_waive(db, spec) if returns else ()
    about_location += [
        phrase("no node is left for its placement rule {name}; it may run on any", name=rule) for rule in rules
    ]
    return NewVmPlan(
        waived_rules=rules,
        locations=() if request.is_isolated else locations,
        spec=spec,
        returns=returns,
        known_nics=known_nics,
        is_trial=request.is_isolated,
        assignment=request.assignment,
        pools=pools,
        networks=_choose_networks(db, spec, request.networks),
        remarks=(
            *(request.assignment.remarks if request.assignment else ()),
            *remarks,
            *about_location,
            *lacking_disks(spec),
            *clear_text.restore_remarks(db, pools.values(), request.node, was_encrypted=spec.is_encrypted),
        ),
    )


@since(level=5, before=lambda *_: tuple[str, ...]())
def _rules_to_waive(db: Reader | Tx, spec: VmSpec) -> tuple[str, ...]:
    """A rule for lost nodes must not prevent the return of a VM, just as a lost location does not."""
    return rules_without_node(db, NewVm(spec.project, spec.tags, spec.options.plan, spec.id))


def placement_inputs(
    db: Reader | Tx, backup: StoredBackup, plan: NewVmPlan, node: str
) -> tuple[PlacementRequest, dict[str, PoolSpace], dict[str, GroupMembers]]:
    """Return the arguments for placement."""
    return placement_for(db, plan, _required_node(db, backup, node), bytes_by_pool(plan.pools))


def placement_for(
    db: Reader | Tx, plan: NewVmPlan, node: str, needs: Counter[str]
) -> tuple[PlacementRequest, dict[str, PoolSpace], dict[str, GroupMembers]]:
    """The same for a VM that needs these bytes, by the ID of their pool."""
    spec = plan.spec
    request = PlacementRequest(
        memory_bytes=spec.memory_bytes,
        disk_bytes=needs.total(),
        pool="",
        firmware=spec.firmware,
        node=node,
        group=spec.anti_affinity,
        required=not spec.anti_affinity_soft,
        avoided=nodes_to_avoid(db, spec.options.plan, spec.settings if plan.returns else None),
        excluded=networks.nodes_to_avoid(db, [network.id for network in plan.networks.values()], named=node),
    )
    request = within(db, request, plan.locations)
    labels = NewVm(spec.project, spec.tags, spec.options.plan)
    if plan.returns:  # it was lost, so it may be away from the VMs that it belongs together with
        request = with_rules_for_new(db, request, labels._replace(id=spec.id), "failover", except_for=plan.waived_rules)
    else:
        request = with_rules_for_new(db, request, labels, "trial" if plan.is_trial else "move")
    request = with_processor(db, with_requirements(db, request, spec.options, plan.demand), plan.processor)
    members = group_members_by_node(db, spec.project, spec.anti_affinity, with_copies=True)
    return *with_space(db, request, needs), members


def _required_node(db: Reader | Tx, backup: StoredBackup, chosen: str) -> str:
    """Return the only node that may get the VM, if any. No other one can read a backup on a node's own disk.

    The disk of a lost node may be in another host by now.
    """
    owner = needed_node(db, backup)
    if membership_of(db, owner) == "gone":
        owner = ""
    if chosen:
        nodes.get_node(db, chosen)
    if chosen and owner not in ("", chosen):
        raise Conflict(
            "backup-unusable",
            phrase(
                "the backup is on the own disk of node {node}, and no other node can read it",
                node=nodes.node_name(db, owner),
            ),
            hint=phrase("restore it on that node, and migrate the VM afterwards"),
        )
    return chosen or owner


def _returns(db: Reader | Tx, spec: VmSpec, request: RestoreRequest) -> bool:
    """Return whether the VM gets its ID back. Another name gives a copy.

    A tenant does not bring back what a billing system has sold and ended.
    """
    if request.is_isolated or find_vm(db, spec.id) or (request.for_tenant and spec.external_id):
        return False
    is_renamed = request.name not in ("", spec.name)
    if node := db.value(_NODE_WITH_REMAINS, (spec.id, db.node if isinstance(db, Tx) else "")):
        if is_renamed:
            return False
        raise Conflict(
            "vm-in-use",
            phrase("node {node} still has VM {name}, or a part of it", node=node, name=spec.name),
            hint=phrase("see girginosvm vm list --foreign, or restore a copy with --name"),
        )
    return not (is_renamed and _is_copy_under_other_name(db, spec.id))


@since(level=5, before=lambda db, vm: find_expected(db, vm) is not None)
def _is_copy_under_other_name(db: Reader | Tx, vm: str) -> bool:
    """With the ID of its original, a look at old data would count as the return of that VM."""
    return True


def _no_hint(*_: object) -> Message | None:
    return None


@since(level=4, before=_no_hint)
def _recovery_hint(db: Reader | Tx, name: str, node: str) -> Message | None:
    """Return the advice for a VM whose node is unreachable, where no restore in place is possible."""
    if not db.one("SELECT 1 FROM node_away WHERE node = ?", (node,)):
        return None
    return phrase(
        "its node is unreachable; to run it elsewhere: girginosvm vm recover {name}; for a copy, use --name", name=name
    )


def _as_assigned(db: Reader | Tx, spec: VmSpec, assignment: Assignment | None, *, returns: bool) -> VmSpec:
    """Raises Conflict if the name is taken. An assignment has considered missing VMs, and those that it displaces."""
    if assignment is None:
        _require_free_name(db, spec, returns=returns)
        return spec
    spec = assignment.with_later_settings(spec)
    external_id = "" if spec.external_id in assignment.withheld else spec.external_id
    spec = replace(spec, name=assignment.name, external_id=external_id)
    holder = db.value("SELECT id FROM vm WHERE project = ? AND name = ?", (spec.project, spec.name))
    if holder and holder not in assignment.displaces:
        detail = phrase("project {project} already has a VM named {name}", project=spec.project, name=spec.name)
        raise Conflict("name-taken", detail, hint=phrase("rename that VM, and repeat the command"))
    return spec


def _require_free_name(db: Reader | Tx, spec: VmSpec, *, returns: bool) -> None:
    original = find_vm(db, spec.id)
    if db.one("SELECT 1 FROM vm WHERE project = ? AND name = ?", (spec.project, spec.name)):
        raise Conflict(
            "name-taken",
            phrase("project {project} already has a VM named {name}", project=spec.project, name=spec.name),
            hint=(original.project == spec.project and _recovery_hint(db, original.name, original.node))
            or phrase("name the new VM with --name, or restore in place with --replace")
            if original
            else phrase("name the new VM with --name"),
        )
    expected = find_expected(db, spec.id) if returns else None
    if expected is None or (expected.project, expected.name) != (spec.project, spec.name):
        require_name_not_reserved(db, spec.project, spec.name)


def _mapped_pool(db: Reader | Tx, disk: SavedDisk, request: RestoreRequest) -> str:
    """Return the ID of the pool that replaces that of a disk, or an empty text."""
    name = request.pools.get(disk.pool, "")
    return db.value("SELECT id FROM pool WHERE name = ?", (name,)) or name


def _choose_networks(db: Reader | Tx, spec: VmSpec, replacements: dict[str, str]) -> dict[SavedNic, Network]:
    for name in replacements:
        if all(nic.network != name for nic in spec.nics):
            detail = phrase("VM {name} had no interface in network {network}", name=spec.name, network=name)
            names = ", ".join(dict.fromkeys(nic.network for nic in spec.nics if nic.network))
            hint = phrase("its networks were: {names}", names=names) if names else ""
            raise Invalid("body-invalid", detail, hint=hint, errors=(field_error("/networks", detail),))
    found = {}
    for nic in spec.nics:
        name = replacements.get(nic.network, nic.network)
        network = network_named(db, name) or find_network(db, name)
        if network is None:
            raise NotFound(
                "network-missing",
                phrase("there is no network {name}", name=name),
                hint=phrase(
                    "create the network, or choose another one with --map-network {old}=NETWORK", old=nic.network
                ),
            )
        found[nic] = network
    return found


def _with_present_plan(db: Reader | Tx, spec: VmSpec) -> VmSpec:
    """Return the settings with the size that a new VM of the same plan would get now."""
    if not db.one("SELECT 1 FROM plan WHERE name = ?", (spec.options.plan,)):
        return spec
    plan = get_plan(db, spec.options.plan)
    if (plan.vcpu, plan.memory_mb * MIB) == (spec.vcpu, spec.memory_bytes):
        return spec
    options = replace(spec.options, limits=plan.limits)
    return replace(spec, vcpu=plan.vcpu, memory_bytes=plan.memory_mb * MIB, options=options)


def _adapt_external_id(db: Reader | Tx, spec: VmSpec) -> tuple[VmSpec, Message] | None:
    remark = taken_remark(db, spec.external_id)
    return (replace(spec, external_id=""), remark) if remark else None


def _adapt_plan(db: Reader | Tx, spec: VmSpec) -> tuple[VmSpec, Message] | None:
    plan, sql = spec.options.plan, "SELECT 1 FROM plan WHERE name = ? AND vcpu = ? AND memory_mb = ?"
    if not plan or db.one(sql, (plan, spec.vcpu, spec.memory_bytes // MIB)):
        return None
    remark = phrase("plan {plan} is missing or has another size; the VM keeps its size without a plan", plan=plan)
    return replace(spec, options=replace(spec.options, plan="")), remark


def _adapt_firewall(db: Reader | Tx, spec: VmSpec) -> tuple[VmSpec, Message] | None:
    policy = spec.firewall
    used = sorted({*policy.groups, *named_groups(policy.rules)}) if policy else []
    missing = [name for name in used if not db.one("SELECT 1 FROM security_group WHERE name = ?", (name,))]
    if not missing or spec.plain_firewall is None:
        return None
    remark = phrase(
        "security group {name} is missing; the VM is in no group, and has their former rules as its own",
        name=", ".join(missing),
    )
    return replace(spec, firewall=spec.plain_firewall), remark


def _adapt_machine_type(db: Reader | Tx, spec: VmSpec) -> tuple[VmSpec, Message] | None:
    if _is_offered(db, ProcessorSettings(machine_type=spec.machine_type)):
        return None
    remark = phrase("no node offers the machine type {name}; the VM gets that of a new VM", name=spec.machine_type)
    return replace(spec, machine_type=""), remark


def _adapt_to_platform(db: Reader | Tx, spec: VmSpec, node: str) -> tuple[VmSpec, Message] | None:
    """Give up a machine type that only another platform than that of the named node offers."""
    others = nodes_unlike(db, node) if node else {}
    if not others or _is_offered(db, ProcessorSettings(machine_type=spec.machine_type), except_by=others):
        return None
    remark = phrase(
        "the platform of node {node} lacks the machine type {name}; the VM gets that of a new VM",
        node=nodes.node_name(db, node),
        name=spec.machine_type,
    )
    return replace(spec, machine_type=""), remark


def _adapt_cpu_model(db: Reader | Tx, spec: VmSpec) -> tuple[VmSpec, Message] | None:
    if _is_offered(db, ProcessorSettings(cpu_model=spec.cpu_model)):
        return None
    remark = phrase("no node offers the CPU model {name}; the VM gets that of a new VM", name=spec.cpu_model)
    return replace(spec, cpu_model=processors.default_model(db)), remark


def _is_offered(db: Reader | Tx, settings: ProcessorSettings, except_by: Collection[str] = ()) -> bool:
    unsuitable = processors.unsuitable_nodes(db, settings)
    sql = "SELECT id FROM node WHERE id NOT IN (SELECT id FROM member WHERE witness) ORDER BY id"
    return not unsuitable or any(node not in unsuitable and node not in except_by for node in db.column(sql))
