"""Commands that change what an order adds to a VM, and give that to the VM."""

from typing import Annotated, Final

import msgspec
from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.tags import normal_tag
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.vm.hardware.disk_tasks import get_disk
from girginosvm.features.vm.hardware.disks import GrowDisk
from girginosvm.features.vm.interface.changes import AddressesRemoval
from girginosvm.features.vm.interface.commands import request_change
from girginosvm.features.vm.interface.task import ChangeInterfaceTask
from girginosvm.features.vm.order import addresses, locations
from girginosvm.features.vm.order.fields import ExtraAddresses, ExtraBackups, ExtraDisk, ExtraTraffic
from girginosvm.features.vm.order.service import extras_of, included, order_warnings, store_extras
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import StoredTask, Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx

_EXTRAS: Final = ("addresses", "disk_gb", "traffic_gb", "backups")
_MAX_DISK_GB: Final = 65536


def _is_releasing(tx: Tx, vm: str) -> bool:
    """Return whether the VM's node has yet to release addresses of its order."""
    stored = tx.load_one(StoredTask, "SELECT * FROM vm_task WHERE vm = ?", (vm,))
    task = tasks.decode_task(stored) if stored else None
    return isinstance(task, ChangeInterfaceTask) and isinstance(task.pending, AddressesRemoval)


class OrderChanged(msgspec.Struct, frozen=True):
    """``operation`` is empty if the VM's node has nothing to do. ``repeat``: addresses are released first, and the disk
    is enlarged when you send the same request again after the operation. The other fields are the order as it is
    after the operation; ``warnings`` says what has no effect."""

    vm: str
    operation: str = ""
    repeat: bool = False
    extra_addresses: int = 0
    extra_disk_gb: int = 0
    extra_traffic_gb: int = 0
    extra_backups: int = 0
    location: str = ""
    warnings: tuple[str, ...] = ()


