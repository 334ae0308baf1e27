"""The command that gives a retained disk to a VM, as it is or as a copy (docs/adr/0068-disks-that-change-owner.md)."""

from typing import Annotated

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, Invalid, SafetyCheckFailed, Unavailable, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.commands import get_retained_disk
from girginosvm.features.storage.pool.records import RetainedDisk
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.hardware import disks
from girginosvm.features.vm.hardware.disk_changes import disk_changes
from girginosvm.features.vm.hardware.disk_tasks import CopyRetainedDiskTask, get_disk
from girginosvm.features.vm.snapshot.changed_disks import record_added_disk
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.capacity import require_pools_for_standby
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vms/{vm}/disks/attach",
    cli="vm disk attach",
    permission="disk.attach",
    summary="Give a retained disk to a VM",
    audit="attach disk {disk} to VM {vm}",
    response=OperationStarted,
    status=202,
    levels=(3, 4),
    examples=(
        "girginosvm vm disk attach web01 --retained-disk /var/lib/girginosvm/storage/ID-1.qcow2",
        "girginosvm vm disk attach web01 --retained-disk /var/lib/girginosvm/storage/ID-0.qcow2 --replace-disk 0",
    ),
)
class AttachDisk(Command, frozen=True, kw_only=True):
    """`storage disk list` shows the retained disks. The VM may be running, and must be on the node of a local disk.
    Snapshots of the former VM inside the disk are deleted. With `--pool`, and for a replicated VM, the disk is copied,
    and the original is deleted when the copy is complete. With `--replace-disk`, the disk replaces a disk of a stopped
    VM, and the replaced disk is retained. The VM keeps its present UEFI variables and TPM, so a disk whose encryption
    is bound to other UEFI variables or another TPM asks for its recovery key."""

    vm: VmRef
    disk: Annotated[
        str,
        field(
            "Retained disk, by ID or path.",
            flag="retained-disk",
            former_flag="disk",
            resource="disk",
            min_length=1,
            max_length=400,
        ),
    ]
    pool: Annotated[
        str, field("Storage pool to copy it to; empty: it stays where it is.", resource="pool", max_length=63)
    ] = ""
    other_customer: Annotated[bool, field("Allow a disk that is not known to belong to the VM's customer.")] = False
    replace: Annotated[
        disks.Number | None,
        field(
            "Number of the disk to replace; the first disk is 0.",
            flag="replace-disk",
            former_flag="replace",
            since=2,
        ),
    ] = None

    def validate(self) -> None:
        if self.pool and self.replace is not None:
            detail = phrase("a disk that replaces another one stays in its storage pool; leave out --pool")
            raise Invalid("body-invalid", detail, errors=(field_error("/pool", detail),))

    def apply(self, tx: Tx) -> OperationStarted:
        row, retained = disks.get_vm_for_change(tx, self.vm), get_retained_disk(tx, self.disk)
        _require_usable(tx, row, retained)
        if not self.other_customer:
            _require_same_customer(tx, row, retained)
        require_pools_for_standby(tx, row, [self.pool or retained.pool])
        clear_text.note_copy(tx, self.vm, clear_text.DISK, [self.pool or retained.pool])
        way = disk_changes(tx, row)
        if self.replace is not None:
            return tasks.start_task(tx, row, way.replace(get_disk(tx, row, self.replace), retained))
        number, pool = disks.free_number(tx, row), storage.get_pool(tx, self.pool or retained.pool)
        return tasks.start_task(tx, row, way.attach(number, retained, pool, as_copy=bool(self.pool)))


def disk_in_use(path: str, vm_name: str) -> InUse:
    """Return the error for a retained disk that a VM has after all."""
    return InUse("disk-taken", phrase("{path} is a disk of VM {name}", path=path, name=vm_name))


def _require_usable(tx: Tx, vm: Vm, disk: RetainedDisk) -> None:
    if not disk.pool:  # its format is not known, and a guest can make a raw disk look like any other
        detail = phrase("cannot attach {path}: it is outside all storage pools", path=disk.path)
        raise SafetyCheckFailed("disk-outside-pools", detail, hint=f"girginosvm image upload NAME --file {disk.path}")
    if disk.path.endswith(".memory"):
        raise Conflict("disk-unsupported", phrase("{path} is saved memory, not a disk", path=disk.path))
    is_shared = kind_of(disk.path).reach == "cluster"
    if disk.node != vm.node and not is_shared:
        node = nodes.node_name(tx, disk.node)
        detail = phrase("the disk is on node {node}, and VM {name} is not", node=node, name=vm.name)
        raise Conflict("disk-elsewhere", detail, hint=f"girginosvm vm migrate {vm.name} --node {node}")
    if user := tx.value(
        "SELECT name FROM vm JOIN vm_disk ON vm_disk.vm = vm.id WHERE path = ? AND (node = ? OR ?) "
        "ORDER BY vm.id LIMIT 1",
        (disk.path, disk.node, int(is_shared)),
    ):
        raise disk_in_use(disk.path, user)
    if tx.one("SELECT 1 FROM disk_client WHERE state = 'fencing' AND pool = ? AND NOT has_ended LIMIT 1", (disk.pool,)):
        detail = phrase("cannot attach {path} yet: a failed host may still write to its pool", path=disk.path)
        raise Unavailable("disk-not-fenced", detail, retry_after_s=5)


def _require_same_customer(tx: Tx, vm: Vm, disk: RetainedDisk) -> None:
    if customer_of_project(tx, disk.project) != customer_of_project(tx, vm.project):
        detail = phrase(
            "the disk of the former VM {former} is not known to belong to the same customer as VM {name}",
            former=disk.vm_name,
            name=vm.name,
        )
        raise SafetyCheckFailed("disk-of-other-customer", detail, hint="--other-customer")


@action(
    "POST /v1/vms/{vm}/disks/attach/report",
    permission="vm.report",
    summary="Report that a retained disk was copied for a VM",
    audit="report the copy of a retained disk for VM {vm}",
    response=dict[str, str],
    levels=(3,),
)
class ReportDiskCopied(Command, frozen=True, kw_only=True):
    """The guest gets the disk only after this entry, so that no repeated copy overwrites what it has written."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    task: Annotated[int, field("Log index of the request.", ge=0)]

    def apply(self, tx: Tx) -> dict[str, str]:
        task = tasks.get_running_task(tx, self.vm, self.node, self.task)
        if isinstance(task, CopyRetainedDiskTask) and not task.is_copied:
            get_vm(tx, self.vm, allow_deleting=False)
            tasks.update_task(tx, self.vm, replace(task, is_copied=True))
            record_added_disk(tx, self.vm, task.number)
            storage.purge_disk(tx, self.node, task.held_disks[0])
        return {"vm": self.vm}
