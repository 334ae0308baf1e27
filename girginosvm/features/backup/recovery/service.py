"""Starts the recovery of a VM, for its own command and for that of its node."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.recovery import former_node
from girginosvm.features.backup.recovery.plan import (
    Promotion,
    Restoration,
    Return,
    Takeover,
    plan_recovery,
    require_down,
)
from girginosvm.features.backup.recovery.records import RecoveryRequest, find_pending
from girginosvm.features.backup.recovery.responses import RecoveryStarted
from girginosvm.features.backup.recovery.tasks import LiveRecoveryTask, RecoveryTask
from girginosvm.features.backup.vm_restore.in_place import system_of
from girginosvm.features.backup.vm_restore.request import as_remarks, new_disks
from girginosvm.features.backup.vm_restore.task import Fallback, as_stored
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.processor import pinning_service as pinnings
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.shared_standby.service import promote
from girginosvm.features.replication.firmware.tpm_service import forget_tpm
from girginosvm.features.replication.firmware.uefi_service import forget_variables
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.migration.takeover import discard_guest
from girginosvm.features.vm.vm import rows, tasks
from girginosvm.features.vm.vm.options import get_options, store_options
from girginosvm.features.vm.vm.records import Vm, excluded_disks
from girginosvm.features.vm.vm.service import get_vm, save_placement, set_desired
from girginosvm.state.tx import Tx


def start_recovery(tx: Tx, vm: str, request: RecoveryRequest) -> RecoveryStarted:
    """Give a VM whose node is down to another one. Raises the reason if that is not possible."""
    row = get_vm(tx, vm)
    require_down(tx, row.node)
    plan = plan_recovery(tx, row, request)
    if isinstance(plan, Promotion):
        operation = PromoteReplica(vm=vm).apply(tx).operation
        return RecoveryStarted(vm=vm, operation=operation, node=plan.node, way="promotion")
    if isinstance(plan, Takeover):
        return take_over(tx, row, plan)
    if find_pending(tx, vm):  # the target of its last recovery has failed, too
        problem = phrase("the VM is being recovered on another node")
        tasks.cancel_task(tx, vm, "overtaken", problem.text, problem)
        row = get_vm(tx, vm)
    if isinstance(plan, Return):
        operation = set_desired(tx, row, "vm.restore", power=row.power)
        return RecoveryStarted(vm=vm, operation=operation, node=row.node, way="return")
    fallback = None if request.backup else Fallback(avoided=request.avoided)
    operation, backup = _restore(tx, row, plan, fallback), plan.backup
    names = {"name": row.name, "old": nodes.node_name(tx, row.node), "node": nodes.node_name(tx, plan.node)}
    tx.event("vm.recovery-asked", "vm", vm, event_text("vm.recovery-asked", backup=backup.id, **names))
    _log_remarks(tx, row, plan.remarks)
    return RecoveryStarted(
        vm=vm,
        operation=operation,
        node=plan.node,
        way="backup",
        live=plan.live,
        backup=backup.id,
        backup_at=rfc3339(backup.taken_at_ms),
        remarks=as_remarks(plan.remarks),
    )


def _log_remarks(tx: Tx, vm: Vm, remarks: tuple[Message, ...]) -> None:
    for remark in remarks:
        tx.event("vm.recovery-remark", "vm", vm.id, event_text("vm.recovery-remark", name=vm.name, remark=[remark]))


def take_over(tx: Tx, vm: Vm, plan: Takeover) -> RecoveryStarted:
    """Give a VM on shared pools to the node of the plan."""
    store_options(tx, vm.id, former_node.with_isos_of(tx, plan.node, get_options(tx, vm.id)))
    operation = promote(tx, vm, plan.node).operation
    former_node.record_takeover(tx, vm)
    _log_remarks(tx, vm, plan.remarks)
    return RecoveryStarted(
        vm=vm.id, operation=operation, node=plan.node, way="takeover", remarks=as_remarks(plan.remarks)
    )


def _restore(tx: Tx, vm: Vm, plan: Restoration, fallback: Fallback | None) -> str:
    """Move a VM to the node of the plan, with new disks. Returns the operation that fills them."""
    power, demand, excluded = tasks.kept_power(tx, vm), pinnings.demand_of(tx, vm), excluded_disks(tx, vm.id)
    old = nodes.node_name(tx, vm.node)
    can_go_back = former_node.leave(tx, vm, plan.backup.taken_at_ms)
    vm, system = get_vm(tx, vm.id), system_of(plan.backup)
    if tx.one("SELECT 1 FROM vm_leftover WHERE node = ? AND vm = ?", (plan.node, vm.id)):
        discard_guest(tx, plan.node, vm, vm.generation)  # the VM waits until its former domain there is gone
    former_node.move(tx, vm, plan.node, power=power, firmware=system.firmware)
    if not can_go_back:
        former_node.make_final(tx, vm.id)
    vm, options = get_vm(tx, vm.id), system.with_firmware(get_options(tx, vm.id))
    save_placement(tx, vm.id, vm.node, vm.generation, plan.placement.candidates)
    pinnings.book(tx, vm.id, vm.node, demand)
    for disk in new_disks(tx, vm.id, plan.pools):
        rows.insert_disk(tx, disk)
        rows.set_backup(tx, vm.id, disk.n, is_on=disk.n not in excluded)
    store_options(tx, vm.id, former_node.with_isos_of(tx, vm.node, options))
    forget_variables(tx, vm.id)
    forget_tpm(tx, vm.id)
    kind = LiveRecoveryTask if plan.live else RecoveryTask
    task = kind(backup=plan.backup.id, start=False, generation=vm.generation, system=system, old=old)
    return tasks.start_task(tx, vm, replace(task, fallback=as_stored(tx, fallback))).operation
