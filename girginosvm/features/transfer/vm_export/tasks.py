"""The tasks that copy the disks of a VM. An image or an export gets its row only when its files are complete."""

from __future__ import annotations

from typing import ClassVar, Final

from girginosvm.core.texts.messages import event_text
from girginosvm.features.storage.image import local_images
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.image.service import IMAGE_TASK, set_platform
from girginosvm.features.transfer.vm_export.records import ExportType
from girginosvm.features.vm.pause.records import shown_consistency
from girginosvm.features.vm.vm.options import get_options, platform_of
from girginosvm.features.vm.vm.records import Vm
from girginosvm.features.vm.vm.tasks import Task, TaskResult
from girginosvm.state.tx import Tx

_KEPT_MS: Final = 24 * 3_600_000


class ImageTask(Task, frozen=True, kw_only=True):
    """Makes an image of a disk. ``node`` and ``customer`` are those that the VM had at the request."""

    kind: ClassVar[str] = IMAGE_TASK
    is_cancellable: ClassVar[bool] = True

    image: str
    name: str
    disk: int
    node: str
    customer: str

    def complete(self, tx: Tx, vm: Vm, result: TaskResult) -> bool:
        if result and find_image(tx, self.image) is None:
            file = local_images.ImageFile(
                self.image, str(result["sha256"]), int(result["size_bytes"]), int(result["virtual_bytes"])
            )
            name = local_images.add_image(
                tx, file, vm.node, name=self.name, origin=f"vm:{vm.name}", firmware=vm.firmware, customer=self.customer
            )
            set_platform(tx, self.image, **platform_of(get_options(tx, vm.id)))
            tx.event("vm.image-created", "vm", vm.id, event_text("vm.image-created", image=name, name=vm.name))
        return False

    def cancel(self, tx: Tx, vm: Vm) -> None:
        local_images.discard_file(tx, self.image, self.node)


class ExportTask(Task, frozen=True, kw_only=True):
    """Writes the files of an export. ``disks`` has the numbers of the disks in it."""

    kind: ClassVar[str] = "vm.export"
    is_cancellable: ClassVar[bool] = True

    export: str
    type: ExportType
    disks: tuple[int, ...]
    file: str

    def complete(self, tx: Tx, vm: Vm, result: TaskResult) -> bool:
        tx.insert(
            "vm_export",
            id=self.export,
            created_index=tx.index,
            vm=vm.id,
            node=vm.node,
            type=self.type,
            file=self.file,
            size_bytes=result["size_bytes"],
            consistency=shown_consistency(tx, vm.id, str(result["consistency"])),
            created_at_ms=tx.log_time_ms,
            expires_at_ms=tx.log_time_ms + _KEPT_MS,
        )
        tx.event("vm.exported", "vm", vm.id, event_text("vm.exported", name=vm.name, file=self.file))
        return False
