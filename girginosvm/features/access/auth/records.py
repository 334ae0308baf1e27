"""The rows of users, sessions and API tokens as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

from girginosvm.core.access import Role
from girginosvm.state.records import Database, Record

# The roles that a user can have in the whole cluster, the highest first.
USER_ROLES: Final = (Role.ADMIN, Role.OPERATOR, Role.VIEWER)


class Account(Record, frozen=True, kw_only=True):
    """A user, with the data that a sign-in needs."""

    id: str
    email: str
    role: Role
    password_hash: str
    disabled: bool
    must_change: bool  # the user has to choose a new password at the next sign-in


class Session(Record, frozen=True, kw_only=True):
    """The session of a user who has signed in."""

    token_hash: str
    user: str
    address: str
    created_at_ms: int
    expires_at_ms: int

    @property
    def id(self) -> str:
        """The beginning of the token's hash, which names the session without revealing its token."""
        return self.token_hash[:12]


class Token(Record, frozen=True, kw_only=True):
    """An API token. It keeps its row and its name after it has expired or was revoked."""

    id: str
    name: str
    role: Role
    created_by: str
    created_at_ms: int
    expires_at_ms: int | None
    revoked_at_ms: int | None


def find_account(db: Database, email: str) -> Account | None:
    """Return the account with this e-mail address, or None."""
    return db.load_one(Account, "SELECT * FROM user WHERE email = ?", (email,))


def find_account_by_id(db: Database, user: str) -> Account | None:
    """Return the account with this ID, or None."""
    return db.load_one(Account, "SELECT * FROM user WHERE id = ?", (user,))


def find_session(db: Database, token_hash: str) -> Session | None:
    """Return the session with this token, or None. It may have expired."""
    return db.load_one(Session, "SELECT * FROM session WHERE token_hash = ?", (token_hash,))


def find_token(db: Database, token: str) -> Token | None:
    """Return the API token with this ID, or None."""
    return db.load_one(Token, "SELECT * FROM token WHERE id = ?", (token,))


def find_token_by_name(db: Database, name: str) -> Token | None:
    """Return the API token with this name, or None."""
    return db.load_one(Token, "SELECT * FROM token WHERE name = ?", (name,))
