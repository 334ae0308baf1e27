"""Creates a VM from a backup. Its task keeps it from starting until its disks are complete."""

from __future__ import annotations

import contextlib
from collections.abc import Sequence
from itertools import product

from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.recovery.records import forget_recovery_from_own_node
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup
from girginosvm.features.backup.vm_backup.vm_spec import saved_nics
from girginosvm.features.backup.vm_restore.decisions import inherit_decisions
from girginosvm.features.backup.vm_restore.new_vm_plan import NewVmPlan, placement_inputs, plan_new_vm
from girginosvm.features.backup.vm_restore.origin import record_origin
from girginosvm.features.backup.vm_restore.ownership import (
    has_changed_hands,
    may_inherit_login,
    without_security_groups,
)
from girginosvm.features.backup.vm_restore.request import (
    RestoreRequest,
    has_same_interfaces,
    new_disks,
    with_network_reset,
)
from girginosvm.features.backup.vm_restore.task import RestoreTask
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementResult
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.cluster.processor import service as processors
from girginosvm.features.ha.guest_probe.service import set_probe
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network import expected_leases
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases import macs
from girginosvm.features.network.network.leases.changes import regain_secondary
from girginosvm.features.network.network.leases.former import hold_back, is_address
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.network.network.records import Network
from girginosvm.features.replication.protection import wishes
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.vm.expected_vm import lost_settings
from girginosvm.features.vm.expected_vm import service as expected_vms
from girginosvm.features.vm.hardware.plan_service import nesting_of_plan
from girginosvm.features.vm.order import locations
from girginosvm.features.vm.order.addresses import assign_missing
from girginosvm.features.vm.passthrough.arrivals import restore_devices_of_plan
from girginosvm.features.vm.schedule.service import insert_schedule
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.options import (
    forget_removed_disks,
    options_of,
    store_options,
)
from girginosvm.features.vm.vm.records import Disk, Nic, Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm, save_placement
from girginosvm.state import removals
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class NewVmTask(RestoreTask, frozen=True, kw_only=True):
    """Fills the disks of a new VM. If that fails, the VM is deleted."""

    kind = "vm.restore"

    def new_disks(self, db: Database, vm: str) -> list[Disk]:
        return disks_of(db, vm)

    def receive_user_data(self, tx: Tx, vm: Vm, user_data: str) -> None:
        backup = find_backup(tx, self.backup)
        if backup is None or may_inherit_login(tx, backup, vm.project):
            rows.update_vm(tx, vm.id, user_data=user_data)

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        tx.event("vm.restored", "vm", vm.id, event_text("vm.restored", name=vm.name, backup=self.backup))
        lost_settings.forget(tx, vm.id)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        rows.next_generation(tx, vm.id, power="off", doomed="purge")


class LiveTask(NewVmTask, frozen=True, kw_only=True):
    """Lets a new VM run while its disks are filled (ADR 0049). ``has_disks``: they exist, and the guest may write.

    From then on only the deletion of the VM gives them up.
    """

    kind = "vm.restore-live"
    operation_kind = "vm.restore"
    is_cancellable = False
    has_incomplete_disks = True

    def start_guest(self, tx: Tx, vm: Vm) -> None:
        """Start the VM, unless a user has asked for something else since the request."""
        if vm.generation == self.generation:
            rows.next_generation(tx, vm.id, power="on")

    def next_power(self, tx: Tx, vm: Vm) -> str:
        return tasks.kept_power(tx, vm)

    def cancel(self, tx: Tx, vm: Vm) -> None:
        """A VM that stays needs its task, also if the node has given up for a deletion that was taken back since."""
        if not self.has_disks:
            super().cancel(tx, vm)
        elif not vm.deletion:
            tasks.start_task(tx, vm, self)


