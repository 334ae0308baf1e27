"""The tasks that add, enlarge, remove and replace a disk that is a volume of a pool, and attach retained disks."""

from msgspec.structs import replace

from girginosvm.core.errors import NotFound
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import RetainedDisk
from girginosvm.features.vm.disk_change.tasks import AddReplicatedDisk
from girginosvm.features.vm.snapshot import changed_disks
from girginosvm.features.vm.snapshot.former_disks import replace_some_disks
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.options import forget_removed_disks
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.state.tx import Tx


def get_disk(tx: Tx, row: Vm, number: int) -> Disk:
    """Return a disk of a VM. Raises NotFound ``disk-missing``."""
    disk = tx.load_one(Disk, "SELECT * FROM vm_disk WHERE vm = ? AND n = ?", (row.id, number))
    if disk is None:
        hint = phrase("girginosvm vm show {name} lists its disks", name=row.name)
        raise NotFound(
            "disk-missing", phrase("VM {name} has no disk {number}", name=row.name, number=number), hint=hint
        )
    return disk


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


def _log_attachment(tx: Tx, vm: Vm, number: int, path: str) -> None:
    tx.event("vm.disk-attached", "vm", vm.id, event_text("vm.disk-attached", name=vm.name, number=number, path=path))


def as_disk(tx: Tx, vm: Vm, number: int, retained: RetainedDisk) -> Disk:
    """Return the row that a retained disk has as a disk of a VM."""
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


class ReuseDiskTask(tasks.Task, frozen=True, kw_only=True):
    """Attaches a disk as it is. It has left the retained disks with the request, and returns if the work fails."""

    kind = "vm.disk-attach"

    number: int
    retained: RetainedDisk

    def complete(self, tx: Tx, vm: Vm, result: tasks.TaskResult) -> bool:
        changed_disks.record_added_disk(tx, vm.id, self.number)
        _log_attachment(tx, vm, self.number, self.retained.path)
        return True

    def cancel(self, tx: Tx, vm: Vm) -> None:
        pool = get_disk(tx, vm, self.number).pool  # after a join, pool and node have other IDs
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
        path, old = self.held_disks[0], get_disk(tx, vm, self.number)
        listed = storage.remove_retained_disk(tx, vm.node, path)
        if listed is None:
            raise NotFound("disk-missing", phrase("there is no retained disk {disk}", disk=path))
        kept = [disk.n for disk in disks_of(tx, vm.id) if disk.n != self.number]
        replace_some_disks(tx, vm, [as_disk(tx, vm, self.number, listed)], kept, purge=False)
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
            tasks.discard_volume(tx, vm, get_disk(tx, vm, self.number))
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
