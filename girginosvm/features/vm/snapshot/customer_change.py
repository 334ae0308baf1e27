"""Keeps the snapshots that were made for a VM's former customer from the next one."""

from __future__ import annotations

from msgspec.structs import replace

from girginosvm.features.vm.snapshot.commands import CreateSnapshotTask, RevertSnapshotTask
from girginosvm.features.vm.snapshot.service import neutral_name, snapshots_of
from girginosvm.features.vm.vm import tasks
from girginosvm.features.vm.vm.records import StoredTask
from girginosvm.state.tx import Tx


def _note_with(name: str, note: str) -> str:
    return f"{name}: {note}" if note else name


def hide_snapshots(tx: Tx, vm: str) -> None:
    """Move the names of a VM's snapshots into their notes, which only operators read.

    Tenants do not see such a snapshot, but they see the events that name it, as that of its deletion.
    """
    for row in snapshots_of(tx, vm):
        if row.name != (name := neutral_name(row.id)):
            sql = "UPDATE snapshot SET name = ?, note = ?, schedule = '' WHERE id = ?"
            tx.execute(sql, (name, _note_with(row.name, row.note), row.id))
    stored = tx.load_one(StoredTask, "SELECT * FROM vm_task WHERE vm = ?", (vm,))
    task = tasks.decode_task(stored) if stored else None
    if isinstance(task, CreateSnapshotTask) and not task.is_hidden:
        note = _note_with(task.name, task.note)
        tasks.update_task(tx, vm, replace(task, name=neutral_name(task.id), note=note, is_hidden=True))
    elif isinstance(task, RevertSnapshotTask):
        tasks.update_task(tx, vm, replace(task, name=neutral_name(task.id)))


def forget_logins(tx: Tx, vm: str) -> None:
    """Delete the SSH keys and the user-data that a revert would bring back."""
    sql = (
        "UPDATE snapshot_system SET user_data = '', system = json_set(system, '$.columns.ssh_keys', '[]') WHERE vm = ?"
    )
    tx.execute(sql, (vm,))
