"""What the VM's node does for the tasks that change replicated disks. The guest runs as usual while it waits."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from msgspec.structs import replace

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import disks as replica_disks
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.storage.image import service as images
from girginosvm.features.vm.disk_change.records import DiskChange, parts_of
from girginosvm.features.vm.disk_change.reports import CommitDiskChange
from girginosvm.features.vm.disk_change.service import are_prepared, require_same_nodes
from girginosvm.features.vm.disk_change.tasks import (
    AddReplicatedDisk,
    GrowReplicatedDisk,
    RemoveReplicatedDisk,
    TwoNodeTask,
)
from girginosvm.features.vm.vm.on_host.step_executor import disk_spec
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext, TaskHandler
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.25
_STEP_TIMEOUT_S: Final = 120
# Filling a volume gets an hour for the image to arrive, and the time that the slowest disk needs.
_FILL_TIMEOUT_S: Final = 3600
_MIN_BYTES_PER_S: Final = 10 * MIB
_REMOVAL_WAIT_S: Final = 15
_REMOVES_DISK: Final = """SELECT 1 FROM disk_change JOIN replica USING (vm, node) WHERE vm = ? AND removing = 0
  AND node NOT IN (SELECT node FROM node_away) LIMIT 1"""
_PROBLEMS: Final = """SELECT node, problem_code, problem FROM disk_change WHERE vm = ?1 AND created_index = ?2
  AND problem_code <> '' UNION ALL SELECT node, problem_code, problem FROM replica_found JOIN replica USING (vm, node)
  WHERE vm = ?1 AND removing = 0 AND problem_code <> '' ORDER BY node, problem_code"""


async def prepare(work: TaskContext, task: TwoNodeTask) -> None:
    """Wait until both nodes have prepared the disk, unless the VM has it already. Raises the reason if one cannot."""
    if await is_committed(work, task):
        return
    async with work.beside_guest(message("step.disk-on-both-nodes")):
        before: list[DiskChange] = []
        deadline_ms = 0
        while not are_prepared(parts := await work.node.read(partial(_load_parts, work))):
            now_ms = work.node.clock.monotonic_ms()
            if parts != before:
                fill_s = _FILL_TIMEOUT_S + parts[0].size_bytes // _MIN_BYTES_PER_S
                before, deadline_ms = parts, now_ms + 1000 * (fill_s if _is_filling(parts) else _STEP_TIMEOUT_S)
            elif now_ms > deadline_ms:
                raise HostError("replica-not-ready", phrase("the two nodes did not prepare the disk in time"))
            await asyncio.sleep(_POLL_S)
    if (replica := await _observe(work)) is None or not replica.is_in_sync:
        raise HostError("replica-not-ready", phrase("the other copy of its disks is not connected, or not up to date"))


def _is_filling(parts: list[DiskChange]) -> bool:
    """Return whether the nodes write a new volume, or the zeros with which a logical volume is extended."""
    steps = {part.step for part in parts}
    if "extend" in steps:
        return not kind_of(parts[0].backing).holds_files
    return "creating" in steps and "create" not in steps


def _load_parts(work: TaskContext, reader: Reader) -> list[DiskChange]:
    """Return the rows of the change. Raises the reason if it cannot succeed any more."""
    vm, parts = work.vm.id, parts_of(reader, work.vm.id, work.index)
    require_same_nodes(reader, vm, parts)
    for row in reader.all(_PROBLEMS, (vm, work.index)):
        detail = phrase("{node}: {problem}", node=nodes.node_name(reader, row["node"]), problem=row["problem"])
        raise HostError(row["problem_code"], detail)
    _reachable_standby(work, reader)
    return parts


def _reachable_standby(work: TaskContext, reader: Reader) -> str:
    """Return the VM's standby node, or an empty text. Raises HostError if it is unreachable."""
    standby = replicas.other_node(reader, work.vm.id, work.node.node)
    if standby in nodes.unreachable_nodes(reader):
        name = nodes.node_name(reader, standby)
        raise HostError("node-unreachable", phrase("node {node} became unreachable", node=name))
    return standby


