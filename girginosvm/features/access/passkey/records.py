"""The rows of passkeys as records, and the functions that load them."""

from __future__ import annotations

from typing import Literal

from girginosvm.core.errors import NotFound
from girginosvm.core.parsing.text import fold_case
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record
from girginosvm.state.versions import since

# Operators sign in to the panel, and tenants to the portal.
Site = Literal["panel", "portal"]


class Passkey(Record, frozen=True, kw_only=True):
    """The public half of a passkey. Binary values are in base64url."""

    id: str
    user: str
    name: str
    host: str  # the only host name at which it works: WebAuthn's ID of the relying party
    credential_id: str
    public_key: str  # in the format COSE
    sign_count: int
    created_at_ms: int
    used_at_ms: int
    counter_failed_at_ms: int
    needs_password: bool  # it is only a second factor until it has signed in with the password

    def accepts_count(self, sign_count: int) -> bool:
        """Return whether the counter of a signature has grown. Synchronized passkeys have none, and always send 0."""
        return sign_count > self.sign_count or sign_count == self.sign_count == 0


def passkeys_of(db: Database, user: str) -> list[Passkey]:
    """Return the passkeys of an operator or a tenant, the oldest first."""
    return db.load(Passkey, "SELECT * FROM passkey WHERE user = ? ORDER BY created_index, id", (user,))


def find_own(db: Database, user: str, text: str) -> Passkey | None:
    """Return the passkey of this user that has this ID, or else this name in any letter case, or None."""
    own = passkeys_of(db, user)
    by_text = {fold_case(each.name): each for each in own} | {each.id: each for each in own}
    return by_text.get(fold_case(text))


def get_own(db: Database, user: str, text: str) -> Passkey:
    """Return the passkey of this user that has this ID or name. Raises NotFound ``passkey-missing``."""
    passkey = find_own(db, user, text)
    if passkey is None:
        raise NotFound("passkey-missing", phrase("this user has no passkey {name}", name=repr(text)))
    return passkey


def find_by_credential(db: Database, site: Site, credential_id: str) -> Passkey | None:
    """Return the passkey that a device knows by this ID, or None. One of the other site is never found."""
    return db.load_one(Passkey, "SELECT * FROM passkey WHERE site = ? AND credential_id = ?", (site, credential_id))


@since(level=5, before=lambda *_: True)
def is_verification_trusted(db: Database, passkey: str) -> bool:
    """Return whether the owner has shown the PIN, fingerprint or face for which this passkey asks.

    Anyone who finds a security key can give it its first PIN. WebAuthn calls this fact ``uvInitialized``.
    """
    return db.one("SELECT 1 FROM passkey_verified WHERE passkey = ?", (passkey,)) is not None


def is_challenge_used(db: Database, challenge: str) -> bool:
    """Return whether the challenge with this ID was answered before. Expired ones are forgotten."""
    return db.one("SELECT 1 FROM passkey_challenge WHERE id = ?", (challenge,)) is not None
