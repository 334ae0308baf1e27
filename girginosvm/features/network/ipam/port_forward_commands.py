"""Commands that add, change and delete port forwards."""

from typing import Annotated, Literal

from girginosvm.core.access import TENANT_KIND
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound
from girginosvm.core.fields import VmRef, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.port_forward_ports import (
    MAX_COUNT,
    StoredForward,
    delete_forward,
    find_forward,
    insert_forward,
    require_free,
)
from girginosvm.features.network.network.records import IS_BEHIND_NAT, interfaces
from girginosvm.features.shared.vm_view import get_vm_state
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

ForwardRef = Annotated[
    str, field("Port forward, by a name such as tcp-2222, or by ID.", resource="forward", min_length=1, max_length=63)
]
Port = Annotated[int, field("", ge=1, le=65535)]
PortCount = Annotated[int, field("", ge=1, le=MAX_COUNT)]
Protocol = Literal["tcp", "udp"]
NicNumber = Annotated[int, field("", ge=0, le=63)]


def get_forward(db: Database, forward: str) -> StoredForward:
    """Return the forward with this ID. Raises NotFound ``forward-missing``."""
    found = find_forward(db, forward)
    if found is None:
        raise NotFound("forward-missing", phrase("there is no port forward {forward}", forward=forward))
    return found


def _choose_interface(tx: Tx, vm: str, number: int | None) -> int:
    """Return the interface with this number, or the first one behind NAT. Raises Conflict if it is not behind NAT."""
    name = get_vm_state(tx, vm, allow_deleting=False).name
    suitable = [nic.n for nic in interfaces(tx, f"vm.id = ? AND {IS_BEHIND_NAT}", vm) if number in (None, nic.n)]
    if suitable:
        return min(suitable)
    if number is None:
        detail = phrase("VM {name} has no interface in a NAT network or in a VPC with a gateway", name=name)
    else:
        detail = phrase(
            "VM {name} has no interface {number} in a NAT network or in a VPC with a gateway", name=name, number=number
        )
    hint = phrase("girginosvm vm show {name} lists its interfaces", name=name)
    raise Conflict("forward-unsupported", detail, hint=hint)


def _record_removal(tx: Tx, forward: StoredForward) -> None:
    text = event_text("vm.forward-removed", forward=forward.name, name=get_vm_state(tx, forward.vm).name)
    tx.event("vm.forward-removed", "vm", forward.vm, text)


@action(
    "POST /v1/port-forwards",
    cli="net forward add",
    permission="forward.change",
    summary="Forward ports of all nodes to a VM in a VPC or NAT network",
    audit="forward port {port} to VM {vm}",
    response=dict[str, str],
    status=201,
    levels=(3, 4),
    positionals=("vm",),
    examples=(
        "girginosvm net forward create web01 --port 2222 --vm-port 22",
        "girginosvm net forward create vpn01 --port 51820 --protocol udp",
        "girginosvm net forward create voip01 --port 10000 --count 100 --protocol udp",
    ),
)
class AddForward(Command, frozen=True, kw_only=True):
    """Clients use an IPv4 address of any node, wherever the VM runs. The VM sees their addresses, and its firewall has
    to allow the VM's port."""

    vm: VmRef
    port: Annotated[Port, field("Port on the nodes.")]
    vm_port: Annotated[Port | None, field("Port of the VM; default: the same.")] = None
    protocol: Annotated[Protocol, field("Protocol.")] = "tcp"
    nic: Annotated[NicNumber | None, field("Number of the interface; default: the first one behind NAT.")] = None
    count: Annotated[PortCount, field("Number of consecutive ports, on the nodes and in the VM.", since=2)] = 1

    def apply(self, tx: Tx) -> dict[str, str]:
        nic, vm_port = _choose_interface(tx, self.vm, self.nic), self.vm_port or self.port
        new = StoredForward(
            id=tx.new_id(),
            created_index=tx.index,
            protocol=self.protocol,
            port=self.port,
            vm=self.vm,
            nic=nic,
            vm_port=vm_port,
            count=self.count,
            by_tenant=int(tx.actor.kind == TENANT_KIND),
        )
        require_free(tx, new)
        insert_forward(tx, new)
        text = event_text(
            "vm.forward-added", forward=new.name, vm_port=new.vm_ports, name=get_vm_state(tx, self.vm).name
        )
        tx.event("vm.forward-added", "vm", self.vm, text)
        return {"forward": new.id, "name": new.name}


@action(
    "PATCH /v1/port-forwards/{forward}",
    cli="net forward set",
    permission="forward.change",
    summary="Change a port forward",
    audit="change port forward {forward}",
    response=dict[str, str],
    levels=(3, 4),
    examples=("girginosvm net forward set tcp-2222 --vm web02",),
)
class ChangeForward(Command, frozen=True, kw_only=True):
    """Settings that you leave out do not change, with one exception: with another VM, the forward leads to that VM's
    first interface behind NAT. Open connections end.
    """

    forward: ForwardRef
    vm: Annotated[VmRef | None, field("Another VM, by name, project/name or ID.", resource="vm")] = None
    port: Annotated[Port | None, field("Port on the nodes.")] = None
    vm_port: Annotated[Port | None, field("Port of the VM.")] = None
    protocol: Annotated[Protocol | None, field("Protocol.")] = None
    nic: Annotated[NicNumber | None, field("Number of the interface.")] = None
    count: Annotated[PortCount | None, field("Number of consecutive ports.", since=2)] = None

    def validate(self) -> None:
        if {self.vm, self.port, self.vm_port, self.protocol, self.nic, self.count} == {None}:
            raise Invalid("body-invalid", phrase("nothing to change"), hint="girginosvm net forward set --help")

    def apply(self, tx: Tx) -> dict[str, str]:
        old = get_forward(tx, self.forward)
        vm = self.vm or old.vm
        new = StoredForward(
            id=old.id,
            created_index=old.created_index,
            protocol=self.protocol or old.protocol,
            port=self.port or old.port,
            vm=vm,
            nic=old.nic if vm == old.vm and self.nic is None else _choose_interface(tx, vm, self.nic),
            vm_port=self.vm_port or old.vm_port,
            count=self.count or old.count,
            by_tenant=old.by_tenant if vm == old.vm else 0,
        )
        require_free(tx, new)
        delete_forward(tx, old.id)
        insert_forward(tx, new)
        if vm != old.vm:
            _record_removal(tx, old)
        text = event_text(
            "vm.forward-changed",
            former=old.name,
            forward=new.name,
            vm_port=new.vm_ports,
            name=get_vm_state(tx, vm).name,
        )
        tx.event("vm.forward-changed", "vm", vm, text)
        return {"forward": old.id, "name": new.name}


@action(
    "DELETE /v1/port-forwards/{forward}",
    cli="net forward rm",
    permission="forward.change",
    summary="Delete a port forward",
    audit="delete port forward {forward}",
    response=dict[str, str],
    levels=(3,),
    examples=("girginosvm net forward delete tcp-2222",),
)
class RemoveForward(Command, frozen=True, kw_only=True):
    """Its open connections end."""

    forward: ForwardRef

    def apply(self, tx: Tx) -> dict[str, str]:
        old = get_forward(tx, self.forward)
        delete_forward(tx, old.id)
        _record_removal(tx, old)
        return {"forward": old.id, "name": old.name}
