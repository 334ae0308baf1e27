"""Stores and forgets the hash of the password for root in a VM."""

from __future__ import annotations

from girginosvm.state.tx import Tx


def store_password(tx: Tx, vm: str, encrypted_hash: str) -> None:
    """Store the hash for a new VM, unless it is empty."""
    if encrypted_hash:
        tx.insert("root_password", vm=vm, password_hash=encrypted_hash)


def forget_password(tx: Tx, vm: str) -> None:
    """Delete the hash, so that a rebuild does not bring back a password that was replaced."""
    tx.execute("DELETE FROM root_password WHERE vm = ?", (vm,))
