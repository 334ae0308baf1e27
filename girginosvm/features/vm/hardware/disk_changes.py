"""How the disks of a VM are changed. Each method books a checked request, and returns the task that carries it out."""

from typing import Protocol

from girginosvm.core.errors import Conflict
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.image.records import find_image
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import Pool, RetainedDisk
from girginosvm.features.vm.disk_change import service as changes
from girginosvm.features.vm.disk_change.tasks import AddReplicatedDisk, GrowReplicatedDisk, RemoveReplicatedDisk
from girginosvm.features.vm.hardware.disk_tasks import (
    AttachDiskTask,
    CopyRetainedDiskTask,
    DetachDiskTask,
    GrowDiskTask,
    ReplaceDiskTask,
    ReplicateRetainedDiskTask,
    ReuseDiskTask,
    as_disk,
)
from girginosvm.features.vm.migration.disks import target_path
from girginosvm.features.vm.snapshot.service import require_no_snapshots
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import require_pools_for_standby, require_space
from girginosvm.features.vm.vm.records import Disk, Vm
from girginosvm.state.tx import Tx


class DiskChanges(Protocol):
    """The changes of the disks of one VM. Each raises the reason if its storage cannot do it, or lacks the space."""

    def add(self, number: int, pool: Pool, size_bytes: int) -> tasks.Task:
        """Add an empty disk."""

    def grow(self, disk: Disk, size_bytes: int) -> tasks.Task:
        """Enlarge a disk."""

    def remove(self, number: int, *, purge: bool) -> tasks.Task:
        """Remove a disk, and retain it without ``purge``."""

    def attach(self, number: int, retained: RetainedDisk, pool: Pool, *, as_copy: bool) -> tasks.Task:
        """Add a retained disk. With ``as_copy``, or if the VM cannot use it as it is, it is copied to ``pool``."""

    def replace(self, old: Disk, retained: RetainedDisk) -> tasks.Task:
        """Put a retained disk in the place of ``old``."""


def disk_changes(tx: Tx, vm: Vm) -> DiskChanges:
    """Return the way in which the disks of a VM are changed."""
    return _OnTwoNodes(tx, vm) if replicas.uses_replicas(tx, vm.id) else _OnOwnNode(tx, vm)


class _OnOwnNode:
    """The node of the VM changes a volume in a local or shared pool. The rows change with the request."""

    def __init__(self, tx: Tx, vm: Vm) -> None:
        self._tx, self._vm = tx, vm

    def add(self, number: int, pool: Pool, size_bytes: int) -> tasks.Task:
        _insert_empty_disk(self._tx, self._vm, number, pool, size_bytes)
        return AttachDiskTask(number=number)

    def grow(self, disk: Disk, size_bytes: int) -> tasks.Task:
        require_space(self._tx, self._vm.node, disk.pool, size_bytes - disk.size_bytes)
        rows.resize_disk(self._tx, self._vm.id, disk.n, size_bytes)
        return GrowDiskTask(number=disk.n, old_bytes=disk.size_bytes)

    def remove(self, number: int, *, purge: bool) -> tasks.Task:
        return DetachDiskTask(number=number, purge=purge)

    def attach(self, number: int, retained: RetainedDisk, pool: Pool, *, as_copy: bool) -> tasks.Task:
        tx, vm = self._tx, self._vm
        if as_copy or _needs_copy(tx, retained):
            _insert_empty_disk(tx, vm, number, pool, retained.size_bytes)
            return CopyRetainedDiskTask(number=number, held_disks=(retained.path,))
        storage.remove_retained_disk(tx, vm.node, retained.path)
        rows.insert_disk(tx, as_disk(tx, vm, number, retained))
        return ReuseDiskTask(number=number, retained=retained)

    def replace(self, old: Disk, retained: RetainedDisk) -> tasks.Task:
        tx, vm = self._tx, self._vm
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
        rows.retain_disk(tx, vm, as_disk(tx, vm, old.n, retained))
        return ReplaceDiskTask(number=old.n, retained=retained, held_disks=(retained.path,))


class _OnTwoNodes:
    """Both nodes of a replicated VM prepare the change. The rows of its disks change when both are ready."""

    def __init__(self, tx: Tx, vm: Vm) -> None:
        self._tx, self._vm = tx, vm

    def add(self, number: int, pool: Pool, size_bytes: int) -> tasks.Task:
        backing = changes.begin_new_disk(self._tx, self._vm, number, pool=pool.id, size_bytes=size_bytes)
        return AddReplicatedDisk(number=number, backing=backing)

    def grow(self, disk: Disk, size_bytes: int) -> tasks.Task:
        changes.begin_growth(self._tx, self._vm, disk.n, size_bytes)
        return GrowReplicatedDisk(number=disk.n, size_bytes=size_bytes)

    def remove(self, number: int, *, purge: bool) -> tasks.Task:
        return RemoveReplicatedDisk(number=number, purge=purge)

    def attach(self, number: int, retained: RetainedDisk, pool: Pool, *, as_copy: bool) -> tasks.Task:
        backing = changes.begin_new_disk(self._tx, self._vm, number, pool=pool.id, size_bytes=retained.size_bytes)
        return ReplicateRetainedDiskTask(number=number, backing=backing, held_disks=(retained.path,))

    def replace(self, old: Disk, retained: RetainedDisk) -> tasks.Task:
        detail = phrase("a retained disk cannot replace a replicated one")
        raise Conflict("disk-unsupported", detail, hint=f"girginosvm ha unprotect {self._vm.name}")


def not_off(name: str) -> Conflict:
    """Return the error for a VM whose guest may use the disk that is to be replaced."""
    detail = phrase("cannot replace a disk of VM {name}: it is not off", name=name)
    return Conflict("vm-running", detail, hint=phrase("shut it down first: girginosvm vm stop {name}", name=name))


def _needs_copy(tx: Tx, disk: RetainedDisk) -> bool:
    """Return whether a disk has another format than its pool, or depends on an image that the cluster lacks."""
    has_lost_image = bool(disk.image) and find_image(tx, disk.image) is None
    return has_lost_image or format_of(disk.path) != storage.get_pool(tx, disk.pool).kind.format


def _insert_empty_disk(tx: Tx, row: Vm, number: int, pool: Pool, size_bytes: int) -> None:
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
