"""The command that converts an adopted VM, its preview and its task (docs/adr/0068-disks-that-change-owner.md)."""

from typing import Annotated, Self

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest, Command, action
from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.fields import NameOrId, VmRef, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.transfer.adopted_conversion.interfaces import parse_address
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


class ConvertTask(tasks.Task, frozen=True, kw_only=True):
    """Copies the disks of an adopted VM. Until the VM gets them, the copies are the retained disks ``held_disks``."""

    kind = "vm.convert"
    is_cancellable = True

    pool: str
    networks: tuple[str, ...]
    addresses: tuple[str, ...]
    held_disks: tuple[str, ...] = ()

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        tx.event("vm.converted", "vm", vm.id, event_text("vm.converted", name=vm.name))
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        for path in self.held_disks:  # none of them is a retained disk any more if the VM has got them
            storage.purge_disk(tx, vm.node, path)
        if self.held_disks:  # the next attempt needs other paths
            rows.next_generation(tx, vm.id)


def require_adopted(vm: Vm) -> None:
    """Raise Conflict unless the VM is an adopted one."""
    if not vm.adopted:
        raise Conflict(
            "conversion-unsupported",
            phrase("VM {name} is not an adopted VM, so there is nothing to convert", name=vm.name),
        )


def still_running(name: str) -> Conflict:
    """Return the error for a VM that is not off."""
    detail = phrase("VM {name} must be off for its conversion, since its virtual hardware is replaced", name=name)
    return Conflict("vm-running", detail, hint=f"girginosvm vm stop {name}")


class ConversionPreview(msgspec.Struct, frozen=True, kw_only=True):
    """What a conversion changes for the guest. ``refused``: why it is not possible now, or empty."""

    name: str
    changes: list[str]
    changes_said: list[Message]
    refused: str
    refused_said: Message | None


@action(
    "GET /v1/vms/{vm}/conversion",
    permission="vm.convert",
    summary="Show what an adopted VM would lose in its conversion",
    response=ConversionPreview,
)
class PreviewConversion(AgentRequest, frozen=True, kw_only=True):
    """Changes nothing. The VM's node reads its definition. `vm convert --dry-run` shows this."""

    vm: VmRef


@action(
    "POST /v1/vms/{vm}/convert",
    cli="vm convert",
    permission="vm.convert",
    summary="Convert an adopted VM into an ordinary VM",
    audit="convert VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3,),
    destructive=True,
    preview_path="/v1/vms/{vm}/conversion",
    examples=("girginosvm vm convert legacy01 --dry-run", "girginosvm vm convert legacy01 --address 192.0.2.10"),
)
class ConvertVm(Command, frozen=True, kw_only=True):
    """The VM must be off. Its disks are copied into a storage pool; the originals are only read, and become retained
    disks. The VM keeps its UUID, MAC addresses, firmware, UEFI variables and TPM, and gets the devices and the
    anti-spoofing filter that every VM has. `--dry-run` shows what the VM would lose."""

    vm: VmRef
    pool: Annotated[str, field("Storage pool for the copies; empty: the default.", resource="pool", max_length=63)] = ""
    networks: Annotated[
        tuple[NameOrId, ...],
        field(
            "Network for each interface, in order; empty: the network of the interface's bridge.",
            resource="network",
            flag="network",
            max_length=8,
        ),
    ] = ()
    addresses: Annotated[
        tuple[Annotated[str, msgspec.Meta(max_length=49)], ...],
        field("IPv4 and IPv6 addresses that the guest uses.", flag="address", max_length=16, unique=True),
    ] = ()
    confirm: Annotated[bool, field("Confirms that the virtual hardware of the VM is replaced.")] = False

    def validate(self) -> None:
        for address in self.addresses:
            parse_address(address)

    def with_defaults(self, reader: Reader, actor: Actor) -> Self:
        project = get_vm(reader, self.vm).project
        return msgspec.structs.replace(self, pool=self.pool or Defaults(reader, project).require("pool"))

    def apply(self, tx: Tx) -> OperationStarted:
        row = tasks.get_idle_vm(tx, self.vm)
        require_adopted(row)
        if tasks.kept_power(tx, row) == "on" or tasks.has_guest(tx, self.vm):
            raise still_running(row.name)
        if not self.confirm:
            detail = phrase("this replaces the virtual hardware of VM {name}", name=row.name)
            raise SafetyCheckFailed("confirm-missing", detail, hint="--confirm")
        rows.update_vm(tx, self.vm, power="off")  # its guest may have shut itself down
        return tasks.start_task(tx, row, ConvertTask(pool=self.pool, networks=self.networks, addresses=self.addresses))
