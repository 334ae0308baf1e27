"""Users whom an identity provider vouches for. They have a row of ``user`` like local users, but no password here.

Such a user is found only by provider and subject, never by name, so a provider cannot take over another account.
"""

from __future__ import annotations

import hashlib
from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.errors import Conflict
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.deletion import delete_account
from girginosvm.features.access.auth.records import Account, find_account, find_account_by_id
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

_SUFFIX_LENGTH: Final = 8


class ExternalUser(Record, frozen=True, kw_only=True):
    """The origin of a user."""

    user: str
    provider: str  # its name, which never changes
    subject: str
    login: str  # LDAP: the name that the user has entered at the last sign-in

    @property
    def uses_password(self) -> bool:
        """Whether the user enters a password here, for the provider to check."""
        return bool(self.login)


def find_external_user(db: Database, user: str) -> ExternalUser | None:
    """Return the origin of the user with this ID, or None for a local user."""
    return db.load_one(ExternalUser, "SELECT * FROM external_user WHERE user = ?", (user,))


def find_by_subject(db: Database, provider: str, subject: str) -> Account | None:
    """Return the account of someone who has signed in through this provider before."""
    sql = "SELECT user.* FROM external_user JOIN user ON user.id = user WHERE provider = ? AND subject = ?"
    return db.load_one(Account, sql, (provider, subject))


def require_local_password(db: Database, user: str) -> None:
    """Raise Conflict ``user-external`` if the password of this user is a matter of an identity provider."""
    if external := find_external_user(db, user):
        detail = phrase(
            "this user signs in through the identity provider {provider}, and has no password here",
            provider=external.provider,
        )
        raise Conflict("user-external", detail)


def check_may_create_token(tx: Tx) -> None:
    """Raise Conflict ``user-external`` if the actor is an external user: a token would outlast the account there."""
    if external := find_external_user(tx, tx.actor.id):
        detail = phrase(
            "users of the identity provider {provider} cannot create API tokens", provider=external.provider
        )
        raise Conflict("user-external", detail, hint=phrase("ask a local administrator, or run the command as root"))


def admit(tx: Tx, provider: str, subject: str, *, name: str, login: str, role: Role) -> Account:
    """Return the account of a subject with this role. At the first sign-in it is created as ``name@provider``."""
    account = find_by_subject(tx, provider, subject)
    if account is None:
        user, email = tx.new_id(), free_name(tx, name, provider, subject)
        tx.insert(
            "user",
            id=user,
            created_index=tx.index,
            email=email,
            role=role.value,
            password_hash="",
            must_change=0,
            disabled=0,
            created_at_ms=tx.log_time_ms,
        )
        tx.insert("external_user", user=user, provider=provider, subject=subject, login=login)
        tx.event("user.created", "user", user, event_text("user.created", email=email, role=role.value))
    else:
        user = account.id
        tx.execute("UPDATE external_user SET login = ? WHERE user = ?", (login, user))
        if account.role is not role:
            tx.execute("UPDATE user SET role = ? WHERE id = ?", (role.value, user))
            tx.event("user.role-set", "user", user, event_text("user.role-set", email=account.email, role=role.value))
    admitted = find_account_by_id(tx, user)
    assert admitted is not None
    return admitted


def free_name(db: Database, name: str, provider: str, subject: str) -> str:
    """Return ``name@provider``, with some digits after the name if another user has it."""
    email, seed = f"{name}@{provider}", subject
    while find_account(db, email):
        seed = hashlib.sha256(seed.encode()).hexdigest()
        email = f"{name}-{seed[:_SUFFIX_LENGTH]}@{provider}"
    return email


def end_sessions(tx: Tx, provider: str, subject: str | None = None) -> None:
    """End the sessions of one subject of a provider, or of all."""
    users = "SELECT user FROM external_user WHERE provider = ?1 AND (?2 IS NULL OR subject = ?2)"
    tx.execute(f"DELETE FROM session WHERE user IN ({users})", (provider, subject))


def delete_users(tx: Tx, provider: str) -> None:
    """Delete the users of a provider, with their sessions and second factors."""
    for user in tx.column("SELECT user FROM external_user WHERE provider = ? ORDER BY user", (provider,)):
        delete_account(tx, user)
