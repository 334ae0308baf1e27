"""Commands that add and remove network interfaces of a VM."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import NameOrId, VmRef, field
from girginosvm.core.host.host_types import Link
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.network.firewall import service as firewalls
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.leases import macs
from girginosvm.features.network.network.records import get_network
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.options import change_options
from girginosvm.features.vm.vm.records import Nic, Vm, nics_of
from girginosvm.state.tx import Tx

MAX_INTERFACES: Final = 8


def require_usable_network(tx: Tx, vm: Vm, network: str) -> None:
    """Raise Conflict if a node of the VM lacks the network, or if the VM lacks the firewall that it needs there."""
    unsuitable = networks.nodes_without(tx, [network])
    for node in (vm.node, *replicas.replica_nodes(tx, vm.id)):
        if node in unsuitable:
            name = get_network(tx, network).name
            detail = phrase("node {node} does not have network {name}", node=nodes.node_name(tx, node), name=name)
            raise Conflict("network-unavailable", detail, hint=f"girginosvm net show {name}")
    firewalls.require_chosen_policy(tx, vm, network)


def missing_interface(vm: Vm, number: int) -> NotFound:
    """Return the error for a number that no interface of the VM has."""
    detail = phrase("VM {name} has no interface {number}", name=vm.name, number=number)
    hint = phrase("girginosvm vm show {name} lists its interfaces", name=vm.name)
    return NotFound("interface-missing", detail, hint=hint)


def _delete_interface(tx: Tx, vm: str, mac: str) -> None:
    number = tx.value("SELECT n FROM vm_nic WHERE mac = ?", (mac,))
    if number is not None:
        change_options(tx, vm, lambda options: options.with_link(number, Link()))
    networks.release(tx, vm, mac=mac)
    rows.delete_nic(tx, mac)


class AttachInterfaceTask(tasks.Task, frozen=True, kw_only=True):
    """Waits until the bridge and the filter of a new interface are ready, and attaches it if the guest is running."""

    kind = "vm.nic-add"
    runs_beside_backup = True

    mac: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        tx.event("vm.interface-added", "vm", vm.id, event_text("vm.interface-added", name=vm.name, mac=self.mac))
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        _delete_interface(tx, vm.id, self.mac)


@action(
    "POST /v1/vms/{vm}/nics",
    cli="vm nic add",
    permission="vm.change",
    summary="Add a network interface to a VM",
    audit="add an interface to VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2, 3),
    examples=("girginosvm vm nic create web01 --network acme-net",),
)
class AddInterface(Command, frozen=True, kw_only=True):
    """A running guest gets it at once, with the VM's firewall. Configure its address in the guest, or run
    `vm network-reset`."""

    vm: VmRef
    network: Annotated[NameOrId, field("Its network.", resource="network")]
    address: Annotated[str, field("IPv4 address; empty: the next free one.", max_length=15)] = ""
    address6: Annotated[str, field("IPv6 address or /64; empty: the next free one.", max_length=49)] = ""
    mac: Annotated[str, field("MAC address; empty: a generated one.", max_length=32, since=2)] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_own_vm(tx, self.vm)
        used = {nic.n for nic in nics_of(tx, self.vm)}
        number = min(set(range(MAX_INTERFACES + 1)) - used)
        if number == MAX_INTERFACES:
            raise Conflict(
                "too-many-devices",
                phrase(
                    "VM {name} has {max_interfaces} interfaces, which is the limit",
                    name=row.name,
                    max_interfaces=MAX_INTERFACES,
                ),
            )
        require_usable_network(tx, row, self.network)
        mac = self.mac and macs.check_chosen(tx, self.mac)
        addresses = {"address": self.address, "address6": self.address6, "mac": mac}
        nic = networks.lease(tx, self.network, vm=self.vm, nic=number, project=row.project, **addresses)
        tap = tap_name(self.vm, number)
        rows.insert_nic(tx, Nic(vm=self.vm, n=number, network=self.network, mac=nic.mac, address=nic.address, tap=tap))
        return tasks.start_task(tx, row, AttachInterfaceTask(mac=nic.mac))


class DetachInterfaceTask(tasks.Task, frozen=True, kw_only=True):
    """Detaches an interface from a running guest. Its addresses are released only when that has succeeded."""

    kind = "vm.nic-remove"
    runs_beside_backup = True

    mac: str

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        _delete_interface(tx, vm.id, self.mac)
        text = event_text("vm.interface-removed", name=vm.name, mac=self.mac)
        tx.event("vm.interface-removed", "vm", vm.id, text)
        return True


@action(
    "POST /v1/vms/{vm}/nics/remove",
    cli="vm nic rm",
    permission="vm.change",
    summary="Remove a network interface from a VM",
    audit="remove interface {number} of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm vm nic delete web01 --nic 1",),
)
class RemoveInterface(Command, frozen=True, kw_only=True):
    """Its addresses become free."""

    vm: VmRef
    number: Annotated[
        int,
        field(
            "Number of the interface, as shown by `vm show`; the first one is 0.",
            flag="nic",
            former_flag="number",
            ge=0,
            le=63,
        ),
    ]

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_own_vm(tx, self.vm)
        nic = tx.one("SELECT mac FROM vm_nic WHERE vm = ? AND n = ?", (self.vm, self.number))
        if nic is None:
            raise missing_interface(row, self.number)
        return tasks.start_task(tx, row, DetachInterfaceTask(mac=nic["mac"]))
