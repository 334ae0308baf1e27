"""Starts restore tests, for the command of users and for backup policies."""

from __future__ import annotations

from typing import Final

from msgspec.structs import asdict

from girginosvm.core.errors import Conflict, InUse, Problem
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.backup.restore_test.records import had_agent, is_postponed, running_test, store_attempt
from girginosvm.features.backup.restore_test.task import RestoreTestTask
from girginosvm.features.backup.second_site.records import find_site
from girginosvm.features.backup.vm_backup import service as backups
from girginosvm.features.backup.vm_backup.records import StoredBackup, get_backup
from girginosvm.features.backup.vm_restore.new_vm import create_vm
from girginosvm.features.backup.vm_restore.request import RestoreRequest
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.vm.vm import tasks
from girginosvm.state.tx import Tx

DEFAULT_TIMEOUT_S: Final = 600
_NAME_LENGTH: Final = 30  # so much of the original's name is in that of the temporary VM


def request_test(tx: Tx, backup: str, timeout_s: int = DEFAULT_TIMEOUT_S) -> backups.BackupStarted:
    """Create the temporary VM on a node that has room for it, and let that node test the backup."""
    row = backups.get_readable_backup(tx, backup)
    _require_testable(tx, row)
    name = f"restore-test-{row.spec.name[:_NAME_LENGTH]}-{tx.index}"
    site = find_site(tx, row.destination)
    request = RestoreRequest(backup=backup, name=name, is_isolated=True, pools=site.settings.pools if site else {})
    vm, restore, _ = create_vm(tx, row, request)
    task = RestoreTestTask(**asdict(restore), timeout_s=timeout_s, expects_agent=had_agent(tx, row))
    operation = tasks.start_task(tx, vm, task).operation
    store_attempt(tx, row, is_postponed=False)
    text = event_text("vm.restore-test-asked", name=row.vm_name, backup=backup)
    tx.event("vm.restore-test-asked", "vm", row.vm, text, backup=backup, temporary_vm=vm.id)
    return backups.BackupStarted(backup, row.vm, operation, vm.node)


def attempt_test(tx: Tx, backup: str) -> None:
    """Start a scheduled test, or record that it cannot begin now. Only the first refusal in a row is an event."""
    row = get_backup(tx, backup)
    try:
        with tx.savepoint():
            request_test(tx, backup)
    except Problem as problem:
        if not is_postponed(tx, row):
            why = as_value(problem.detail, problem.detail_message)
            text = event_text("vm.restore-test-postponed", name=row.vm_name, why=why)
            tx.event("vm.restore-test-postponed", "vm", row.vm, text, code=problem.code)
        store_attempt(tx, row, is_postponed=True)


def _require_testable(tx: Tx, backup: StoredBackup) -> None:
    """No other node can stand in for one whose own disk has the backup: its test would fail for that reason alone."""
    if (node := backups.needed_node(tx, backup)) and (name := nodes.unreachable_name(tx, node)):
        raise Conflict("node-unheard", phrase("node {name} is unreachable", name=name))
    if operation := running_test(tx, backup.id):
        detail = phrase("a restore test of backup {backup} has not ended", backup=backup.id)
        raise InUse("backup-in-use", detail, hint=f"girginosvm operation show {operation}")
