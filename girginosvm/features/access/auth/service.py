"""Other features and the daemon use these functions to check sign-ins, and to read and set up accounts."""

from __future__ import annotations

import re
from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import external_users, legacy, passwords, sign_in_attempts, token_ownership
from girginosvm.features.access.auth.records import Session, find_account
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

EMAIL: Final = re.compile(r"[^@\s\x00-\x1f]{1,64}@[^@\s\x00-\x1f]{1,189}")


@since(version=2, before=legacy.normalize_email)
def normalize_email(db: Database, email: str) -> str:
    """Return an e-mail address as its account has it, or as a new account would get it.

    Release 0.1.0 did not replace Turkish letters. Accounts from that release keep them.
    """
    original, normalized = email.strip().lower(), lowercase_email(email)
    if original != normalized and db.one("SELECT 1 FROM user WHERE email = ?", (original,)):
        return original
    return normalized


def has_users(reader: Reader) -> bool:
    """Return whether there is any user."""
    return reader.one("SELECT 1 FROM user LIMIT 1") is not None


def active_sessions(reader: Reader, user: str, now_ms: int) -> tuple[Session, ...]:
    """Return the sessions of a user, newest first."""
    sql = "SELECT * FROM session WHERE user = ? AND expires_at_ms > ? ORDER BY created_at_ms DESC, token_hash"
    return tuple(reader.load(Session, sql, (user, now_ms)))


def tokens_without_expiry(reader: Reader, before_ms: int) -> tuple[str, ...]:
    """Return the names of the valid tokens without expiry that were created before ``before_ms``."""
    names = reader.column(
        "SELECT name FROM token WHERE expires_at_ms IS NULL AND revoked_at_ms IS NULL AND created_at_ms < ? "
        "ORDER BY name",
        (before_ms,),
    )
    return tuple(names)


def check_credentials(email: str, password: str, *, field_prefix: str = "") -> None:
    """Raise Invalid if the e-mail address is malformed or the password is weak.

    ``field_prefix`` is the beginning of both field names in the request.
    """
    if not EMAIL.fullmatch(email.strip()):
        detail = phrase(
            "invalid value {email}; expected an e-mail address such as ada@example.org", email=repr(email[:100])
        )
        raise Invalid("body-invalid", detail, errors=(field_error(f"/{field_prefix}email", detail),))
    passwords.check(password, email.strip(), field=f"{field_prefix}password")


@since(level=2, before=legacy.check_sign_in)
def check_sign_in(reader: Reader, email: str, address: str, now_ms: int) -> None:
    """Raise Unauthenticated ``locked-out`` if ``RecordSignInAttempt`` would, so that the attempt need not be logged."""
    sign_in_attempts.check(reader, email, address, now_ms)


@since(version=2)
def allow_sign_in_again(tx: Tx, email: str) -> None:
    """Forget the failed attempts of an account that is being enabled. A token of the same user may not enable it."""
    token_ownership.check_not_own_account(tx, email)
    sign_in_attempts.clear_attempts(tx, email)


def set_administrator(tx: Tx, email: str, password_hash: str) -> None:
    """Create an administrator, or make the existing account one, with this password hash (argon2id).

    Ends the sessions of an existing account.
    """
    email = normalize_email(tx, email)
    allow_sign_in_again(tx, email)
    row = find_account(tx, email)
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
        external_users.require_local_password(tx, row.id)
        tx.execute(
            "UPDATE user SET role = ?, password_hash = ?, must_change = 0, disabled = 0 WHERE id = ?",
            (Role.ADMIN.value, password_hash, row.id),
        )
        tx.execute("DELETE FROM session WHERE user = ?", (row.id,))
        passkeys.restrict_after_reset(tx, row.id)
    tx.event("user.administrator", "user", email, event_text("user.administrator", email=email))
