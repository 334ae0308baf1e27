"""The command with which a node reports what an adopted VM consists of."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_pool
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.options import VmOptions, store_options
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of, nics_of
from girginosvm.state.tx import Tx


class AdoptedDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk of an adopted VM. ``image``: the ID of the image in its backing chain, or empty.

    For a disk that girginosvm has created, ``pool``, ``path`` and ``own_number`` are what it had then.
    """

    number: int
    size_bytes: int
    image: str = ""
    pool: str = ""
    path: str = ""
    own_number: int = 0


@action(
    "POST /v1/vms/{vm}/adoption/report",
    permission="vm.report",
    summary="Report the disks and settings of an adopted VM",
    audit="report the disks and settings of VM {vm}",
    response=dict[str, bool],
    levels=(3,),
)
class ReportAdoptedVm(Command, frozen=True, kw_only=True):
    """The images that its disks need can no longer be deleted. A VM that girginosvm has created becomes an ordinary one
    again, if the cluster has its pools, images and networks."""

    vm: Annotated[str, field("ID of the VM.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    disks: Annotated[tuple[AdoptedDisk, ...], field("Its disks.", max_length=64)]
    options: Annotated[VmOptions | None, field("Its settings, if girginosvm has created all of it.")] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        nodes.require_own_node(tx, self.node)
        row = tx.load_one(Vm, "SELECT * FROM vm WHERE id = ? AND node = ? AND adopted = 1", (self.vm, self.node))
        if row is None:
            return {"ordinary": False}
        for disk in self.disks:
            self._record_disk(tx, disk)
        if self.options is None or not self._has_all_parts(tx, row, self.options):
            return {"ordinary": False}
        self._make_ordinary(tx, row, self.options)
        return {"ordinary": True}

    def _record_disk(self, tx: Tx, disk: AdoptedDisk) -> None:
        if disk.size_bytes > 0:
            rows.resize_disk(tx, self.vm, disk.number, disk.size_bytes)
        if image := find_image(tx, disk.image):
            tx.execute(
                "UPDATE vm_disk SET image = ?, image_format = ?, full_copy = 0 WHERE vm = ? AND n = ?",
                (image.id, image.format, self.vm, disk.number),
            )
            images.request_copy(tx, image.id, self.node)  # the node finds that it has the file

    def _has_all_parts(self, tx: Tx, row: Vm, options: VmOptions) -> bool:
        needed_images = filter(None, (*options.isos, *(disk.image for disk in self.disks)))
        return (
            not row.deletion
            and [disk.number for disk in self.disks] == [disk.n for disk in disks_of(tx, row.id)]
            and all(disk.size_bytes > 0 and find_pool(tx, disk.pool) for disk in self.disks)
            and all(find_image(tx, image) for image in needed_images)
            and all(nic.network for nic in nics_of(tx, row.id))
        )

    def _make_ordinary(self, tx: Tx, row: Vm, options: VmOptions) -> None:
        """Record the VM as its creation did. It keeps its generation, so its domain is not defined again now."""
        before: list[Disk] = disks_of(tx, row.id)
        for disk in before:
            rows.delete_disk(tx, row.id, disk.n)
        for disk, own in zip(before, self.disks, strict=True):
            storage.remove_retained_disk(tx, row.node, own.path)
            rows.insert_disk(tx, msgspec.structs.replace(disk, n=own.own_number, pool=own.pool, path=own.path))
        image = find_image(tx, self.disks[0].image)
        rows.update_vm(tx, row.id, adopted=0, image=image.id if image else "", image_name=image.name if image else "")
        store_options(tx, row.id, options)
        for iso in options.isos:
            images.request_copy(tx, iso, row.node)
        tx.event("vm.recognized", "vm", row.id, event_text("vm.recognized", name=row.name))
