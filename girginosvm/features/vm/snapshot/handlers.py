"""Creates, reverts, deletes and copies snapshots on the VM's host."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import Firmware, VolumeSpec
from girginosvm.core.host.pool_paths import format_of
from girginosvm.core.host.vm_types import SnapshotSpec
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.pool.service import pool_capacity
from girginosvm.features.vm.snapshot.changed_disks import later_disks
from girginosvm.features.vm.snapshot.clone import CopyDisksTask
from girginosvm.features.vm.snapshot.commands import CreateSnapshotTask, DeleteSnapshotsTask, RevertSnapshotTask
from girginosvm.features.vm.snapshot.parts import result_key
from girginosvm.features.vm.snapshot.raw_disks import Capture, remove_copies
from girginosvm.features.vm.snapshot.takeovers import DropSnapshotTask
from girginosvm.features.vm.snapshot.volumes import MEMORY, InstantCopy, SnapshotVolume, instant_copies, volumes_of
from girginosvm.features.vm.vm.capacity import require_space
from girginosvm.features.vm.vm.desired_state import DesiredVm
from girginosvm.features.vm.vm.on_host import plan as plans
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.tasks import TaskResult
from girginosvm.state.reader import Reader


def _spec(work: TaskContext, snapshot: str, memory_path: str = "") -> SnapshotSpec:
    """Describe what a snapshot has inside the disks of the VM."""
    disks = tuple(disk_spec(work.vm, disk) for disk in work.vm.disks if disk.keeps_snapshots)
    memory_path = memory_path and work.node.host_path(memory_path)
    return SnapshotSpec(vm=work.vm.id, id=snapshot, disks=disks, memory_path=memory_path)


async def _spec_to_read(work: TaskContext, snapshot: str, memory_path: str = "") -> SnapshotSpec:
    """Describe a snapshot with its volumes, and without the disks that were added after it."""
    later, volumes = await work.node.read(
        lambda reader: (later_disks(reader, work.vm.id, snapshot), volumes_of(reader, work.vm.id, snapshot))
    )
    disks = [disk for disk in work.vm.disks if disk.number not in later]
    return replace(
        _spec(work, snapshot, memory_path),
        disks=tuple(disk_spec(work.vm, disk) for disk in disks),
        sizes={disk.path: disk.size_bytes for disk in disks},
        volumes=_sources(work, (volume for volume in volumes.values() if volume.n != MEMORY)),
    )


def _sources(work: TaskContext, volumes: Iterable[SnapshotVolume | InstantCopy]) -> dict[str, VolumeSpec]:
    """Describe volumes for the driver, by the path of the disk that each belongs to."""
    return {
        work.vm.disk(volume.n).path: VolumeSpec(
            path=work.node.host_path(volume.path), format=format_of(volume.path), size_bytes=volume.size_bytes
        )
        for volume in volumes
    }


async def _load_copies(work: TaskContext, snapshot: str) -> list[InstantCopy]:
    return await work.node.read(lambda reader: instant_copies(reader, work.vm.id, snapshot))


async def _create(work: TaskContext, spec: SnapshotSpec, *, asks_standby: bool) -> TaskResult:
    """Capture all disks at one moment, in place of what an earlier attempt has left."""
    copies = await _load_copies(work, spec.id)
    if not copies:
        return {"consistency": await work.node.host.snapshots.create(spec)}
    await remove_copies(work.node, copies)
    capture = Capture(work, spec.id, copies, asks_standby=asks_standby)
    consistency = await work.node.host.snapshots.create(spec, capture)
    return {"consistency": consistency, "is_on_standby": int(capture.is_on_standby)}


@contextlib.contextmanager
def explaining_full_pool(work: TaskContext, consequence: Message | str) -> Iterator[None]:
    """Turn an error about a full file system into HostError ``disk-full``.

    QEMU, libvirt and qemu-img report a full file system only in the texts of their errors.
    """
    try:
        yield
    except HostError as error:
        if "No space left" not in error.detail and "Disk quota" not in error.detail:
            raise
        pools = sorted({disk.pool for disk in work.vm.disks})  # the error does not say which of them
        raise HostError(
            "disk-full",
            phrase("the storage pool {pool} is full; {consequence}", pool=" | ".join(pools), consequence=consequence),
        ) from error


async def require_pools(work: TaskContext, _: object) -> None:
    """Raise HostError if a pool of the VM's disks is not mounted."""
    for pool in sorted({disk.pool for disk in work.vm.disks if disk.pool}):
        await work.node.host.volumes.observe(pool)


def _available_bytes(reader: Reader, work: TaskContext) -> dict[int, int]:
    """Return how much the pool of each disk after the first can still reserve. Raises the problem of a pool."""
    return {disk.n: require_space(reader, work.node.node, disk.pool, 0) for disk in disks_of(reader, work.vm.id)[1:]}


async def _measure_disks(work: TaskContext, task: CreateSnapshotTask) -> dict[int, int]:
    """Return the size of the data in each disk, by its number. Raises HostError if a pool cannot reserve that much."""
    available = await work.node.read(lambda reader: _available_bytes(reader, work))
    available[work.vm.disks[0].number] = task.available_bytes
    used: dict[int, int] = {}
    paths = {disk.number: disk.path for disk in work.vm.disks}
    paths |= {copy.n: work.node.host_path(copy.origin) for copy in await _load_copies(work, task.id)}
    for pool in sorted({disk.pool for disk in work.vm.disks}):
        allocated = {volume.path: volume.allocated_bytes for volume in await work.node.host.volumes.observe(pool)}
        here = {d.number: min(d.size_bytes, allocated.get(paths[d.number], 0)) for d in work.vm.disks if d.pool == pool}
        needed_bytes, available_bytes = sum(here.values()), available.get(min(here), 0)
        if needed_bytes > available_bytes:
            sizes = phrase(
                "{allocated_bytes}, and its pool has {available_bytes} left",
                allocated_bytes=format_size(needed_bytes),
                available_bytes=format_size(available_bytes),
            )
            raise HostError("pool-full", phrase("no snapshot was created: it can grow to {sizes}", sizes=sizes))
        used |= here
    return used


