"""Records who has decided what, where the rows of a VM alone do not tell."""

from __future__ import annotations

import msgspec

from girginosvm.core.action import Command
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import find_vm, has_delete_protection
from girginosvm.features.vm.vm.suspensions import is_suspended
from girginosvm.state.tx import Tx


def keep_decisions(tx: Tx, vm: str) -> None:
    """Keep the suspension, the limits and the firewall of a VM that is being removed, if it can come back."""
    row, was_suspended, firewall = find_vm(tx, vm), is_suspended(tx, vm), find_firewall(tx, vm)
    tx.execute("DELETE FROM deleted_vm WHERE vm = ?", (vm,))
    is_listed = tx.one("SELECT 1 FROM vm_backup WHERE vm = ? LIMIT 1", (vm,))
    has_backups = is_listed or tx.one("SELECT 1 FROM deleted_backup WHERE vm = ? LIMIT 1", (vm,))
    if row is not None and (was_suspended or has_backups):
        tx.insert(
            "deleted_vm",
            vm=vm,
            last_index=tx.index,
            name=row.name,
            project=row.project,
            was_suspended=int(was_suspended),
            options=msgspec.json.encode(get_options(tx, vm)).decode(),
            firewall=msgspec.json.encode(firewall.confirmed_policy).decode() if firewall else "",
        )


def note_author(tx: Tx, command: Command) -> None:
    """Record whether a confined user sets a VM's protection against deletion, and so may end it later.

    A protection that an operator has set stays the operator's when a confined user sets it again.
    """
    if not isinstance(command, ChangeVm) or command.delete_protection is None:
        return
    if not (command.delete_protection and tx.actor.is_confined):
        tx.execute("DELETE FROM own_protection WHERE vm = ?", (command.vm,))
    elif not has_delete_protection(tx, command.vm):
        store_own_protection(tx, command.vm)


def store_own_protection(tx: Tx, vm: str, _saved: object = None) -> None:
    """Record that a confined user has protected a VM."""
    tx.execute("INSERT OR IGNORE INTO own_protection VALUES (?)", (vm,))
