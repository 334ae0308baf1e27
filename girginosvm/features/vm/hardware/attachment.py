"""The command that gives a retained disk to a VM, as it is or as a copy (docs/adr/0068-disks-that-change-owner.md)."""

from typing import Annotated

from msgspec.structs import replace

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, InUse, Invalid, NotFound, SafetyCheckFailed, Unavailable, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.commands import get_retained_disk
from girginosvm.features.storage.pool.records import RetainedDisk
from girginosvm.features.vm.disk_change import service as changes
from girginosvm.features.vm.disk_change.tasks import AddReplicatedDisk
from girginosvm.features.vm.hardware import disks
from girginosvm.features.vm.snapshot.changed_disks import record_added_disk
from girginosvm.features.vm.snapshot.former_disks import replace_some_disks
from girginosvm.features.vm.snapshot.service import require_no_snapshots
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_pools_for_standby
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx


def _log_attachment(tx: Tx, vm: Vm, number: int, path: str) -> None:
    tx.event("vm.disk-attached", "vm", vm.id, event_text("vm.disk-attached", name=vm.name, number=number, path=path))


class ReuseDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Attaches a disk as it is. It has left the retained disks with the request, and returns if the work fails."""

    kind = "vm.disk-attach"

    number: int
    retained: RetainedDisk

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        record_added_disk(tx, vm.id, self.number)
        _log_attachment(tx, vm, self.number, self.retained.path)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        pool = disks.get_disk(tx, vm, self.number).pool  # after a join, pool and node have other IDs
        rows.delete_disk(tx, vm.id, self.number)
        storage.put_back(tx, replace(self.retained, node=vm.node, pool=pool))


class ReplaceDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Checks a retained disk, which then takes the place of a disk of a stopped VM.

    Meanwhile it is listed in the VM's project, so that a quota refuses the request. ``retained`` is its former row.
    """

    kind = "vm.disk-replace"
    operation_kind = ReuseDiskTask.kind

    number: int
    retained: RetainedDisk
    held_disks: tuple[str]

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        path, old = self.held_disks[0], disks.get_disk(tx, vm, self.number)
        listed = storage.remove_retained_disk(tx, vm.node, path)
        if listed is None:
            raise NotFound("disk-missing", phrase("there is no retained disk {disk}", disk=path))
        kept = [disk.n for disk in disks_of(tx, vm.id) if disk.n != self.number]
        replace_some_disks(tx, vm, [_as_disk(tx, vm, self.number, listed)], kept, purge=False)
        _log_attachment(tx, vm, self.number, path)
        text = event_text("vm.disk-replaced", name=vm.name, number=self.number, path=old.path)
        tx.event("vm.disk-replaced", "vm", vm.id, text)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        if listed := storage.remove_retained_disk(tx, vm.node, self.held_disks[0]):
            storage.put_back(tx, replace(self.retained, node=vm.node, pool=listed.pool))


class CopyRetainedDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Copies a retained disk to a new one, and attaches that. ``is_copied`` is set by ``ReportDiskCopied``."""

    kind = "vm.disk-copy-attach"
    operation_kind = ReuseDiskTask.kind
    is_cancellable = True

    number: int
    held_disks: tuple[str]
    is_copied: bool = False

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        _log_attachment(tx, vm, self.number, self.held_disks[0])
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        if self.is_copied:  # the original may be gone, so the VM keeps the copy
            self.complete(tx, vm, {})
            rows.next_generation(tx, vm.id, power=tasks.kept_power(tx, vm))
        else:
            tasks.discard_volume(tx, vm, disks.get_disk(tx, vm, self.number))
            rows.delete_disk(tx, vm.id, self.number)


class ReplicateRetainedDiskTask(AddReplicatedDisk, frozen=True, kw_only=True):
    """Adds a replicated disk, and copies a retained one to it through DRBD before the VM gets it."""

    kind = "vm.replicated-disk-attach"
    operation_kind = ReuseDiskTask.kind

    held_disks: tuple[str]

    def commit(self, tx: Tx, vm: Vm, change: int, *, is_current: bool) -> None:
        super().commit(tx, vm, change, is_current=is_current)
        storage.purge_disk(tx, vm.node, self.held_disks[0])
        _log_attachment(tx, vm, self.number, self.held_disks[0])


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
        if self.replace is not None:
            return _start_replacement(tx, row, self.replace, retained)
        number, pool = disks.free_number(tx, row), storage.get_pool(tx, self.pool or retained.pool)
        held = (retained.path,)
        if replicas.uses_replicas(tx, row.id):
            backing = changes.begin_new_disk(tx, row, number, pool=pool.id, size_bytes=retained.size_bytes)
            return tasks.start_task(tx, row, ReplicateRetainedDiskTask(number=number, backing=backing, held_disks=held))
        if self.pool or _needs_copy(tx, retained):
            disks.insert_empty_disk(tx, row, number, pool, retained.size_bytes)
            return tasks.start_task(tx, row, CopyRetainedDiskTask(number=number, held_disks=held))
        storage.remove_retained_disk(tx, row.node, retained.path)
        rows.insert_disk(tx, _as_disk(tx, row, number, retained))
        return tasks.start_task(tx, row, ReuseDiskTask(number=number, retained=retained))


def _needs_copy(tx: Tx, disk: RetainedDisk) -> bool:
    """Return whether a disk has another format than its pool, or depends on an image that the cluster lacks."""
    has_lost_image = bool(disk.image) and find_image(tx, disk.image) is None
    return has_lost_image or format_of(disk.path) != storage.get_pool(tx, disk.pool).kind.format


def _as_disk(tx: Tx, vm: Vm, number: int, retained: RetainedDisk) -> Disk:
    image = find_image(tx, retained.image)
    return Disk(
        vm=vm.id,
        n=number,
        pool=retained.pool,
        path=retained.path,
        format=format_of(retained.path),
        size_bytes=retained.size_bytes,
        image=retained.image,
        image_format=image.format if image else "",
        full_copy=image is None,
    )


def _start_replacement(tx: Tx, vm: Vm, number: int, retained: RetainedDisk) -> OperationStarted:
    old = disks.get_disk(tx, vm, number)
    if replicas.uses_replicas(tx, vm.id):
        detail = phrase("a retained disk cannot replace a replicated one")
        raise Conflict("disk-unsupported", detail, hint=f"girginosvm ha unprotect {vm.name}")
    if tasks.has_guest(tx, vm.id) or tasks.kept_power(tx, vm) == "on":
        raise not_off(vm.name)
    if _needs_copy(tx, retained):
        detail = phrase("{path} can be used only as a copy", path=retained.path)
        hint = phrase(
            "attach it as an additional disk, which copies it; then remove that disk from the VM without "
            "--purge, and repeat this command with the retained copy"
        )
        raise Conflict("disk-unsupported", detail, hint=hint)
    if old.pool != retained.pool or old.size_bytes > retained.size_bytes:
        require_no_snapshots(tx, vm, phrase("get a smaller disk, or one in another pool,"))
    storage.remove_retained_disk(tx, vm.node, retained.path)
    rows.retain_disk(tx, vm, _as_disk(tx, vm, number, retained))
    return tasks.start_task(tx, vm, ReplaceDiskTask(number=number, retained=retained, held_disks=(retained.path,)))


def not_off(name: str) -> Conflict:
    """Return the error for a VM whose guest may use the disk that is to be replaced."""
    detail = phrase("cannot replace a disk of VM {name}: it is not off", name=name)
    return Conflict("vm-running", detail, hint=phrase("shut it down first: girginosvm vm stop {name}", name=name))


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
