"""These commands make an image or an export of a VM, and delete exports."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import ImageName, NameOrId, field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.image import local_images
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.transfer.vm_export.records import ExportRef, ExportType, StoredExport, get_export
from girginosvm.features.transfer.vm_export.tasks import ExportTask, ImageTask
from girginosvm.features.vm.vm.records import Vm, disks_of
from girginosvm.features.vm.vm.tasks import get_own_vm, start_task
from girginosvm.state.tx import Tx

_DiskNumber = Annotated[int, msgspec.Meta(ge=0, le=255)]


@action(
    "POST /v1/images",
    cli="image create",
    permission="image.create",
    summary="Create an image from a VM",
    audit="create image {name} from VM {vm}",
    response=dict[str, str],
    status=202,
    positionals=("name",),
    levels=(3,),
    examples=("girginosvm image create web-template --vm web-01",),
)
class CreateImage(Command, frozen=True, kw_only=True):
    """The image is a copy of one disk at one moment, with all keys and passwords on it. The VM may run. The image of a
    customer's VM is reserved for that customer."""

    name: Annotated[ImageName, field("Name of the image.")]
    vm: Annotated[NameOrId, field("The VM to copy.", resource="vm")]
    disk: Annotated[
        _DiskNumber, field("Number of the disk; 0 is the system disk.", flag="disk-number", former_flag="disk")
    ] = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_own_vm(tx, self.vm)
        _choose_disks(tx, row, self.disk)
        local_images.require_free_name(tx, self.name)
        clear_text.note_copy(tx, self.vm, clear_text.IMAGE)
        customer = customer_of_vm(tx, self.vm)
        task = ImageTask(
            image=tx.new_id(), name=self.name, disk=self.disk, node=row.node, customer=customer.id if customer else ""
        )
        return {"image": task.image, "name": self.name, "operation": start_task(tx, row, task).operation}


@action(
    "POST /v1/vms/{vm}/exports",
    cli="vm export",
    permission="vm.export",
    summary="Export a VM as OVA or qcow2",
    audit="export VM {vm}",
    response=dict[str, str],
    status=202,
    levels=(3,),
    examples=(
        "girginosvm vm export web-01 --output web-01.ova",
        "girginosvm vm export web-01 --disk-number 1 --output data.qcow2",
    ),
)
class ExportVm(Command, frozen=True, kw_only=True):
    """The node copies the disks as they are at one moment, and keeps the export for 24 hours. The VM may run."""

    vm: Annotated[NameOrId, field("VM, by name or ID.", resource="vm")]
    type: Annotated[
        ExportType,
        field(
            "An OVA contains disks and hardware settings; a qcow2 file contains one disk.",
            flag="kind",
            former_flag="type",
        ),
    ] = "ova"
    disk: Annotated[
        _DiskNumber | None,
        field("Only the disk with this number; 0 is the system disk.", flag="disk-number", former_flag="disk"),
    ] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_own_vm(tx, self.vm)
        disks = _choose_disks(tx, row, self.disk)
        if self.type == "qcow2" and len(disks) > 1:
            detail = phrase("a qcow2 file holds one disk, but VM {name} has {count}", name=row.name, count=len(disks))
            raise Conflict(
                "disk-unsupported", detail, hint=phrase("choose a disk with --disk-number, or export an OVA")
            )
        clear_text.note_copy(tx, self.vm, clear_text.EXPORT)
        stem = row.name if self.disk is None else f"{row.name}-disk{self.disk}"
        task = ExportTask(export=tx.new_id(), type=self.type, disks=disks, file=f"{stem}.{self.type}")
        return {"export": task.export, "operation": start_task(tx, row, task).operation}


@action(
    "DELETE /v1/exports/{export}",
    cli="export rm",
    permission="vm.export",
    summary="Delete an export from its node",
    audit="delete export {export}",
    response=dict[str, str],
    levels=(3,),
)
class RemoveExport(Command, frozen=True, kw_only=True):
    """Downloads that have begun are completed."""

    export: ExportRef

    def apply(self, tx: Tx) -> dict[str, str]:
        return _delete(tx, get_export(tx, self.export), "vm.export-deleted")


@action(
    "POST /v1/exports/{export}/expiry",
    permission="vm.report",
    summary="Delete an export that has expired",
    audit="expire export {export}",
    response=dict[str, str],
    levels=(3,),
)
class ExpireExport(Command, frozen=True, kw_only=True):
    """Sent by the node that has the export."""

    export: Annotated[str, field("ID of the export.", max_length=64)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_export(tx, self.export)
        nodes.require_own_node(tx, row.node)
        return _delete(tx, row, "vm.export-expired") if row.expires_at_ms <= tx.log_time_ms else {}


@action(
    "POST /v1/exports/{export}/downloads",
    permission="vm.report",
    summary="Record that an export is downloaded",
    audit="download export {export}",
    response=dict[str, str],
    levels=(3,),
)
class RecordExportDownload(Command, frozen=True, kw_only=True):
    """Sent by a node before it sends the first byte."""

    export: ExportRef

    def apply(self, tx: Tx) -> dict[str, str]:
        row = get_export(tx, self.export)
        tx.event("vm.export-downloaded", "vm", row.vm, event_text("vm.export-downloaded", file=row.file))
        return {"export": row.id}


def _choose_disks(tx: Tx, row: Vm, number: int | None) -> tuple[int, ...]:
    """Return the numbers of all disks of a VM, or only ``number``. Raises NotFound if it has no such disk."""
    chosen = tuple(disk.n for disk in disks_of(tx, row.id) if number in (None, disk.n))
    if not chosen:
        detail = phrase("VM {name} has no disk {number}", name=row.name, number=number)
        raise NotFound("disk-missing", detail, hint=f"girginosvm vm show {row.name}")
    return chosen


def _delete(tx: Tx, row: StoredExport, event: str) -> dict[str, str]:
    tx.execute("DELETE FROM vm_export WHERE id = ?", (row.id,))
    tx.event(event, "vm", row.vm, event_text(event, file=row.file))
    return {"export": row.id}
