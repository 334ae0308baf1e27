"""A VM on shared pools does not belong to its host: it moves when that is declared lost, or can return later."""

from __future__ import annotations

import contextlib
from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.core.texts.messages import event_text
from girginosvm.features.backup.recovery.last_settings import keep_last_settings
from girginosvm.features.backup.recovery.plan import Takeover, has_unfinished_disks, plan_recovery
from girginosvm.features.backup.recovery.records import RecoveryRequest
from girginosvm.features.backup.recovery.service import take_over
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.expected_vm import lost_rows
from girginosvm.features.vm.expected_vm.lost_rows import LostRow
from girginosvm.features.vm.snapshot.service import hidden_snapshots
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import Vm, disks_of, has_only_shared_disks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader
from girginosvm.state.row_copies import rows_of
from girginosvm.state.tx import Tx

_HAS_SHARED_DISK: Final = "NOT adopted AND id IN (SELECT vm FROM vm_disk WHERE pool IN (SELECT pool FROM shared_pool))"


def describe_all(reader: Reader) -> list[LostRow]:
    """Return what a restored cluster has to keep of the VMs in an archive."""
    vms = reader.load(Vm, f"SELECT * FROM vm WHERE {_HAS_SHARED_DISK} ORDER BY id")
    return [row for vm in vms for row in _describe(reader, vm)]


def _describe(db: Reader | Tx, vm: Vm) -> list[LostRow]:
    own = {"name": vm.name, "project": vm.project, "user_data": vm.user_data, "created_at_ms": vm.created_at_ms}
    contents: dict[str, list[object]] = {"vm": [own], "spec": [load_spec(db, vm)], "vm_disk": [*disks_of(db, vm.id)]}
    hidden = hidden_snapshots(db, vm.id)
    for table in (holding.table for holding in db.holdings if holding.with_disks and db.has_table(holding.table)):
        contents[table] = [
            row | {"created_index": 0} if row.get("id") in hidden else row for row in rows_of(db, table, vm.id)
        ]
    return [row for part, each in contents.items() for row in lost_rows.to_rows(vm.id, part, each)]


def rescue_vms(tx: Tx, node: str) -> None:
    """Give the VMs on shared pools of a lost node to other nodes, and keep what the return of the other VMs needs."""
    for vm in tx.column("SELECT id FROM vm WHERE node = ? AND doomed = '' AND NOT adopted ORDER BY id", (node,)):
        if not any(disk.is_shared for disk in disks_of(tx, vm)):
            keep_last_settings(tx, get_vm(tx, vm))
            continue
        with contextlib.suppress(Problem), tx.savepoint():
            _move(tx, get_vm(tx, vm))
        if (row := get_vm(tx, vm)).node == node:
            keep_last_settings(tx, row)
            if not has_unfinished_disks(tx, row):
                lost_rows.keep(tx, _describe(tx, row))


def _move(tx: Tx, vm: Vm) -> None:
    """The VM stays off: the user has not asked for a start, and no node has checked that the host is silent."""
    plan = plan_recovery(tx, vm, RecoveryRequest()) if has_only_shared_disks(tx, vm.id) else None
    if isinstance(plan, Takeover):
        take_over(tx, vm, plan)
        rows.update_vm(tx, vm.id, power="off")
        text = event_text("vm.rescued", name=vm.name, node=nodes.node_name(tx, plan.node))
        tx.event("vm.rescued", "vm", vm.id, text)
