"""Writes the passkeys of operators and tenants. The agent checks signatures; the log lets each work only once."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, Invalid, ResourceExhausted, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.passkey import errors, records
from girginosvm.features.access.passkey.fields import Challenge, CheckedKey, CheckedSignature
from girginosvm.features.access.passkey.records import Passkey, Site
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_PASSKEYS: Final = 20  # of one user


def _refuse_level(*_: object) -> None:
    raise Conflict(
        "level-low",
        phrase("passkeys can be added when all nodes have been upgraded"),
        hint="girginosvm status",
    )


@since(level=4, before=_refuse_level)
def check_addition(db: Database, user: str, name: str) -> None:
    """Raise the reason why a user cannot get a further passkey with this name."""
    _free_name(db, user, name)
    if len(records.passkeys_of(db, user)) >= MAX_PASSKEYS:
        detail = phrase("a user can have at most {count} passkeys; delete one first", count=MAX_PASSKEYS)
        raise ResourceExhausted("passkey-limit", detail)


def add(tx: Tx, site: Site, user: str, name: str, key: CheckedKey, *, is_verified: bool) -> Passkey:
    """Store a new passkey, and use its challenge up. ``is_verified``: its device has verified the user."""
    _use_challenge(tx, key.challenge)
    check_addition(tx, user, name)
    if records.find_by_credential(tx, site, key.credential_id):
        raise Conflict("passkey-exists", phrase("this passkey was added before"))
    passkey = tx.new_id()
    tx.insert(
        "passkey",
        id=passkey,
        created_index=tx.index,
        site=site,
        user=user,
        name=name.strip(),
        host=key.host,
        credential_id=key.credential_id,
        public_key=key.public_key,
        sign_count=key.sign_count,
        created_at_ms=tx.log_time_ms,
    )
    if is_verified:
        _trust_verification(tx, passkey)
    return records.get_own(tx, user, passkey)


def require(db: Database, user: str, passkey: str) -> Passkey:
    """Return the passkey that has just signed. Raises Forbidden ``passkey-refused`` if it was deleted meanwhile."""
    found = records.find_own(db, user, passkey)
    if found is None or found.id != passkey:
        raise errors.not_accepted()
    return found


def require_alone(db: Database, user: str, passkey: str) -> None:
    """Raise Forbidden ``passkey-refused`` unless the passkey that has just signed may still replace the password."""
    if require(db, user, passkey).needs_password:
        raise errors.needs_password_once()
    if not records.is_verification_trusted(db, passkey):
        raise errors.verification_not_trusted()


def restrict_after_reset(tx: Tx, user: str) -> None:
    """Make the passkeys of a user whose password was reset second factors only: an intruder may have added one."""
    tx.execute("UPDATE passkey SET needs_password = 1 WHERE user = ?", (user,))


def restrict_after_restore(tx: Tx, _: str) -> None:
    """Make all passkeys second factors only: any of them may have been deleted since the backup."""
    tx.execute("UPDATE passkey SET needs_password = 1")


def accept_with_password(tx: Tx, passkey: str, *, is_verified: bool) -> None:
    """Record that a passkey has signed in with the present password. With ``is_verified``, it may now replace that."""
    tx.execute("UPDATE passkey SET needs_password = 0 WHERE id = ? AND needs_password", (passkey,))
    if is_verified:
        _trust_verification(tx, passkey)


@since(level=5)
def _trust_verification(tx: Tx, passkey: str) -> None:
    tx.execute("INSERT OR IGNORE INTO passkey_verified VALUES (?)", (passkey,))


def use(tx: Tx, passkey: Passkey, signature: CheckedSignature) -> bool:
    """Use the challenge of a signature up, and return whether its counter is accepted."""
    _use_challenge(tx, signature.challenge)
    if not passkey.accepts_count(signature.sign_count):
        tx.execute("UPDATE passkey SET counter_failed_at_ms = ? WHERE id = ?", (tx.log_time_ms, passkey.id))
        return False
    sql = "UPDATE passkey SET sign_count = ?, used_at_ms = ? WHERE id = ?"
    tx.execute(sql, (signature.sign_count, tx.log_time_ms, passkey.id))
    return True


def rename(tx: Tx, passkey: Passkey, name: str) -> str:
    """Give a passkey another name, and return that as it is stored."""
    name = _free_name(tx, passkey.user, name, passkey.id)
    tx.execute("UPDATE passkey SET name = ? WHERE id = ?", (name, passkey.id))
    return name


def delete(tx: Tx, passkey: Passkey) -> None:
    """Delete one passkey."""
    tx.execute("DELETE FROM passkey WHERE id = ?", (passkey.id,))


def delete_all(tx: Tx, user: str) -> None:
    """Delete all passkeys of a user."""
    tx.execute("DELETE FROM passkey WHERE user = ?", (user,))


def _use_challenge(tx: Tx, challenge: Challenge) -> None:
    if challenge.expires_at_ms <= tx.log_time_ms or records.is_challenge_used(tx, challenge.id):
        raise errors.expired()
    tx.execute("DELETE FROM passkey_challenge WHERE expires_at_ms <= ?", (tx.log_time_ms,))
    tx.insert("passkey_challenge", id=challenge.id, expires_at_ms=challenge.expires_at_ms)


def _free_name(db: Database, user: str, text: str, renamed: str = "") -> str:
    name = text.strip()
    # str.isprintable differs between releases of Python, and every node has to come to the same result.
    if not name or any(letter < " " or "\x7f" <= letter <= "\x9f" for letter in name):
        detail = phrase("give the passkey a name of one line, such as that of its device")
        raise Invalid("body-invalid", detail, errors=(field_error("/name", detail),))
    if (other := records.find_own(db, user, name)) and other.id != renamed:
        detail = phrase("there is already a passkey {name}; choose another name", name=other.name)
        raise Conflict("passkey-exists", detail, errors=(field_error("/name", detail),))
    return name
