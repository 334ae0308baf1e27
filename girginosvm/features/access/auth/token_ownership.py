"""Finds the tokens that belong to a user, also through other tokens.

Disabling a user revokes the tokens that the user created, and none of these may enable the user again.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, Forbidden
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.records import find_token_by_name
from girginosvm.features.access.grant.records import delete_grants_of
from girginosvm.features.access.ssh_key.records import delete_keys_of
from girginosvm.features.cluster.membership import service as membership
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# Name of the administrator token from the settings file. It is an ordinary token row and can be revoked.
CLUSTER_TOKEN: Final = "cluster-token"
# Names of the platform's own actors. Rows record their creator by name only, so no token may have one of these names.
RESERVED_NAMES: Final = ("root", "sign-in", "system", CLUSTER_TOKEN)


def tokens_created_by(tx: Tx, email: str) -> tuple[str, ...]:
    """Return the names of the tokens that this user created, and of the tokens created with those."""
    names: set[str] = set()
    creators = [email]
    while creators:
        for name in tx.column("SELECT name FROM token WHERE created_by = ? ORDER BY name", (creators.pop(),)):
            if name not in names:
                names.add(name)
                creators += [] if name in RESERVED_NAMES else [name]
    return tuple(sorted(names))


def revoke_tokens_of(tx: Tx, email: str) -> tuple[str, ...]:
    """Revoke all API and join tokens of this user, and return the names of the revoked API tokens."""
    names, revoked = tokens_created_by(tx, email), []
    for name in names:
        token = find_token_by_name(tx, name)
        if token is not None and token.revoked_at_ms is None:
            tx.execute("UPDATE token SET revoked_at_ms = ? WHERE id = ?", (tx.log_time_ms, token.id))
            delete_keys_of(tx, token.id)
            delete_grants_of(tx, token.id)
            tx.event("token.revoked", "token", token.id, event_text("token.revoked", name=name))
            revoked.append(name)
    for creator in (email, *(name for name in names if name not in RESERVED_NAMES)):
        membership.revoke_tokens_of(tx, creator)
    return tuple(revoked)


@since(version=2)
def check_token_name(tx: Tx, name: str) -> None:
    """Raise Conflict ``name-reserved`` if the platform or a node already has this name in the event log."""
    if name in RESERVED_NAMES or membership.is_called(tx, name):
        raise Conflict(
            "name-reserved",
            phrase("the name {name} is reserved: the event log uses it for the system or a node", name=name),
        )


def check_not_own_account(tx: Tx, email: str) -> None:
    """Raise Forbidden ``own-account`` if a token tries to enable the account of the user who created it."""
    if tx.actor.kind == "token" and tx.actor.name in tokens_created_by(tx, email):
        raise Forbidden(
            "own-account",
            phrase(
                "the token {actor} cannot enable {email}, because this user created the token",
                actor=tx.actor.name,
                email=email,
            ),
            hint=phrase("ask another administrator, or run the command as root on a node"),
        )
