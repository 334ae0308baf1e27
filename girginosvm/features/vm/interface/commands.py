"""Commands that change the addresses, the network and the MAC address of an interface."""

import contextlib
from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.vlans import MAX_VLANS_CHARS
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.requesters import attribute_events
from girginosvm.features.network.network.leases.changes import find_lease
from girginosvm.features.network.network.records import Interface, interfaces_of
from girginosvm.features.vm.interface import changes
from girginosvm.features.vm.interface.task import ChangeInterfaceTask, task_type
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_Number = Annotated[
    int,
    field(
        "Number of the interface, as shown by `vm show`; the first one is 0.",
        flag="nic",
        former_flag="number",
        ge=0,
        le=63,
    ),
]
_ResetNetwork = Annotated[bool, field("Let cloud-init write the new settings into the guest. A running guest reboots.")]


class InterfaceChangeStarted(msgspec.Struct, frozen=True, omit_defaults=True):
    """The request was accepted. ``guest``: how the guest learns of the change. ``address``: the one that was added."""

    vm: str
    operation: str
    node: str
    guest: str
    address: str = ""


@action(
    "POST /v1/vms/{vm}/nics/change",
    cli="vm nic set",
    permission="vm.change",
    summary="Give an interface another address, network, MAC address, link state or VLANs",
    audit="change interface {number} of VM {vm}",
    response=InterfaceChangeStarted,
    status=202,
    levels=(3, 4),
    examples=(
        "girginosvm vm nic set web01 --address 203.0.113.11 --reset-network",
        "girginosvm vm nic set web01 --nic 1 --network acme-net",
        "girginosvm vm nic set web01 --no-connected",
        "girginosvm vm nic set router --vlans 10,20,30-39",
    ),
)
class ChangeInterface(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change, but another network replaces all addresses. Old addresses stop working
    at once: set the new ones in the guest, or use `--reset-network`. For another bridge or MAC address, the interface
    of a running guest is unplugged and plugged in again."""

    vm: VmRef
    number: _Number = 0
    network: Annotated[str, field("Its new network.", resource="network", max_length=63)] = ""
    address: Annotated[str, field("New primary IPv4 address; auto: the next free one.", max_length=15)] = ""
    address6: Annotated[str, field("New primary IPv6 address or /64; auto: the next free one.", max_length=49)] = ""
    mac: Annotated[str, field("New MAC address; auto: a generated one.", max_length=32)] = ""
    connected: Annotated[bool | None, field("Whether its virtual cable is plugged in.", since=2)] = None
    vlans: Annotated[
        Annotated[str, msgspec.Meta(max_length=MAX_VLANS_CHARS)] | None,
        field(
            'Tagged VLANs that the interface carries; "": none. In these VLANs, the guest can use any IP address.',
            since=2,
        ),
    ] = None
    reset_network: _ResetNetwork = False

    def apply(self, tx: Tx) -> InterfaceChangeStarted:
        change = changes.NewSettings(network=self.network, mac=self.mac, address=self.address, address6=self.address6)
        is_only_link = change == changes.NewSettings() and not self.reset_network
        link = {"is_connected": self.connected, "vlans": self.vlans}
        change = msgspec.structs.replace(change, **{name: value for name, value in link.items() if value is not None})
        if change == changes.NewSettings():
            raise Invalid("body-invalid", phrase("name a new network, address, MAC address, link state or VLANs"))
        versions = {version for version, address in ((4, self.address), (6, self.address6)) if address}
        is_only_address = change == changes.NewSettings(address=self.address, address6=self.address6)
        if is_only_address and not self.reset_network and (vm := _unused_vm(tx, self.vm, self.number, versions)):
            change.write(tx, vm, changes.get_interface(tx, vm, self.number))
            return _done_at_once(tx, vm)
        vm = tasks.get_own_vm(tx, self.vm)
        nic = changes.get_interface(tx, vm, self.number)
        started = request_change(tx, vm, nic, change, resets_network=self.reset_network)
        return msgspec.structs.replace(started, guest="keeps its settings.") if is_only_link else started


@action(
    "POST /v1/vms/{vm}/addresses",
    cli="vm address add",
    permission="vm.change",
    summary="Add a secondary address to an interface",
    audit="add an address to VM {vm}",
    response=InterfaceChangeStarted,
    status=202,
    levels=(3,),
    positionals=("address",),
    examples=("girginosvm vm address create web01 203.0.113.12", "girginosvm vm address create web01 --ipv6"),
)
class AddVmAddress(Command, frozen=True, kw_only=True):
    """The address comes from the network of the interface. Add it in the guest too, or use `--reset-network`."""

    vm: VmRef
    address: Annotated[str, field("IPv4 address, IPv6 address or /64; empty: the next free one.", max_length=49)] = ""
    ipv6: Annotated[bool, field("Take the next free IPv6 address or /64.")] = False
    number: _Number = 0
    reset_network: _ResetNetwork = False

    def apply(self, tx: Tx) -> InterfaceChangeStarted:
        unused = None if self.reset_network else _unused_vm(tx, self.vm, self.number, set())
        vm = unused or tasks.get_own_vm(tx, self.vm)
        nic = changes.get_interface(tx, vm, self.number)
        try:
            address = changes.add_address(tx, vm, nic, self.address, is_ipv6=self.ipv6)
        except Invalid as error:  # it may name the field address6, which this command does not have
            error.field_errors = (field_error("/address", error.cause),)
            raise
        if unused:
            return msgspec.structs.replace(_done_at_once(tx, vm), address=address)
        task = task_type(resets_network=self.reset_network)(number=self.number)
        task.publish(tx, vm)
        return msgspec.structs.replace(_start(tx, vm, task), address=address)


@action(
    "POST /v1/vms/{vm}/addresses/remove",
    cli="vm address rm",
    permission="vm.change",
    summary="Remove a secondary address from an interface",
    audit="remove an address of VM {vm}",
    response=InterfaceChangeStarted,
    status=202,
    levels=(3,),
    positionals=("address",),
    examples=("girginosvm vm address delete web01 203.0.113.12",),
)
class RemoveVmAddress(Command, frozen=True, kw_only=True):
    """The address stops working and becomes free. Remove it in the guest too, or use `--reset-network`."""

    vm: VmRef
    address: Annotated[str, field("The address or /64.", max_length=49)]
    number: (
        Annotated[
            int,
            field(
                "Number of the interface, if several have the address.", flag="nic", former_flag="number", ge=0, le=63
            ),
        ]
        | None
    ) = None
    reset_network: _ResetNetwork = False

    def apply(self, tx: Tx) -> InterfaceChangeStarted:
        vm = tasks.get_own_vm(tx, self.vm)
        nics = interfaces_of(tx, vm.id) if self.number is None else [changes.get_interface(tx, vm, self.number)]
        holders = [nic for nic in nics if find_lease(nic, self.address)]
        if not holders:
            raise changes.missing_address(vm, self.address)
        if len(holders) > 1:  # VPCs may have the same addresses
            detail = phrase("several interfaces have this address; choose one with --nic")
            raise Invalid("body-invalid", detail, errors=(field_error("/number", detail),))
        return request_change(
            tx, vm, holders[0], changes.AddressRemoval(self.address), resets_network=self.reset_network
        )


@action(
    "POST /v1/vms/{vm}/nics/commit",
    permission="vm.report",
    summary="Report that an interface can be changed now",
    audit="commit the change of an interface of VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class CommitInterfaceChange(Command, frozen=True, kw_only=True):
    """It is refused if the change has become impossible since its request. A repetition changes nothing."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, str]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if isinstance(task, ChangeInterfaceTask) and task.pending is not None:
            vm = get_vm(tx, self.vm, allow_deleting=False)
            _write(tx, vm, changes.get_interface(tx, vm, task.number), task.pending)
            task.publish(tx, vm)
            tasks.update_task(tx, vm.id, msgspec.structs.replace(task, pending=None))
            attribute_events(tx, tx.value("SELECT operation FROM vm_task WHERE vm = ?", (vm.id,)))
        return {"vm": self.vm}


def _no_vm(*_: object) -> Vm | None:
    return None


@since(level=5, before=_no_vm)
def _unused_vm(tx: Tx, vm: str, number: int, versions: set[int]) -> Vm | None:
    """Return the VM if its task lets users choose addresses, as an import does, and tell the task of the choice."""
    task = tasks.task_of(tx, vm)
    if task is None or (changed := task.with_chosen_addresses(number, versions)) is None:
        return None
    tasks.update_task(tx, vm, changed)
    return get_vm(tx, vm, allow_deleting=False)


def _done_at_once(tx: Tx, vm: Vm) -> InterfaceChangeStarted:
    """The node has nothing to do: it defines the VM again when the VM's task ends."""
    subject = operations.part_of(vm.id, "addresses")
    kind = ChangeInterfaceTask.kind
    operation = operations.start(
        tx, kind=kind, resource="vm", subject_id=subject, name=vm.name, node=vm.node, generation=tx.index
    )
    operations.finish(tx, subject, tx.index)
    return InterfaceChangeStarted(vm.id, operation, vm.node, "keeps its settings.")


class _TrialEnded(Conflict):
    """Undoes a change that was only tried."""


def _write(tx: Tx, vm: Vm, nic: Interface, change: changes.Change) -> None:
    change.write(tx, vm, nic)
    tx.check_changes(ChangeInterface(vm=vm.id))  # quotas would let the report of a node pass


def request_change(
    tx: Tx, vm: Vm, nic: Interface, change: changes.Change, *, resets_network: bool
) -> InterfaceChangeStarted:
    """Try a change and undo it, so that it is refused before the guest is touched. Then start its task."""
    with contextlib.suppress(_TrialEnded), tx.savepoint():
        _write(tx, vm, nic, change)
        new = changes.get_interface(tx, vm, nic.n)
        raise _TrialEnded("cancelled", "")
    replugs = (new.mac, new.network.bridge) != (nic.mac, nic.network.bridge)
    return _start(tx, vm, task_type(resets_network=resets_network)(number=nic.n, pending=change, replugs=replugs))


def _start(tx: Tx, vm: Vm, task: ChangeInterfaceTask) -> InterfaceChangeStarted:
    if not task.resets_network:
        guest = f"keeps its settings; change them there, or run: girginosvm vm network-reset {vm.name}"
    elif tasks.has_guest(tx, vm.id):
        guest = "gets the new settings from cloud-init, with a reboot"
    else:
        guest = "gets the new settings from cloud-init at its next start"
    return InterfaceChangeStarted(vm.id, tasks.start_task(tx, vm, task).operation, vm.node, guest)
