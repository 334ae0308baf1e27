"""The rows of members, former members, join tokens and CAs as records, and the functions that load them."""

from __future__ import annotations

from typing import Literal

from girginosvm.state.records import Database, Record


class MemberRow(Record, frozen=True):
    """A member as the database has it. Whether it votes is in Raft's configuration."""

    id: str
    name: str
    address: str  # IP:port of Raft
    api: str  # IP:port of the API
    state: str  # joining or member
    witness: bool
    drained: bool = False
    lead: Literal["", "first", "any", "last"] = ""  # the operators' leader preference; "" if none is set


class FormerMember(Record, frozen=True, kw_only=True):
    """A member that has left or was removed. Its ID is never admitted again."""

    id: str
    name: str
    reason: str
    lead: str  # its leader preference, for the case that the host returns under another ID


class StoredJoinToken(Record, frozen=True, kw_only=True):
    """A join token, of which the database has only the hash."""

    token_hash: str
    created_by: str
    expires_at_ms: int
    used_by: str  # the ID of the member that it has admitted, or empty
    revoked_at_ms: int | None


class Ca(Record, frozen=True):
    """One of the cluster's CAs. Its keys are encrypted; decrypted, they are PEM and base64."""

    generation: int
    certificate: str
    sealed_key: str
    sealed_cluster_key: str
    phase: str  # offered, used or old


class CaTrust(Record, frozen=True):
    """The generations of the CAs that a member uses. They are 0 before it has reported them."""

    member: str
    trusts: int  # the newest one that it trusts
    shows: int  # the one that signed its certificate


def find_member(db: Database, member: str) -> MemberRow | None:
    """Return the member with this ID, or None."""
    return db.load_one(MemberRow, "SELECT * FROM member WHERE id = ?", (member,))


def find_member_by_name(db: Database, name: str) -> MemberRow | None:
    """Return the member with this name, or None."""
    return db.load_one(MemberRow, "SELECT * FROM member WHERE name = ?", (name,))


def find_former_member(db: Database, member: str) -> FormerMember | None:
    """Return the former member with this ID, or None."""
    return db.load_one(FormerMember, "SELECT * FROM member_gone WHERE id = ?", (member,))


def find_join_token(db: Database, token_hash: str) -> StoredJoinToken | None:
    """Return the join token with this hash, or None. It may be used, expired or revoked."""
    return db.load_one(StoredJoinToken, "SELECT * FROM join_token WHERE token_hash = ?", (token_hash,))


def newest_ca(db: Database) -> Ca | None:
    """Return the CA of the highest generation, or None before the first one was stored."""
    return db.load_one(Ca, "SELECT * FROM ca ORDER BY generation DESC LIMIT 1")
