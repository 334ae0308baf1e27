"""Commands that add, enlarge and remove disks of a VM.

The space of a disk is booked with the request, and released if the work on the host fails.
"""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.units import GIB, format_size
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.disk_change import service as changes
from girginosvm.features.vm.disk_change.tasks import AddReplicatedDisk, GrowReplicatedDisk, RemoveReplicatedDisk
from girginosvm.features.vm.hardware import legacy
from girginosvm.features.vm.migration.disks import target_path
from girginosvm.features.vm.snapshot import changed_disks
from girginosvm.features.vm.snapshot.service import require_keepable_snapshots
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_pools_for_standby, require_space
from girginosvm.features.vm.vm.options import forget_removed_disks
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


def get_disk(tx: Tx, row: Vm, number: int) -> Disk:
    """Return a disk of a VM. Raises NotFound ``disk-missing``."""
    disk = tx.load_one(Disk, "SELECT * FROM vm_disk WHERE vm = ? AND n = ?", (row.id, number))
    if disk is None:
        hint = phrase("girginosvm vm show {name} lists its disks", name=row.name)
        raise NotFound(
            "disk-missing", phrase("VM {name} has no disk {number}", name=row.name, number=number), hint=hint
        )
    return disk


def free_number(tx: Tx, row: Vm) -> int:
    """Return the number for a further disk. Raises Conflict ``too-many-devices``."""
    number = min(set(range(MAX_DISKS + 1)) - {disk.n for disk in disks_of(tx, row.id)})
    if number == MAX_DISKS:
        raise Conflict(
            "too-many-devices",
            phrase("VM {name} has {max_disks} disks, which is the limit", name=row.name, max_disks=MAX_DISKS),
        )
    return number


def insert_empty_disk(tx: Tx, row: Vm, number: int, pool: Pool, size_bytes: int) -> None:
    """Book a further disk, whose volume a task has to create."""
    require_pools_for_standby(tx, row, [pool.id])
    require_space(tx, row.node, pool.id, size_bytes)
    disk_format = pool.kind.format
    disk = Disk(
        vm=row.id,
        n=number,
        pool=pool.id,
        path=target_path(pool.path, row.id, number, row.generation + 1, disk_format),
        format=disk_format,
        size_bytes=size_bytes,
        image="",
        image_format="",
        full_copy=True,
    )
    rows.insert_disk(tx, disk)


class AttachDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Creates the volume of a new disk, and attaches it if the guest is running."""

    kind = "vm.disk-add"
    follows_takeover = True  # the guest may have written to the disk
    is_cancellable = True

    number: int

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        size = format_size(get_disk(tx, vm, self.number).size_bytes)
        text = event_text("vm.disk-added", name=vm.name, number=self.number, size=size)
        tx.event("vm.disk-added", "vm", vm.id, text)
        changed_disks.record_added_disk(tx, vm.id, self.number)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        for disk in disks_of(tx, vm.id):
            if disk.n == self.number and disk.is_shared:
                tasks.discard_volume(tx, vm, disk)
        rows.delete_disk(tx, vm.id, self.number)

    def list_leftovers(self, tx: Tx, vm: Vm) -> None:
        if not (disk := get_disk(tx, vm, self.number)).is_shared:
            tasks.discard_volume(tx, vm, disk)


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
        if replicas.uses_replicas(tx, self.vm):
            backing = changes.begin_new_disk(tx, row, number, pool=pool.id, size_bytes=self.size_gb * GIB)
            return tasks.start_task(tx, row, AddReplicatedDisk(number=number, backing=backing))
        insert_empty_disk(tx, row, number, pool, self.size_gb * GIB)
        return tasks.start_task(tx, row, AttachDiskTask(number=number))


class GrowDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Enlarges the volume of a disk to the size that the disk's row has already."""

    kind = "vm.disk-resize"
    follows_takeover = True  # the volume may have grown

    number: int
    old_bytes: int

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        size = format_size(get_disk(tx, vm, self.number).size_bytes)
        text = event_text("vm.disk-enlarged", name=vm.name, number=self.number, size=size)
        tx.event("vm.disk-enlarged", "vm", vm.id, text)
        return False

    def cancel(self, tx: Tx, vm: Vm) -> None:
        rows.resize_disk(tx, vm.id, self.number, self.old_bytes)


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
        if replicas.uses_replicas(tx, self.vm):
            changes.begin_growth(tx, row, self.number, size_bytes)
            return tasks.start_task(tx, row, GrowReplicatedDisk(number=self.number, size_bytes=size_bytes))
        require_space(tx, row.node, disk.pool, size_bytes - disk.size_bytes)
        rows.resize_disk(tx, self.vm, self.number, size_bytes)
        return tasks.start_task(tx, row, GrowDiskTask(number=self.number, old_bytes=disk.size_bytes))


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


class DetachDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Detaches a disk from a running guest. The disk becomes a retained one only when that has succeeded."""

    kind = "vm.disk-remove"

    number: int
    purge: bool

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        rows.release_disk(tx, vm, get_disk(tx, vm, self.number), purge=self.purge)
        forget_removed_disks(tx, vm.id)
        changed_disks.record_removed_disk(tx, vm.id, self.number)
        tx.event("vm.disk-removed", "vm", vm.id, event_text("vm.disk-removed", name=vm.name, number=self.number))
        return True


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
        task = RemoveReplicatedDisk if replicas.uses_replicas(tx, self.vm) else DetachDiskTask
        return tasks.start_task(tx, row, task(number=self.number, purge=self.purge))
