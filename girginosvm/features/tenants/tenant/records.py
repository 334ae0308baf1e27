"""The rows of tenants as records, and the functions that load them."""

from __future__ import annotations

from typing import Literal

from girginosvm.core.errors import NotFound
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.tenants import TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.passkey.records import passkeys_of
from girginosvm.state.records import Database, Record

LinkKind = Literal["sign-in", "invitation"]


class TenantUser(Record, frozen=True, kw_only=True):
    """A user of a customer. ``password_hash`` is empty until the user has a password."""

    id: str
    customer: str
    email: str
    role: TenantRole
    password_hash: str
    created_at_ms: int
    signed_in_at_ms: int | None
    is_locked: bool


class Link(Record, frozen=True, kw_only=True):
    """A link that signs a user in once. With an invitation, the user also chooses a password."""

    user: str
    kind: LinkKind
    opens_vm: str
    expires_at_ms: int


class SecondFactor(Record, frozen=True, kw_only=True):
    """The authenticator app of a user. It is asked for only once it is confirmed. ``secret`` is encrypted."""

    secret: str
    is_confirmed: bool
    last_step: int
    attempts: int  # since the last correct code
    last_attempt_at_ms: int


def find_user(db: Database, customer: str, text: str) -> TenantUser | None:
    """Return the user of this customer who has this ID or e-mail address, or None."""
    sql = "SELECT * FROM tenant_user WHERE customer = ? AND ? IN (id, email) ORDER BY id"
    return db.load_one(TenantUser, sql, (customer, lowercase_email(text)))


def get_user(db: Database, customer: str, text: str) -> TenantUser:
    """Return the user of this customer who has this ID or e-mail address. Raises NotFound ``tenant-missing``."""
    user = find_user(db, customer, text)
    if user is None:
        raise NotFound("tenant-missing", phrase("{resource} {value} does not exist", resource="user", value=repr(text)))
    return user


def find_user_by_id(db: Database, user: str) -> TenantUser | None:
    """Return the user with this ID, whatever its customer, or None."""
    return db.load_one(TenantUser, "SELECT * FROM tenant_user WHERE id = ?", (user,))


def users_with_password(db: Database, email: str) -> list[TenantUser]:
    """Return the users of all customers who have this e-mail address and a password, the oldest first."""
    sql = "SELECT * FROM tenant_user WHERE email = ? AND password_hash <> '' ORDER BY created_index, id"
    return db.load(TenantUser, sql, (email,))


def find_link(db: Database, secret_hash: str, now_ms: int) -> Link | None:
    """Return the link with this secret, or None if it is unknown, was used or has expired."""
    sql = "SELECT * FROM tenant_link WHERE secret_hash = ? AND expires_at_ms > ?"
    return db.load_one(Link, sql, (secret_hash, now_ms))


def find_second_factor(db: Database, user: str) -> SecondFactor | None:
    """Return the second factor of a user, also one that is not confirmed yet, or None."""
    return db.load_one(SecondFactor, "SELECT * FROM tenant_second_factor WHERE user = ?", (user,))


def confirmed_second_factor(db: Database, user: str) -> SecondFactor | None:
    """Return the app whose codes the user can sign in with, or None."""
    factor = find_second_factor(db, user)
    return factor if factor and factor.is_confirmed else None


def has_second_factor(db: Database, user: str) -> bool:
    """Return whether a user has an app or a passkey, so that a password or a link alone does not sign in."""
    return bool(confirmed_second_factor(db, user) or passkeys_of(db, user))


def recovery_hashes(db: Database, user: str) -> list[str]:
    """Return the hashes of the recovery codes that a user has left."""
    return db.column("SELECT code_hash FROM tenant_recovery_code WHERE user = ? ORDER BY code_hash", (user,))
