"""What version 1 of the commands for users and sessions does differently. Old log entries must give the same rows."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import Command
from girginosvm.features.access.auth import sign_in_attempts
from girginosvm.features.access.auth.records import Account, Session
from girginosvm.features.access.auth.responses import Disabled, RemainingSchedule
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_MAX_ATTEMPTS: Final = 10
_MAX_ADDRESS_ATTEMPTS: Final = 100
_LOCKOUT_MS: Final = 15 * 60 * 1000


def normalize_email(db: Database, email: str) -> str:
    """Return an e-mail address in lower case. Turkish letters are not replaced."""
    return email.strip().lower()


def new_user_email(tx: Tx, email: str) -> str:
    """Return the address of a new user in lower case. Neither Turkish letters nor a final line break are removed."""
    return email.lower()


def keep_tokens(command: Command, tx: Tx, account: Account) -> Disabled:
    """Leave the tokens of a disabled user valid."""
    return Disabled(account.id)


def check_sign_in(db: Database, email: str, address: str, now_ms: int) -> None:
    """Raise Unauthenticated ``locked-out`` after too many attempts from an address, for one account or for all."""
    for key, limit in ((email, _MAX_ATTEMPTS), ("", _MAX_ADDRESS_ATTEMPTS)):
        count, last_at_ms = sign_in_attempts.get_attempts(db, key, address)
        if count >= limit and now_ms < last_at_ms + _LOCKOUT_MS:
            raise sign_in_attempts.lockout_error(last_at_ms + _LOCKOUT_MS - now_ms)


def record_sign_in_attempt(tx: Tx, email: str, address: str) -> None:
    """Count an attempt by its exact address. Accounts have no counter over all addresses, and no event is written."""
    check_sign_in(tx, email, address, tx.log_time_ms)
    tx.execute("DELETE FROM sign_in_attempt WHERE last_at_ms <= ?", (tx.log_time_ms - _LOCKOUT_MS,))
    for key in (email, ""):
        tx.execute(
            "INSERT INTO sign_in_attempt VALUES (?, ?, 1, ?) ON CONFLICT DO UPDATE "
            "SET count = count + 1, last_at_ms = excluded.last_at_ms",
            (key, address, tx.log_time_ms),
        )


def accept_any_password(command: Command, tx: Tx, account: Account) -> bool:
    """Open the session also if the password was changed after it had been checked."""
    return True


def record_success(tx: Tx, account: Account, address: str) -> int:
    """Reset the attempts for the account, and take this one off those of the address. Failures are not mentioned."""
    tx.execute("DELETE FROM sign_in_attempt WHERE email = ? AND address = ?", (account.email, address))
    tx.execute("UPDATE sign_in_attempt SET count = max(0, count - 1) WHERE email = '' AND address = ?", (address,))
    return 0


def unlimited_session_end(tx: Tx, session: Session, expires_at_ms: int) -> int:
    """Let a session be renewed for ever."""
    return expires_at_ms


def no_schedules(tx: Tx, email: str) -> tuple[RemainingSchedule, ...]:
    """List no schedules of a locked user: their authors are not stored."""
    return ()
