"""Deletes the rows of an account."""

from girginosvm.features.access.auth import sign_in_attempts
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.grant.records import delete_grants_of
from girginosvm.features.access.ssh_key.records import delete_keys_of
from girginosvm.state.tx import Tx


def delete_account(tx: Tx, user: str) -> None:
    """Delete a local or an external user, with sessions, second factor, known addresses and saved SSH keys."""
    tx.execute("DELETE FROM session WHERE user = ?", (user,))
    second_factors.delete(tx, user)
    delete_keys_of(tx, user)
    sign_in_attempts.forget_sources(tx, user)
    delete_grants_of(tx, user)
    tx.execute("DELETE FROM external_user WHERE user = ?", (user,))
    tx.execute("DELETE FROM user WHERE id = ?", (user,))
