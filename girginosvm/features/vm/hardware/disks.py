"""Commands that add, enlarge and remove disks of a VM.

The space of a disk is booked with the request, and released if the work on the host fails.
"""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.disk_change import service as changes
from girginosvm.features.vm.hardware import legacy
from girginosvm.features.vm.hardware.disk_changes import disk_changes
from girginosvm.features.vm.hardware.disk_tasks import get_disk
from girginosvm.features.vm.snapshot.service import require_keepable_snapshots
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of, excluded_disks, has_only_shared_disks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_DISKS: Final = 16
Size = Annotated[int, field("Size of the disk.", ge=1, le=65536, flag="size", unit="GiB")]
Number = Annotated[
    int,
    field(
        "Number of the disk, as shown by `vm show`; the first one is 0.",
        flag="disk-number",
        former_flag="number",
        ge=0,
        le=MAX_DISKS,
    ),
]


def get_changeable_vm(tx: Tx, vm: str, what: Message) -> Vm:
    """Return a VM whose disks can be changed. Otherwise ``what`` completes "the VM cannot ..." in the error."""
    row = tasks.get_own_vm(tx, vm)
    _require_changeable_copies(tx, row, what)
    require_keepable_snapshots(tx, row, what)
    return row


@since(level=3, before=replicas.require_local_disks)
def _require_changeable_copies(tx: Tx, row: Vm, what: Message) -> None:
    if replicas.replica_nodes(tx, row.id) and not has_only_shared_disks(tx, row.id):
        changes.require_equal_copies(tx, row)


@since(level=3, before=legacy.get_vm_for_disk_change)
def get_vm_for_change(tx: Tx, vm: str) -> Vm:
    """Return a VM whose disks can be added, enlarged or removed."""
    row = tasks.get_own_vm(tx, vm)
    _require_changeable_copies(tx, row, phrase("have its disks changed"))
    return row


@since(level=3, before=legacy.require_growable)
def _require_growable(tx: Tx, row: Vm, disk: Disk) -> None:
    """Accept a disk in any kind of pool."""


def free_number(tx: Tx, row: Vm) -> int:
    """Return the number for a further disk. Raises Conflict ``too-many-devices``."""
    number = min(set(range(MAX_DISKS + 1)) - {disk.n for disk in disks_of(tx, row.id)})
    if number == MAX_DISKS:
        raise Conflict(
            "too-many-devices",
            phrase("VM {name} has {max_disks} disks, which is the limit", name=row.name, max_disks=MAX_DISKS),
        )
    return number


@action(
    "POST /v1/vms/{vm}/disks",
    cli="vm disk add",
    permission="vm.change",
    summary="Add an empty disk to a VM",
    audit="add a disk to VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm vm disk create web01 --size 100",),
)
class AddDisk(Command, frozen=True, kw_only=True):
    """A running guest gets the disk at once. `vm reboot` is needed for a SATA disk, and after about four devices were
    added to the running guest."""

    vm: VmRef
    size_gb: Size
    pool: Annotated[str, field("Storage pool; empty: the pool of the first disk.", resource="pool", max_length=63)] = ""

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm_for_change(tx, self.vm)
        number, pool = free_number(tx, row), storage.get_pool(tx, self.pool or disks_of(tx, self.vm)[0].pool)
        clear_text.note_copy(tx, self.vm, clear_text.DISK, [pool.id])
        return tasks.start_task(tx, row, disk_changes(tx, row).add(number, pool, self.size_gb * GIB))


@action(
    "POST /v1/vms/{vm}/disks/resize",
    cli="vm disk resize",
    permission="vm.change",
    summary="Enlarge a disk of a VM",
    audit="enlarge disk {number} of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    examples=("girginosvm vm disk set web01 --size 120",),
)
class GrowDisk(Command, frozen=True, kw_only=True):
    """A running guest sees the new size at once. cloud-init enlarges the root file system at the next boot."""

    vm: VmRef
    size_gb: Size
    number: Number = 0

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm_for_change(tx, self.vm)
        disk, size_bytes = get_disk(tx, row, self.number), self.size_gb * GIB
        if size_bytes < disk.size_bytes:
            detail = phrase(
                "the disk has {size_bytes} and cannot be made smaller", size_bytes=format_size(disk.size_bytes)
            )
            raise Invalid("disk-too-small", detail, errors=(field_error("/size_gb", detail),))
        _require_growable(tx, row, disk)
        return tasks.start_task(tx, row, disk_changes(tx, row).grow(disk, size_bytes))


@action(
    "POST /v1/vms/{vm}/disks/settings",
    cli="vm disk set",
    permission="vm.change",
    summary="Leave a disk out of backups, or back it up again",
    audit="change disk {number} of VM {vm}",
    response=dict[str, bool],
    levels=(4,),
    examples=("girginosvm vm disk set web01 --disk-number 1 --no-backup",),
)
class ChangeDisk(Command, frozen=True, kw_only=True):
    """The change applies from the next backup on. A restore in place keeps an excluded disk, and a VM that is created
    from a backup does not have that disk. The first disk is always backed up."""

    vm: VmRef
    number: Number
    backup: Annotated[bool | None, field("Include this disk in backups of the VM.")] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        row = get_vm(tx, self.vm)
        was_on = get_disk(tx, row, self.number).n not in excluded_disks(tx, row.id)
        if self.backup in (None, was_on):
            return {"backup": was_on}
        if row.adopted or self.number == 0:
            detail = phrase("the first disk of a VM, and the disks of an adopted VM, cannot be left out of backups")
            raise Conflict("disk-unsupported", detail)
        rows.set_backup(tx, row.id, self.number, is_on=not was_on)
        kind = "vm.disk-excluded" if was_on else "vm.disk-included"
        tx.event(kind, "vm", row.id, event_text(kind, name=row.name, number=self.number))
        return {"backup": not was_on}


@action(
    "POST /v1/vms/{vm}/disks/remove",
    cli="vm disk rm",
    permission="vm.change",
    summary="Remove a disk from a VM; it is kept without --purge",
    audit="remove disk {number} of VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(2,),
    destructive=True,
    preview_path="/v1/vms/{vm}",
    examples=("girginosvm vm disk delete web01 --disk-number 1",),
)
class DetachDisk(Command, frozen=True, kw_only=True):
    """Unmount the disk in the guest first. The disk is also removed from each snapshot of the VM. `storage disk list`
    shows the disks that were kept, and `vm disk attach` gives one to a VM."""

    vm: VmRef
    number: Number
    purge: Annotated[bool, field("Also delete the disk, with all data on it.")] = False

    def apply(self, tx: Tx) -> OperationStarted:
        row = get_vm_for_change(tx, self.vm)
        if get_disk(tx, row, self.number).n == 0:
            hint = phrase("to replace it: girginosvm vm rebuild {name}", name=row.name)
            raise Conflict("disk-unsupported", phrase("the first disk of a VM cannot be removed"), hint=hint)
        return tasks.start_task(tx, row, disk_changes(tx, row).remove(self.number, purge=self.purge))
