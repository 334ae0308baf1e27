"""The answers about passkeys. Operators and tenants get the same."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.features.access.passkey.origins import hosts_by_origin
from girginosvm.features.access.passkey.records import Site, is_verification_trusted, passkeys_of
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.records import Database


class PasskeyOptions(msgspec.Struct, frozen=True):
    """What a browser needs to create or use a passkey, in the JSON form of WebAuthn. It is valid for five minutes."""

    public_key: dict[str, Any]


class PasskeyInfo(msgspec.Struct, frozen=True, kw_only=True):
    """A passkey. It is ``usable`` while ``host`` is a public name. ``counter_failed_at``: when a signature was refused
    that may have come from a copy. ``needs_password``: it is only a second factor until it has signed in with the
    password. That is so after a password reset or a restore, and while it is not ``verified``: its device has not asked
    for a PIN, a fingerprint or a face when it was added, or at a sign-in with the password."""

    id: str
    name: str
    host: str
    usable: bool
    needs_password: bool
    verified: bool
    credential_id: str
    created_at: str
    last_used_at: str | None
    counter_failed_at: str | None


class Passkeys(msgspec.Struct, frozen=True, kw_only=True):
    """All passkeys of a user. ``origins``: where one can be added. ``has_app``: the user has an authenticator app."""

    items: list[PasskeyInfo]
    origins: list[str]
    has_app: bool


class PasskeyResult(msgspec.Struct, frozen=True):
    """The passkey that was changed or deleted."""

    id: str
    name: str


class AddedPasskey(PasskeyResult, frozen=True):
    """A new passkey. A user who had no recovery codes gets ten, which are shown only here."""

    recovery_codes: tuple[str, ...]


def list_passkeys(db: Database, site: Site, user: str, *, has_app: bool) -> Passkeys:
    """Return the passkeys of a user, the oldest first."""
    hosts = hosts_by_origin(db, site)
    items = [
        PasskeyInfo(
            id=each.id,
            name=each.name,
            host=each.host,
            usable=each.host in hosts.values(),
            needs_password=each.needs_password or not is_verification_trusted(db, each.id),
            verified=is_verification_trusted(db, each.id),
            credential_id=each.credential_id,
            created_at=rfc3339(each.created_at_ms),
            last_used_at=rfc3339(each.used_at_ms) if each.used_at_ms else None,
            counter_failed_at=rfc3339(each.counter_failed_at_ms) if each.counter_failed_at_ms else None,
        )
        for each in passkeys_of(db, user)
    ]
    return Passkeys(items=items, origins=list(hosts), has_app=has_app)