@action(
    "POST /v1/vms/{vm}/order",
    cli="vm order set",
    permission="vm.change",
    summary="Set the addresses, disk space, traffic and backups that a VM has beyond its plan",
    audit="change the order of VM {vm}",
    response=OrderChanged,
    status=202,
    levels=(4,),
    examples=("girginosvm vm set --order web01 --extra-addresses 2 --extra-disk 50GiB --extra-traffic 1TiB",),
)
class SetOrder(Command, frozen=True, kw_only=True):
    """Each number replaces the one before, so the request can be repeated; numbers that you leave out do not change.
    The VM gets its addresses and its larger disk at once. With fewer addresses it loses the newest ones; a disk never
    shrinks."""

    vm: VmRef
    extra_addresses: Annotated[ExtraAddresses | None, field("IPv4 addresses beyond those of the plan.")] = None
    extra_disk_gb: Annotated[
        ExtraDisk | None, field("Space that is added to the first disk.", flag="extra-disk", unit="GiB")
    ] = None
    extra_traffic_gb: Annotated[
        ExtraTraffic | None, field("Monthly traffic beyond that of the plan.", flag="extra-traffic", unit="GiB")
    ] = None
    extra_backups: Annotated[ExtraBackups | None, field("On-demand backups beyond those that the plan includes.")] = (
        None
    )
    location: Annotated[
        Annotated[str, msgspec.Meta(max_length=40)] | None,
        field('Tag of the nodes to run on; "": any location of the plan. The VM is not moved.'),
    ] = None
    grow_disk: Annotated[
        bool,
        field(
            "Enlarge the first disk to the size that the plan and the order include, for example after a change "
            "of plan."
        ),
    ] = False

    def _given(self) -> dict[str, int]:
        return {name: value for name in _EXTRAS if (value := getattr(self, f"extra_{name}")) is not None}

    def validate(self) -> None:
        if not self._given() and self.location is None and not self.grow_disk:
            hint = phrase("girginosvm vm set --order --help lists the settings")
            raise Invalid("body-invalid", phrase("nothing to change"), hint=hint)

    def apply(self, tx: Tx) -> OrderChanged:
        row, before = get_vm(tx, self.vm, allow_deleting=False), extras_of(tx, self.vm)
        if self.extra_addresses is not None and _is_releasing(tx, row.id):
            tasks.require_no_task(tx, row)
        extras = replace(before, **self._given())
        if extras.disk_gb and not extras.base_disk_gb:
            extras = replace(extras, base_disk_gb=get_disk(tx, row, 0).size_bytes // GIB)
        store_extras(tx, row.id, extras)
        changes = [f"extra_{name}={value}" for name, value in self._given().items() if value != getattr(before, name)]
        present_location = locations.location_of(tx, row.id)
        location = present_location if self.location is None else normal_tag(self.location)
        if location != present_location:
            locations.require_choosable(tx, get_options(tx, row.id).plan, location)
            locations.store_location(tx, row.id, location)
            changes.append(f"location={location}")
        if changes:
            text = event_text("vm.order-changed", name=row.name, what=", ".join(changes))
            tx.event("vm.order-changed", "vm", row.id, text)
        started = self._deliver(tx, row, fewer_addresses=before.addresses - extras.addresses)
        ordered = {f"extra_{name}": getattr(extras, name) for name in _EXTRAS}
        return replace(started, **ordered, location=location, warnings=order_warnings(tx, row.id))

    def _deliver(self, tx: Tx, row: Vm, *, fewer_addresses: int) -> OrderChanged:
        """Start the work on the host. A VM has one task at a time, but new addresses need none of their own."""
        sold, present = included(tx, row.id), addresses.sold_addresses(tx, row.id)
        grows = bool(self.extra_disk_gb or self.grow_disk) and sold.disk_gb * GIB > get_disk(tx, row, 0).size_bytes
        if grows and sold.disk_gb > _MAX_DISK_GB:
            detail = phrase("a disk can have at most {limit} GiB", limit=_MAX_DISK_GB)
            raise Invalid("body-invalid", detail, errors=(field_error("/extra_disk_gb", detail),))
        if self.extra_addresses:
            addresses.require_sold_interface(tx, row.id)
        nic = addresses.sold_interface(tx, row.id)
        # Addresses that an operator has added beyond the order are not taken away.
        if nic and (surplus := min(fewer_addresses, len(present) - sold.addresses)) > 0:
            extras = extras_of(tx, row.id)
            removal = AddressesRemoval(tuple(present[-surplus:]), ordered=extras.addresses)
            store_extras(tx, row.id, replace(extras, addresses=extras.addresses + fewer_addresses))  # until the release
            started = request_change(tx, tasks.get_own_vm(tx, row.id), nic, removal, resets_network=False)
            return OrderChanged(row.id, started.operation, repeat=grows)
        if nic and self.extra_addresses is not None and len(present) < sold.addresses:
            row, task = tasks.get_own_vm(tx, row.id), ChangeInterfaceTask(number=nic.n)
            addresses.assign_missing(tx, row.id, get_options(tx, row.id).plan)
            task.publish(tx, row)
            if not grows:
                return OrderChanged(row.id, tasks.start_task(tx, row, task).operation)
        return OrderChanged(row.id, GrowDisk(vm=row.id, size_gb=sold.disk_gb).apply(tx).operation if grows else "")


@action(
    "DELETE /v1/vms/{vm}/order",
    cli="vm order rm",
    permission="vm.change",
    summary="Remove all that a VM has beyond its plan",
    audit="remove the order of VM {vm}",
    response=OrderChanged,
    status=202,
    levels=(4,),
)
class RemoveOrder(Command, frozen=True, kw_only=True):
    """The VM loses its extra addresses. It keeps its location, the size of its disk and the backups that it has."""

    vm: VmRef

    def apply(self, tx: Tx) -> OrderChanged:
        return SetOrder(vm=self.vm, extra_addresses=0, extra_disk_gb=0, extra_traffic_gb=0, extra_backups=0).apply(tx)
