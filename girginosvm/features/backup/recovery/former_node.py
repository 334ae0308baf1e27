"""Takes a VM from its failed node, and later gives its former state up, or gives it back. No old disk is deleted."""

from __future__ import annotations

import contextlib

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.recovery.records import FormerState, Recovery, find_pending
from girginosvm.features.backup.vm_restore.new_vm import NewVmTask
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.replication.firmware.tpm_service import forget_tpm
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.shared_disks.service import fence_node_clients
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_retained_disk_at
from girginosvm.features.vm.migration.takeover import discard_guest, end_migration_without_node
from girginosvm.features.vm.snapshot import service as snapshots
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.capacity import book_guest
from girginosvm.features.vm.vm.desired_state import VmSize
from girginosvm.features.vm.vm.options import VmOptions, get_options, options_of, store_options
from girginosvm.features.vm.vm.records import Vm, disks_of, excluded_disks
from girginosvm.features.vm.vm.service import get_vm, skip_reboots
from girginosvm.state import removals
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def leave(tx: Tx, vm: Vm, backup_at_ms: int) -> bool:
    """End the work on a VM, and retain its disks. Returns whether it could go back to them."""
    problem = phrase("the VM is being recovered on another node")
    is_incomplete = isinstance(tasks.task_of(tx, vm.id), NewVmTask)  # undoing that would delete the VM
    _discard_new_volumes(tx, vm)
    tasks.cancel_task(tx, vm.id, "overtaken", problem.text, problem, undoes=not is_incomplete)
    operations.overtake(tx, vm.id, problem.text, problem)
    end_migration_without_node(tx, vm, problem)
    was_on, vm = vm.power == "on", get_vm(tx, vm.id)
    fence_node_clients(tx, vm.id, vm.node)
    former = FormerState(
        disks=tuple(disks_of(tx, vm.id)),
        excluded=tuple(excluded_disks(tx, vm.id)),
        firmware=vm.firmware,
        options=get_options(tx, vm.id),
        stays_off=was_on and vm.power == "off",
    )
    is_retained = all(disk.is_volume for disk in former.disks)
    if not is_retained:  # the node retains its copy when it has taken that out of DRBD
        protections.end_protection(tx, vm.id)
        replicas.release_deleted_vm(tx, vm.id, vm.node, keeps_disks=True)
    for disk in former.disks:
        rows.delete_disk(tx, vm.id, disk.n)
        if disk.is_volume:
            rows.retain_disk(tx, vm, disk)
    _exempt_new_retained_disks(tx, vm)
    values = (
        vm.node,
        vm.id,
        vm.name,
        vm.generation,
        tx.log_time_ms,
        backup_at_ms,
        msgspec.json.encode(former).decode(),
    )
    tx.execute("INSERT OR REPLACE INTO vm_recovered VALUES (?, ?, ?, ?, ?, ?, ?)", values)
    return is_retained and not is_incomplete


@since(level=5)
def _discard_new_volumes(tx: Tx, vm: Vm) -> None:
    """Let the failed node delete what the VM's task has created, when that node is back. It cannot undo the task.

    A snapshot that the task has begun needs no further task, since it stays in the retained disks.
    """
    if task := tasks.task_of(tx, vm.id):
        task.clean_up_elsewhere(tx, vm)


def record_takeover(tx: Tx, vm: Vm) -> None:
    """Let the node that has just lost a VM on shared pools end its guest at a member's word, and keep its firmware."""
    tx.execute(
        "INSERT OR REPLACE INTO vm_recovered SELECT node, vm, name, generation, ?1, ?1, '' FROM vm_leftover "
        "WHERE node = ?2 AND vm = ?3",
        (tx.log_time_ms, vm.node, vm.id),
    )


def move(tx: Tx, vm: Vm, node: str, **columns: str | int) -> None:
    """Give a VM that has no guest and no disks to another node."""
    book_guest(tx, vm, VmSize())
    skip_reboots(tx, vm.id)
    rows.next_generation(tx, vm.id, node=node, stop_mode="", stop_by_ms=0, **columns)
    rows.assume_state(tx, vm.id, "stopped", "host failed")
    removals.follow_vm(tx, vm.id)