def _has_room_on_standby(reader: Reader, work: TaskContext, used: dict[int, int]) -> bool:
    """Return whether the VM has a standby node whose pools can reserve the data of its disks."""
    standby, needs = replicas.other_node(reader, work.vm.id, work.node.node), Counter[str]()
    for disk in disks_of(reader, work.vm.id):
        needs[disk.pool] += used[disk.n]
    spaces = ((pool_capacity(reader, pool).nodes.get(standby), size) for pool, size in needs.items())
    return all(space is not None and space.available_bytes >= size for space, size in spaces)


async def create_snapshot(work: TaskContext, task: CreateSnapshotTask) -> TaskResult:
    """Create a snapshot, and return its consistency and the space to book."""
    used = await _measure_disks(work, task)
    inside = {disk.number for disk in work.vm.disks if disk.keeps_snapshots}
    shares = {result_key(number): size for number, size in used.items() if size and (number or number not in inside)}
    asks_standby = await work.node.read(lambda reader: _has_room_on_standby(reader, work, used))
    if task.memory_path:
        await work.show(message("step.saving-memory"))
    with explaining_full_pool(work, phrase("no snapshot was created")):
        result = await _create(work, _spec(work, task.id, task.memory_path), asks_standby=asks_standby)
    return {**result, "allocated_bytes": sum(used[number] for number in inside), **shares}


async def remove_new_snapshot(work: TaskContext, task: CreateSnapshotTask) -> None:
    """Remove what exists of a snapshot that has failed or was cancelled."""
    await work.node.host.snapshots.delete(_spec(work, task.id, task.memory_path))


async def _drop(work: TaskContext, task: DropSnapshotTask) -> None:
    await work.node.host.snapshots.delete(_spec(work, task.id))


async def _revert(work: TaskContext, task: RevertSnapshotTask) -> None:
    await work.wait_for_disks()
    spec = replace(await _spec_to_read(work, task.id, task.memory_path), domain=work.steps.domain_spec(work.vm))
    if spec.volumes:
        await work.show(message("step.copying-disks"))
    await work.node.host.snapshots.revert(spec)


async def _delete(work: TaskContext, task: DeleteSnapshotsTask) -> None:
    if any(task.memory_paths.values()):  # a running guest has its disks open, also if their pool is not mounted
        await work.node.host.volumes.observe(work.vm.disks[0].pool)
    for snapshot, memory_path in task.memory_paths.items():
        with explaining_full_pool(work, phrase("deleting a snapshot needs a little free space too")):
            await work.node.host.snapshots.delete(_spec(work, snapshot, memory_path))


async def _copy_firmware_state(work: TaskContext, clone: DesiredVm) -> None:
    """The clone is defined first: libvirt then chooses its files, and the deletion of a failed clone finds them."""
    if clone.firmware == work.vm.firmware == Firmware.UEFI or clone.options.tpm:
        await work.steps.run(clone, plans.Define("it gets the UEFI variables and the TPM of its source"))
        await work.node.host.firmware.copy(work.vm.id, clone.id)
        await work.steps.report_firmware(clone)


async def _load_clone(work: TaskContext, task: CopyDisksTask) -> DesiredVm:
    return await work.node.read(lambda reader: desired_vm(reader, work.node, task.clone))


async def _copy_disks(work: TaskContext, task: CopyDisksTask) -> None:
    snapshots, spec = work.node.host.snapshots, await _spec_to_read(work, task.snapshot)
    clone, step = await _load_clone(work, task), message("step.copying-disks")
    with explaining_full_pool(work, phrase("no clone was created")):
        if task.is_temporary:
            await _create(work, _spec(work, task.snapshot), asks_standby=False)
            spec = replace(spec, volumes=_sources(work, await _load_copies(work, task.snapshot)))
        await _copy_firmware_state(work, clone)
        async with contextlib.AsyncExitStack() as copying:
            if task.snapshot:
                await copying.enter_async_context(work.beside_guest(step))
            else:  # a guest would change the disks that are read
                await work.show(step)
            for source, target in zip(spec.disks, clone.disks, strict=True):
                await work.steps.run(clone, plans.EnsureVolume(target))
                await snapshots.export(task.snapshot, source, disk_spec(clone, target), spec.volumes.get(source.path))


async def _remove_copies(work: TaskContext, task: CopyDisksTask) -> None:
    """The copies may have filled the pool, and deleting the temporary snapshot needs space."""
    for disk in (await _load_clone(work, task)).disks:
        with contextlib.suppress(HostError):  # the deletion of the clone tries it again
            await work.node.host.volumes.remove(disk.path)


async def _remove_temporary_snapshot(work: TaskContext, task: CopyDisksTask) -> None:
    if task.is_temporary:
        await work.node.host.snapshots.delete(_spec(work, task.snapshot))
        await remove_copies(work.node, await _load_copies(work, task.snapshot))


HANDLERS: Final[dict[type, object]] = {
    CreateSnapshotTask: TaskHandler(create_snapshot, check=require_pools, undo=remove_new_snapshot),
    RevertSnapshotTask: TaskHandler(_revert),
    DeleteSnapshotsTask: TaskHandler(_delete),
    DropSnapshotTask: TaskHandler(_drop),
    CopyDisksTask: TaskHandler(
        _copy_disks, check=require_pools, undo=_remove_copies, clean_up=_remove_temporary_snapshot
    ),
}