def create_vm(tx: Tx, backup: StoredBackup, request: RestoreRequest) -> tuple[Vm, NewVmTask, list[Message]]:
    """Insert the rows of the VM. Returns it with the task to start, and the remarks for the user."""
    as_saved = backup
    if tx.actor.is_confined:
        backup = without_security_groups(tx, backup)
    plan = plan_new_vm(tx, backup, request)
    spec = plan.spec
    check_project(tx, spec.project)
    if not may_inherit_login(tx, backup, spec.project):
        spec = replace(spec, ssh_keys=())
    vm, generation = tx.new_id(), 1
    if plan.returns:
        expected_vms.take_over(tx, spec.id)
        vm, generation = spec.id, generation_after_return(tx)
    else:
        _spare_original_addresses(tx, plan)
    placement = nodes.place(tx, *placement_inputs(tx, backup, plan, request.node))
    insert_planned_vm(tx, vm, generation, replace(plan, spec=spec), placement, new_disks(tx, vm, plan.pools))
    task = (LiveTask if request.live else NewVmTask)(backup=backup.id, start=request.start, generation=generation)
    if plan.returns:
        record_origin(tx, backup, is_created=True)
        remarks = complete_return(tx, plan, backup.taken_at_ms)
    else:
        assign_missing(tx, vm, spec.options.plan)  # a VM that returns is not refused for want of free addresses
        remarks = [*plan.remarks, *_lost_trunks(tx, plan), *restore_devices_of_plan(tx, vm, spec.options.plan)]
        if not request.is_isolated:  # as the VM of a restore test is
            wishes.set_wish(tx, vm, is_on=wishes.is_saved_in(spec.settings))
    remarks += inherit_decisions(tx, as_saved, get_vm(tx, vm))
    if has_changed_hands(tx, backup):
        removals.leave_customer(tx, vm)
    return get_vm(tx, vm), task, remarks


@since(level=5)
def _spare_original_addresses(tx: Tx, plan: NewVmPlan) -> None:
    """A copy must not get the addresses of an original that is not in this cluster."""
    for nic, network in plan.networks.items():
        for address in filter(is_address, (nic.address, nic.address6, *nic.secondary)):
            hold_back(tx, network, address)