def make_final(tx: Tx, vm: str) -> None:
    """Give up the way back, if a VM has one. Its former node then removes the domain, and keeps all else."""
    recovery = find_pending(tx, vm)
    if recovery is None:
        return
    row = replace(get_vm(tx, vm), node=recovery.node)
    snapshots.leave_in_disks(tx, row, purge=False, keeps_memory=True)
    _exempt_new_retained_disks(tx, row)
    pinnings.release_on(tx, vm, recovery.node)
    discard_guest(tx, recovery.node, row, recovery.generation)
    tx.execute("UPDATE vm_recovered SET former = '' WHERE node = ? AND vm = ?", (recovery.node, vm))


def undo(tx: Tx, vm: Vm) -> None:
    """Put a VM whose recovery has failed back on its former node and disks. Without those it stays off."""
    recovery = find_pending(tx, vm.id)
    if recovery is None or not _has_disks(tx, recovery):
        make_final(tx, vm.id)
        rows.next_generation(tx, vm.id, power="off")
        tx.event("vm.recovery-incomplete", "vm", vm.id, event_text("vm.recovery-incomplete", name=vm.name))
        return
    former, demand = recovery.former, pinnings.demand_of(tx, vm)
    for disk in disks_of(tx, vm.id):  # they have a part of a backup, and no guest has used them
        rows.release_disk(tx, vm, disk, purge=True)
    discard_guest(tx, vm.node, vm, vm.generation)
    _forget_restored_firmware(tx, vm.id)
    pinnings.release_on(tx, vm.id, vm.node)
    move(tx, vm, recovery.node, firmware=former.firmware, power="off" if former.stays_off else vm.power)
    with contextlib.suppress(Problem):  # it has kept its cores, unless the end of an `ha protect` has released them
        pinnings.book(tx, vm.id, recovery.node, demand)
    for disk in former.disks:
        storage.remove_retained_disk(tx, recovery.node, disk.path)
        rows.insert_disk(tx, disk)
        rows.set_backup(tx, vm.id, disk.n, is_on=disk.n not in former.excluded)
    options = get_options(tx, vm.id).taking(options_of("firmware", "platform", "drive"), former.options)
    store_options(tx, vm.id, with_isos_of(tx, recovery.node, options))
    text = event_text("vm.recovery-undone", name=vm.name, node=nodes.node_name(tx, recovery.node))
    tx.event("vm.recovery-undone", "vm", vm.id, text)


@since(level=5)
def _forget_restored_firmware(tx: Tx, vm: str) -> None:
    """The former node would replace the VM's UEFI variables and TPM, which belong to its disks, by the backup's."""
    forget_variables(tx, vm)
    forget_tpm(tx, vm)


def with_isos_of(db: Database, node: str, options: VmOptions) -> VmOptions:
    """Return the options without the ISO images that a node lacks. A guest does not start without their files."""
    iso, second = (each if images.local_file(db, each, node) else "" for each in (options.iso, options.second_iso))
    return replace(options, iso=iso, second_iso=second, boots_iso=options.boots_iso and bool(iso))


def _has_disks(tx: Tx, recovery: Recovery) -> bool:
    retained = (find_retained_disk_at(tx, recovery.node, disk.path) for disk in recovery.former.disks)
    return all(disk is not None and not disk.deleting for disk in retained)


def _exempt_new_retained_disks(tx: Tx, vm: Vm) -> None:
    """The customer pays for the new disks, and has not asked for a second set."""
    sql = "SELECT id FROM disk_kept WHERE created_index = ? AND vm_name = ? AND NOT deleting"
    tx.execute(f"INSERT OR IGNORE INTO recovered_disk {sql}", (tx.index, vm.name))


def forget_node(tx: Tx, node: str) -> None:
    """Delete the records of a node that is removed. No VM can go back to it."""
    for vm in tx.column("SELECT vm FROM vm_recovered WHERE node = ? AND former <> '' ORDER BY vm", (node,)):
        make_final(tx, vm)
    tx.execute("DELETE FROM vm_recovered WHERE node = ?", (node,))
