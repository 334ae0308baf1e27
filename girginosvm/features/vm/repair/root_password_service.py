"""Stores and forgets the hash of the password for root in a VM."""

from __future__ import annotations

from typing import Final

from girginosvm.state.tx import Tx

# Windows takes no hash, so its password is stored behind this prefix. It is encrypted as a hash is.
WINDOWS_PREFIX: Final = "windows:"


def split_password(stored: str) -> tuple[str, str]:
    """Return the hash for Linux and the password for Windows in a decrypted value. At least one of them is empty."""
    return ("", stored.removeprefix(WINDOWS_PREFIX)) if stored.startswith(WINDOWS_PREFIX) else (stored, "")


def store_password(tx: Tx, vm: str, encrypted_hash: str) -> None:
    """Store the hash for a new VM, unless it is empty."""
    if encrypted_hash:
        tx.insert("root_password", vm=vm, password_hash=encrypted_hash)


def forget_password(tx: Tx, vm: str) -> None:
    """Delete the hash, so that a rebuild does not bring back a password that was replaced."""
    tx.execute("DELETE FROM root_password WHERE vm = ?", (vm,))
