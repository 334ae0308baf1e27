"""Reads and deletes the second factors of operators, and limits how many wrong codes can be tried.

Wrong codes have a counter of their own, for the account and from all addresses. Only a correct code resets it: whoever
guesses codes knows the password, which resets the counters of ``sign_in_attempts``.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, Unauthenticated
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.records import LACKS_SECOND_FACTOR, usable_grants, waiting_grants
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.features.access.passkey.records import passkeys_of
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

# After this many wrong codes in a row, one code can be tried in each pause. Recovery codes work at any time.
MAX_FAILURES: Final = 10
PAUSE_MS: Final = 15 * 60 * 1000


class SecondFactor(Record, frozen=True, kw_only=True):
    """The secret that a user's app shares. It counts once it is ``confirmed`` by a first code."""

    id: str
    user: str
    sealed_secret: str
    confirmed: bool
    last_step: int  # the time step of the last code that was accepted
    failures: int
    failed_at_ms: int


def find(db: Database, user: str) -> SecondFactor | None:
    """Return the second factor of a user, also one that is not confirmed yet."""
    return db.load_one(SecondFactor, "SELECT * FROM second_factor WHERE user = ?", (user,))


def find_confirmed(db: Database, user: str) -> SecondFactor | None:
    """Return the app whose codes this user can sign in with, or None."""
    factor = find(db, user)
    return factor if factor and factor.confirmed else None


def factor_ids(db: Database, user: str) -> list[str]:
    """Return the IDs of a user's app and passkeys. A sign-in with the password needs one of them, if there is any."""
    app = find_confirmed(db, user)
    return ([app.id] if app else []) + [passkey.id for passkey in passkeys_of(db, user)]


def missing_error() -> Conflict:
    """Return the error for a request about a second factor that does not exist, or was replaced meanwhile."""
    return Conflict(
        "second-factor-missing", phrase("this user has no second factor"), hint="girginosvm user totp enable"
    )


def missing_app_error(db: Database, user: str) -> Conflict:
    """Return the error for a request about the authenticator app of a user who has none."""
    if not passkeys_of(db, user):
        return missing_error()
    detail = phrase("this user has passkeys, and no authenticator app")
    return Conflict("second-factor-missing", detail, hint="girginosvm user passkey --help")


def must_set_up(db: Database, user: str) -> bool:
    """Return whether a user can do nothing before setting up a second factor.

    That is so if the role in the cluster requires one, or if the user has no such role and all grants wait for it.
    """
    role = db.value("SELECT role FROM user WHERE id = ?", (user,))
    if db.one(f"SELECT 1 FROM second_factor_role WHERE role = ?2 AND {LACKS_SECOND_FACTOR}", (user, role)):
        return True
    return role == "none" and bool(waiting_grants(db, user)) and not usable_grants(db, user)


def has_recovery_code(db: Database, user: str, code_hash: str) -> bool:
    """Return whether a user has this recovery code, and has not used it."""
    return db.one("SELECT 1 FROM recovery_code WHERE user = ? AND code_hash = ?", (user, code_hash)) is not None


def count_recovery_codes(db: Database, user: str) -> int:
    """Return how many recovery codes a user has left."""
    return int(db.value("SELECT count(*) FROM recovery_code WHERE user = ?", (user,)))


def check_pause(failures: int, failed_at_ms: int, now_ms: int) -> None:
    """Raise Unauthenticated ``locked-out`` if no code may be tried now."""
    left_ms = failed_at_ms + PAUSE_MS - now_ms
    if failures >= MAX_FAILURES and left_ms > 0:
        seconds = -(-left_ms // 1000)
        detail = phrase("too many wrong codes; try again in {seconds} s, or enter a recovery code", seconds=seconds)
        raise Unauthenticated("locked-out", detail, retry_after_s=seconds)


def clear_failures(tx: Tx, user: str) -> None:
    """Forget the wrong codes of a user."""
    tx.execute("UPDATE second_factor SET failures = 0 WHERE user = ?", (user,))


def use_recovery_code(tx: Tx, user: str, code_hash: str) -> bool:
    """Use a recovery code up. Returns False if the user does not have it."""
    return tx.execute("DELETE FROM recovery_code WHERE user = ? AND code_hash = ?", (user, code_hash)) > 0


def replace_recovery_codes(tx: Tx, user: str, hashes: tuple[str, ...]) -> None:
    """Give a user the recovery codes with these hashes, in place of the old ones."""
    tx.execute("DELETE FROM recovery_code WHERE user = ?", (user,))
    for code_hash in sorted(set(hashes)):
        tx.insert("recovery_code", user=user, code_hash=code_hash)


def delete_needless_codes(tx: Tx, user: str) -> None:
    """Delete the recovery codes of a user who has no second factor left."""
    if not factor_ids(tx, user):
        replace_recovery_codes(tx, user, ())


def end_other_sessions(tx: Tx, user: str, token_hash: str) -> None:
    """End all sessions of a user but the one with this token."""
    tx.execute("DELETE FROM session WHERE user = ? AND token_hash != ?", (user, token_hash))


def delete(tx: Tx, user: str) -> None:
    """Delete the passkeys, the secret of the app and the recovery codes of a user."""
    passkeys.delete_all(tx, user)
    delete_app(tx, user)


def delete_app(tx: Tx, user: str) -> None:
    """Delete the secret of a user's app. The recovery codes stay if the user has a passkey."""
    tx.execute("DELETE FROM second_factor WHERE user = ?", (user,))
    delete_needless_codes(tx, user)