def generation_after_return(tx: Tx) -> int:
    """Return a generation above all that a VM has had. Hosts may still know those, and paths of disks have them."""
    return max(tx.log_time_ms // 1000, tx.index)


def insert_planned_vm(
    tx: Tx, vm: str, generation: int, plan: NewVmPlan, placement: PlacementResult, disks: list[Disk]
) -> None:
    """Insert a VM that is off, with its disks, its interfaces and the settings of the plan."""
    save_placement(tx, vm, placement.node, generation, placement.candidates)
    _insert_vm(tx, vm, plan.spec, placement.node, generation)
    forget_recovery_from_own_node(tx, vm)
    for disk in disks:
        rows.insert_disk(tx, disk)
    for saved, network in plan.networks.items():
        nic = _wanted(plan, saved)
        if plan.assignment and plan.returns:  # a missing VM may have had these addresses before this one
            addresses = tuple(filter(is_address, (nic.address, nic.address6, *nic.secondary)))
            expected_leases.give_way(tx, network.id, nic.mac, addresses)
        lease = _lease(tx, vm, plan, nic, network)
        tap = tap_name(vm, nic.number)
        rows.insert_nic(tx, Nic(vm=vm, n=nic.number, network=network.id, mac=lease.mac, address=lease.address, tap=tap))
        regain_secondary(tx, lease.mac, nic.secondary if plan.returns else ())
    pinnings.book(tx, vm, placement.node, plan.demand)
    _store_settings(tx, vm, plan)
    locations.settle(tx, vm, placement.node, plan.locations)


def complete_return(tx: Tx, plan: NewVmPlan, at_ms: int, except_for: Sequence[Message] = ()) -> list[Message]:
    """Give a VM that has its ID back the settings of other features. ``at_ms`` is the time of those in the plan.

    Returns all remarks for the user, except for the given ones.
    """
    spec = plan.spec
    remarks = [*plan.remarks, *_lost_trunks(tx, plan), *_lost_addresses(tx, plan)]
    remarks += [
        each for each in lost_settings.give_to_restored(tx, spec.id, spec.settings, at_ms) if each not in except_for
    ]
    if plan.assignment:
        plan.assignment.give_up_forwards(tx, spec.id)
    lost_settings.record_remarks(tx, spec.id, remarks)
    if spec.nics and is_rehearsal(tx):
        remarks.append(phrase("it has the addresses of its original: start it only in a network that is cut off"))
    # These come after the saved devices, which keep their numbers.
    return [*remarks, *restore_devices_of_plan(tx, spec.id, spec.options.plan)]


def _insert_vm(tx: Tx, vm: str, spec: VmSpec, node: str, generation: int) -> None:
    copied = ("name", "project", "vcpu", "memory_bytes", "firmware", "image_name", "notes", "external_id")
    rows.insert_vm(
        tx,
        vm,
        node=node,
        generation=generation,
        power="off",
        ssh_keys=spec.ssh_keys,
        tags=spec.tags,
        created_at_ms=tx.log_time_ms,
        anti_affinity=spec.anti_affinity,
        anti_affinity_soft=int(spec.anti_affinity_soft),
        **{name: getattr(spec, name) for name in copied},
    )


def _wanted(plan: NewVmPlan, nic: SavedNic) -> SavedNic:
    return plan.assignment.granted(nic) if plan.assignment else nic


def _lease(tx: Tx, vm: str, plan: NewVmPlan, nic: SavedNic, network: Network) -> networks.Lease:
    """Give an interface of a VM that returns each of its former addresses that is free, and new ones otherwise."""
    mac = ""
    with contextlib.suppress(Problem):
        mac = macs.check_chosen(tx, nic.mac) if plan.returns else ""

    def lease(address: str, address6: str) -> networks.Lease:
        project = plan.spec.project
        return networks.lease(
            tx, network.id, vm=vm, nic=nic.number, project=project, address=address, address6=address6, mac=mac
        )

    for addresses in product((nic.address, ""), (nic.address6, "")) if plan.returns else ():
        with contextlib.suppress(Problem), tx.savepoint():
            return lease(*addresses)
    return lease("", "")


def _lost_addresses(tx: Tx, plan: NewVmPlan) -> list[Message]:
    present = {nic.number: (nic.address, nic.address6, *nic.secondary) for nic in saved_nics(tx, plan.spec.id)}
    return [
        phrase("its former address {address} is not available; girginosvm vm show has the new one", address=address)
        for nic in (_wanted(plan, saved) for saved in plan.spec.nics)
        for address in (nic.address, nic.address6, *nic.secondary)
        if address and address not in present[nic.number]
    ]


def _returning_trunks(tx: Tx, plan: NewVmPlan) -> tuple[tuple[int, str], ...]:
    """Tenants and teams get no VLANs back, since an operator may have withdrawn them after the backup."""
    if not plan.returns or tx.actor.is_confined:
        return ()
    same = {nic.number for nic, new in plan.networks.items() if new.name == nic.network and new.carries_vlans}
    return tuple((number, vlans) for number, vlans in plan.spec.options.trunks if number in same)


def _lost_trunks(tx: Tx, plan: NewVmPlan) -> list[Message]:
    return [
        phrase("interface {number} does not get its VLANs {vlans}", number=number, vlans=vlans)
        for number, vlans in plan.spec.options.trunks
        if (number, vlans) not in _returning_trunks(tx, plan)
    ]


def _store_settings(tx: Tx, vm: str, plan: NewVmPlan) -> None:
    spec = plan.spec
    options = spec.options.without_isos()
    if not plan.returns:  # cloud-init runs for the new ID, as in a clone
        options = replace(options.without(options_of("setup", "identity")), is_clone=True)
    elif not has_same_interfaces(plan.known_nics, saved_nics(tx, vm)):
        options = with_network_reset(options, options.instance + 1)
    if options.nested and tx.actor.is_confined:  # an operator may have taken it from the VM since the backup
        options = options.with_nesting(None, nesting_of_plan(tx, options.plan))
    store_options(tx, vm, replace(options, trunks=_returning_trunks(tx, plan)))
    forget_removed_disks(tx, vm)
    processors.store_settings(tx, vm, plan.processor)
    if spec.firewall is not None:
        firewalls.store(tx, vm, spec.firewall)
    elif other := plan.guarded_network:
        firewalls.apply_preset_to_new_vm(tx, vm, "auto", other.id)
    for schedule in spec.schedules:
        insert_schedule(tx, vm, replace(schedule, id=tx.new_id()))
    if spec.guest_probe and (spec.nics or not spec.guest_probe.startswith("tcp:")):
        set_probe(tx, vm, spec.guest_probe)