async def wait_for_image_on_standby(work: TaskContext, image: str) -> None:
    """Wait until the standby node has an image, if the VM has such a node. Raises HostError if that fails."""

    def waiting_node(reader: Reader) -> str:
        standby = _reachable_standby(work, reader)
        return nodes.node_name(reader, standby) if standby and not images.has_arrived(reader, image, standby) else ""

    if name := await work.node.read(waiting_node):
        deadline_ms = work.node.clock.monotonic_ms() + _FILL_TIMEOUT_S * 1000
        async with work.beside_guest(message("step.image-awaited", node=name)):
            while await work.node.read(waiting_node):
                if work.node.clock.monotonic_ms() > deadline_ms:
                    raise HostError("image-fetch", phrase("node {node} did not receive the image in time", node=name))
                await asyncio.sleep(4 * _POLL_S)


async def commit(work: TaskContext) -> None:
    """Pass the point of no return. Call it when no guest uses a disk that the change replaces."""
    is_current = await _has_current_copy(work)
    await work.node.propose(
        CommitDiskChange(vm=work.vm.id, node=work.node.node, change=work.index, is_current=is_current)
    )
    await work.reload()


async def wait_for_former_disk(work: TaskContext) -> None:
    """Give the nodes a moment to retain or delete a disk, so that the next command finds that done."""
    deadline_ms = work.node.clock.monotonic_ms() + _REMOVAL_WAIT_S * 1000
    while await work.node.read(lambda reader: reader.one(_REMOVES_DISK, (work.vm.id,))):
        if work.node.clock.monotonic_ms() > deadline_ms:
            return
        await asyncio.sleep(_POLL_S)


async def is_committed(work: TaskContext, task: TwoNodeTask) -> bool:
    """Return whether the log has the change. A guest that lacks a new disk gets it at its next start."""
    return await work.node.read(lambda reader: task.is_committed(reader, work.vm.id))


async def _observe(work: TaskContext) -> ObservedReplica | None:
    return next((replica for replica in await work.node.host.replicas.observe() if replica.vm == work.vm.id), None)


async def _has_current_copy(work: TaskContext) -> bool:
    try:
        replica = await _observe(work)
    except HostError:
        return False
    return replica is not None and replica.primary and replica.disk == "up-to-date"


async def _add_disk(work: TaskContext, task: AddReplicatedDisk) -> None:
    await prepare(work, task)
    work.commit()
    await commit(work)
    await work.node.host.devices.update(work.steps.domain_spec(work.vm))


async def _grow_disk(work: TaskContext, task: GrowReplicatedDisk) -> None:
    await prepare(work, task)
    await commit(work)
    host, vm = work.node.host, work.vm.id
    volume = await work.node.read(lambda reader: replica_disks.get_disk(reader, vm, task.number).volume_number)
    deadline_ms = work.node.clock.monotonic_ms() + _STEP_TIMEOUT_S * 1000
    async with work.beside_guest(message("step.disk-on-both-nodes")):
        while not await host.replicas.grow(vm, volume, task.size_bytes):
            replica = await _observe(work)
            if replica is None or not replica.is_in_sync or work.node.clock.monotonic_ms() > deadline_ms:
                detail = phrase("the disk gets its new size by itself when both copies are up to date again")
                raise HostError("replica-not-ready", detail)
            await asyncio.sleep(4 * _POLL_S)
    await host.devices.grow_disk(vm, disk_spec(work.vm, work.vm.disk(task.number)), task.size_bytes)


async def _remove_disk(work: TaskContext, task: RemoveReplicatedDisk) -> None:
    others = tuple(disk for disk in work.vm.disks if disk.number != task.number)
    await work.node.host.devices.update(work.steps.domain_spec(replace(work.vm, disks=others)))
    await commit(work)
    await wait_for_former_disk(work)


HANDLERS: Final[dict[type, object]] = {
    AddReplicatedDisk: TaskHandler(_add_disk, has_taken_effect=is_committed),
    GrowReplicatedDisk: TaskHandler(_grow_disk),
    RemoveReplicatedDisk: TaskHandler(_remove_disk, has_taken_effect=is_committed),
}
