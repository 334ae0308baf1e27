"""Deletes what a migration has left on a node: the former disks of a VM that has moved, or a failed copy."""

from __future__ import annotations

from functools import partial

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.own_entry import read_after_own_entry
from girginosvm.features.replication.replica.step_executor import end_second_primary
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.settled_domain import settled_domain
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.storage.shared_pool.service import require_deletable
from girginosvm.features.vm.migration.disks import LeftoverDisk, is_target_path
from girginosvm.features.vm.migration.former_host.old_guests import old_guests
from girginosvm.features.vm.migration.records import Leftover
from girginosvm.features.vm.migration.reports import ReportLeftover
from girginosvm.features.vm.vm.desired_state import DesiredDisk
from girginosvm.features.vm.vm.on_host import serial_log
from girginosvm.features.vm.vm.on_host.address_waits import wait_until_unanswered
from girginosvm.features.vm.vm.on_host.load_desired import desired_generation, desired_vm
from girginosvm.features.vm.vm.on_host.takeover_files import keep_takeover_files
from girginosvm.features.vm.vm.records import LeftoverKind
from girginosvm.state.reader import Reader


def due_leftovers(reader: Reader, node: str) -> tuple[Leftover, ...]:
    """Return the leftovers that a node can delete now. Former disks stay until the VM is reported with its new ones."""
    rows = reader.load(
        Leftover,
        "SELECT l.*, vm.id IS NULL AS is_gone, ifnull(f.generation > l.generation, 0) AS is_confirmed "
        "FROM vm_leftover l LEFT JOIN vm ON vm.id = l.vm LEFT JOIN vm_found f ON f.vm = l.vm WHERE l.node = ? "
        "ORDER BY l.vm",
        (node,),
    )
    return tuple(row for row in rows if row.is_gone or row.is_confirmed or not _may_be_needed(row))


def _may_be_needed(row: Leftover) -> bool:
    """Whether a leftover has the disks that the VM had before it moved.

    A failed copy is deleted at once: if it has filled the file system, the guest does not run again before that.
    """
    if row.kind is LeftoverKind.DISKS_REPLACED:
        return not any(is_target_path(path, row.vm, row.generation + 1) for path in _paths(row))
    return row.kind is LeftoverKind.MOVED


def _paths(row: Leftover) -> list[str]:
    return [disk.path for disk in msgspec.json.decode(row.disks, type=tuple[LeftoverDisk, ...])]


async def delete_leftover(context: NodeContext, row: Leftover) -> None:
    """Delete the VM's domain and files on the node that it has left, or that it has not reached.

    Only the end of an old guest needs no entry of this node. While the node was away, the VM may have come back, and a
    disk may have been retained, or given to a VM.
    """
    load_due = partial(due_leftovers, node=context.node)
    vm, host, kind = row.vm, context.host, row.kind
    is_kept = kind is LeftoverKind.MOVED and row.is_gone  # these may be the only disks that are left
    if kind is LeftoverKind.TAKEN_OVER:
        await old_guests(context).prepare_removal(vm, row.generation)
        await host.domains.power_off(vm, generation=row.generation)
        await keep_takeover_files(context, vm, row.generation)
    if kind is LeftoverKind.MOVED or kind is LeftoverKind.TAKEN_OVER:
        await wait_until_unanswered(context, vm)
    if row not in await read_after_own_entry(context, load_due):
        return
    if kind is not LeftoverKind.DISKS_REPLACED:
        await host.migrations.discard(vm, generation=row.generation, keep_tpm=is_kept)
        await end_second_primary(context, vm)
        await host.seeds.remove(str(context.seed_path(vm)))
        serial_log.remove(context.serial_log_path(vm))
    elif _may_be_needed(row):
        await _require_present_disks(context, vm)
    if not is_kept:
        if row not in await context.read(load_due):  # libvirt may have taken long
            return
        await _remove_unused_volumes(context, vm, _paths(row))
    await context.propose(ReportLeftover(vm=vm, node=context.node, generation=row.generation, kept=is_kept))


async def _remove_unused_volumes(context: NodeContext, vm: str, paths: list[str]) -> None:
    """Delete volumes. Raises HostError, and deletes none, if the VM's domain uses one of them."""
    volumes = [context.host_path(path) for path in paths]
    domain = await settled_domain(context, vm)
    if domain and (used := next((disk.path for disk in domain.disks if disk.path in volumes), "")):
        raise HostError("domain-disks-differ", phrase("{path} is a disk of VM {name}", path=used, name=domain.name))
    for volume in filter(is_shared_path, volumes):
        await context.read(partial(require_deletable, path=volume))
    for volume in volumes:
        await context.host.volumes.remove(volume)


async def _require_present_disks(context: NodeContext, vm: str) -> None:
    """Raise HostError if a disk of a VM on this node is missing. The report on a stopped VM does not prove them."""

    def load(reader: Reader) -> tuple[DesiredDisk, ...]:
        return desired_vm(reader, context, vm).volumes if desired_generation(reader, vm, context.node) else ()

    for disk in await context.read(load):
        if disk.path not in {volume.path for volume in await context.host.volumes.observe(disk.pool)}:
            detail = phrase(
                "the disk {path} is missing, or its storage pool is not mounted; the VM cannot start until it is back",
                path=disk.path,
            )
            raise HostError("volume-lost", detail)
