"""Checks tokens: whether a session or API token is valid, and who owns it. The database holds only SHA-256 hashes."""

from __future__ import annotations

import hashlib

from girginosvm.core.access import Actor, Role
from girginosvm.core.codec import ExpectedRows
from girginosvm.core.errors import Unauthenticated
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import token_ownership
from girginosvm.features.access.auth.records import find_account_by_id, find_token
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record


class TokenOwner(Record, frozen=True):
    """The owner of a session token or API token. ``expires_at_ms`` is None for a token that never expires."""

    kind: str
    id: str
    name: str
    role: Role
    must_change: bool
    expires_at_ms: int | None


def digest(text: str) -> str:
    """Return the SHA-256 of a text in hex.

    A fast hash is enough for a token, which has 256 random bits, and to identify a password hash.
    """
    return hashlib.sha256(text.encode("utf-8", "surrogatepass")).hexdigest()


def find_token_owner(reader: Reader, token_hash: str, now_ms: int) -> TokenOwner | None:
    """Return the owner of the token with this hash, or None if it is unknown, expired, revoked or its user disabled."""
    return reader.load_one(
        TokenOwner,
        "SELECT 'session' AS kind, user.id, email AS name, role, must_change, expires_at_ms FROM session "
        "JOIN user ON user.id = session.user WHERE token_hash = ? AND expires_at_ms > ? AND disabled = 0 UNION ALL "
        "SELECT 'token', id, name, role, 0, expires_at_ms FROM token "
        "WHERE token_hash = ? AND revoked_at_ms IS NULL AND (expires_at_ms IS NULL OR expires_at_ms > ?)",
        (token_hash, now_ms, token_hash, now_ms),
    )


def token_exists(reader: Reader, token_hash: str) -> bool:
    """Return whether a token with this hash was ever created. It may be revoked."""
    return reader.one("SELECT 1 FROM token WHERE token_hash = ?", (token_hash,)) is not None


def has_cluster_token(reader: Reader) -> bool:
    """Return whether the cluster token was recorded. From then on the row counts, not the settings file."""
    return reader.one("SELECT 1 FROM token WHERE name = ?", (token_ownership.CLUSTER_TOKEN,)) is not None


def is_active_token(reader: Reader, token_hash: str) -> bool:
    """Return whether a token with this hash exists and is not revoked."""
    return reader.one("SELECT 1 FROM token WHERE token_hash = ? AND revoked_at_ms IS NULL", (token_hash,)) is not None


def expected_actor_rows(reader: Reader, actor: Actor) -> tuple[ExpectedRows, ...]:
    """Return the version of the user or token row that authorizes a change.

    The change is rejected when it is applied if that row has changed by then: disabled, revoked, or another role.
    Raises Unauthenticated ``token-invalid`` if the row no longer authorizes the actor now.
    """
    if actor.kind in ("local", "system") or actor.id.startswith("node:"):
        return ()
    user, token = find_account_by_id(reader, actor.id), find_token(reader, actor.id)
    row = user or token
    if row is None and actor.kind == "node":  # the node acts for itself, not for a user
        return ()
    has_ended = user.disabled if user else token is not None and token.revoked_at_ms is not None
    # A node that acts for a user has its own role.
    if row is None or has_ended or (actor.kind != "node" and row.role != actor.role):
        raise invalid_token()
    return (reader.row_version("user" if user else "token", "id", actor.id),)


def invalid_token() -> Unauthenticated:
    """Return the error for every token that is not accepted, whatever the reason."""
    return Unauthenticated("token-invalid", phrase("invalid or expired token"))
