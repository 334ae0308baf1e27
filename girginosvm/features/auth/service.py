"""Accounts, token owners and sessions, for other features and the daemon."""

from __future__ import annotations

import re
from typing import Any, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.errors import FieldError, Invalid
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.texts.messages import event_text
from girginosvm.features.auth import passwords, sign_in_attempts, token_ownership
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

EMAIL: Final = re.compile(r"[^@\s\x00-\x1f]{1,64}@[^@\s\x00-\x1f]{1,189}")


class Account(msgspec.Struct, frozen=True):
    """A user with the data that a sign-in needs."""

    id: str
    email: str
    role: Role
    password_hash: str
    disabled: bool
    must_change: bool


def find_account(reader: Reader, email: str) -> Account | None:
    """Return the account with this e-mail address."""
    return _to_account(reader.one("SELECT * FROM user WHERE email = ?", (email,)))


def normalize_email(db: Any, email: str) -> str:
    """Return an e-mail address as its account has it, or as a new account would get it.

    Release 0.1.0 did not replace Turkish letters. Accounts from that release keep them.
    """
    original, normalized = email.strip().lower(), lowercase_email(email)
    if original != normalized and db.one("SELECT 1 FROM user WHERE email = ?", (original,)):
        return original
    return normalized


def find_account_by_id(reader: Reader, user: str) -> Account | None:
    """Return the account with this ID."""
    return _to_account(reader.one("SELECT * FROM user WHERE id = ?", (user,)))


def actor_kind(reader: Reader, actor: str, name: str) -> str:
    """Return the kind of an actor in the event log: root, user, token, node or system."""
    if actor in ("local", "system"):
        return "root" if actor == "local" else actor
    if actor == "sign-in" and "@" in name:  # proposed by a node after it checked the user's password or session
        return "user"
    if actor.startswith("node:") or actor in ("sign-in", "membership"):
        return "node"
    return "token" if reader.one("SELECT 1 FROM token WHERE id = ?", (actor,)) else "user"


def has_users(reader: Reader) -> bool:
    """Return whether there is any user."""
    return reader.one("SELECT 1 FROM user LIMIT 1") is not None


class ActiveSession(msgspec.Struct, frozen=True):
    """A session that has not ended. Its ``id`` is the beginning of the token's hash and does not reveal the token."""

    id: str
    token_hash: str
    address: str
    created_ms: int
    expires_at_ms: int


def active_sessions(reader: Reader, user: str, now_ms: int) -> tuple[ActiveSession, ...]:
    """Return the sessions of a user, newest first."""
    rows = reader.all(
        "SELECT token_hash, address, created_at_ms, expires_at_ms FROM session WHERE user = ? AND expires_at_ms > ? "
        "ORDER BY created_at_ms DESC, token_hash",
        (user, now_ms),
    )
    return tuple(ActiveSession(row["token_hash"][:12], *row.values()) for row in rows)


def tokens_without_expiry(reader: Reader, before_ms: int) -> tuple[str, ...]:
    """Return the names of the valid tokens without expiry that were created before ``before_ms``."""
    rows = reader.all(
        "SELECT name FROM token WHERE expires_at_ms IS NULL AND revoked_at_ms IS NULL AND created_at_ms < ? "
        "ORDER BY name",
        (before_ms,),
    )
    return tuple(row["name"] for row in rows)


def check_credentials(email: str, password: str, *, field_prefix: str = "") -> None:
    """Raise Invalid if the e-mail address is malformed or the password is weak.

    ``field_prefix`` is the beginning of both field names in the request.
    """
    if not EMAIL.fullmatch(email.strip()):
        detail = f"invalid value {email[:100]!r}; expected an e-mail address such as ada@example.org"
        raise Invalid("body-invalid", detail, errors=(FieldError(f"/{field_prefix}email", detail),))
    passwords.check(password, email.strip(), field=f"{field_prefix}password")


def set_administrator(tx: Tx, email: str, password_hash: str) -> None:
    """Create an administrator, or make the existing account one, with this password hash (argon2id).

    Ends the sessions of an existing account.
    """
    email = normalize_email(tx, email) if tx.version > 1 else email.strip().lower()
    if tx.version > 1:  # version of the calling command
        token_ownership.check_not_own_account(tx, email)
        sign_in_attempts.clear_attempts(tx, email)
    row = tx.one("SELECT id FROM user WHERE email = ?", (email,))
    if row is None:
        tx.insert(
            "user",
            id=tx.new_id(),
            created_index=tx.index,
            email=email,
            role=Role.ADMIN.value,
            password_hash=password_hash,
            must_change=0,
            disabled=0,
            created_at_ms=tx.log_time_ms,
        )
    else:
        tx.execute(
            "UPDATE user SET role = ?, password_hash = ?, must_change = 0, disabled = 0 WHERE id = ?",
            (Role.ADMIN.value, password_hash, row["id"]),
        )
        tx.execute("DELETE FROM session WHERE user = ?", (row["id"],))
    tx.event("user.administrator", "user", email, event_text("user.administrator", email=email))


def _to_account(row: dict[str, Any] | None) -> Account | None:
    if row is None:
        return None
    return Account(
        row["id"],
        row["email"],
        Role(row["role"]),
        row["password_hash"],
        bool(row["disabled"]),
        bool(row["must_change"]),
    )
