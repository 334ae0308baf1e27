"""Counts sign-in attempts, and limits them so that passwords cannot be guessed.

There are three counters, each over the last 15 minutes: per account and source, per source, and per account. The first
one locks the account for that source. The other two only slow attempts down, because many users share a source, and
anyone can try an account from many sources.
"""

from __future__ import annotations

import ipaddress
from typing import Final

from girginosvm.core.errors import Unauthenticated
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.records import find_account
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

# Failed attempts per account and source before this pair is locked for LOCKOUT_MS.
MAX_ATTEMPTS: Final = 10
LOCKOUT_MS: Final = 15 * 60 * 1000
# Failed attempts per source over all accounts, and per account over all sources. Above the limit, only one attempt per
# pause is allowed. The pause grows with each further multiple of the limit. Known sources of an account are exempt.
MAX_ADDRESS_ATTEMPTS: Final = 100
MAX_ACCOUNT_ATTEMPTS: Final = 30
PAUSE_MS: Final = 5_000
MAX_PAUSE_MS: Final = 60_000
# How long a source stays known after a user has signed in from it.
KNOWN_SOURCE_MS: Final = 90 * 24 * 3600 * 1000


class _Attempts(Record, frozen=True, kw_only=True):
    count: int
    last_at_ms: int


def normalize_source(address: str) -> str:
    """Return what counts as one source of attempts: an IPv4 address, or the /64 of an IPv6 address.

    One host usually has a whole /64 (RFC 6177).
    """
    try:
        ip = ipaddress.ip_address(address.partition("%")[0])
    except ValueError:  # the Unix socket has no IP address
        return address
    if isinstance(ip, ipaddress.IPv4Address):
        return str(ip)
    return str(ip.ipv4_mapped or f"{ipaddress.IPv6Address(int(ip) >> 64 << 64)}/64")


def check(db: Database, email: str, address: str, now_ms: int) -> None:
    """Raise Unauthenticated ``locked-out`` if this account must not be tried from this address now.

    ``now_ms`` is log time.
    """
    source = normalize_source(address)
    count, last_ms = get_attempts(db, email, source)
    if count >= MAX_ATTEMPTS and now_ms < last_ms + LOCKOUT_MS:
        raise lockout_error(last_ms + LOCKOUT_MS - now_ms)
    left_ms = max(
        _remaining_pause_ms(*get_attempts(db, "", source), MAX_ADDRESS_ATTEMPTS, now_ms),
        _remaining_pause_ms(*get_attempts(db, email, ""), MAX_ACCOUNT_ATTEMPTS, now_ms),
    )
    if left_ms > 0 and not _is_known_source(db, email, source):
        raise _throttled_error(left_ms)


def record_attempt(tx: Tx, email: str, address: str) -> None:
    """Count an attempt before its password is checked. The attempt that reaches a limit is recorded as an event."""
    source = normalize_source(address)
    tx.execute("DELETE FROM sign_in_attempt WHERE last_at_ms <= ?", (tx.log_time_ms - LOCKOUT_MS,))
    for key in ((email, source), ("", source), (email, "")):
        tx.execute(
            "INSERT INTO sign_in_attempt VALUES (?, ?, 1, ?) ON CONFLICT DO UPDATE "
            "SET count = count + 1, last_at_ms = excluded.last_at_ms",
            (*key, tx.log_time_ms),
        )
    user = find_account(tx, email)
    # The name of an unknown account is not recorded: it may be a password typed into the wrong field.
    subject = user.id if user else ""
    if get_attempts(tx, email, source)[0] == MAX_ATTEMPTS:
        if user:
            text = event_text("sign-in.locked", count=MAX_ATTEMPTS, email=email, address=source)
        else:
            text = event_text("sign-in.locked.unknown", count=MAX_ATTEMPTS, address=source)
        tx.event("sign-in.locked", "user", subject, text)
    if get_attempts(tx, "", source)[0] == MAX_ADDRESS_ATTEMPTS:
        text = event_text("sign-in.slowed.address", count=MAX_ADDRESS_ATTEMPTS, address=source)
        tx.event("sign-in.slowed", "user", "", text)
    if user and get_attempts(tx, email, "")[0] == MAX_ACCOUNT_ATTEMPTS:
        text = event_text("sign-in.slowed.account", count=MAX_ACCOUNT_ATTEMPTS, email=email)
        tx.event("sign-in.slowed", "user", subject, text)


def record_success(tx: Tx, user: str, email: str, address: str) -> int:
    """Reset the attempts of this account and source after a correct password, and remember the source.

    Returns the number of failed attempts before this one.
    """
    source = normalize_source(address)
    attempts, _ = get_attempts(tx, email, source)
    tx.execute("DELETE FROM sign_in_attempt WHERE email = ? AND address = ?", (email, source))
    for key in (("", source), (email, "")):
        tx.execute(
            "UPDATE sign_in_attempt SET count = max(0, count - ?) WHERE email = ? AND address = ?", (attempts, *key)
        )
    tx.execute("DELETE FROM sign_in_source WHERE last_at_ms <= ?", (tx.log_time_ms - KNOWN_SOURCE_MS,))
    tx.execute("INSERT OR REPLACE INTO sign_in_source VALUES (?, ?, ?)", (user, source, tx.log_time_ms))
    return max(0, attempts - 1)


def withdraw_attempt(tx: Tx, email: str, address: str) -> None:
    """Take one attempt off the counters, because its password was correct."""
    source = normalize_source(address)
    for key in ((email, source), ("", source), (email, "")):
        tx.execute("UPDATE sign_in_attempt SET count = max(0, count - 1) WHERE email = ? AND address = ?", key)


def clear_attempts(tx: Tx, email: str) -> None:
    """Forget all attempts for this account, from every source."""
    tx.execute("DELETE FROM sign_in_attempt WHERE email = ?", (email,))


def forget_sources(tx: Tx, user: str) -> None:
    """Forget the known sources of a user whose password was replaced: the old password may have been used there."""
    tx.execute("DELETE FROM sign_in_source WHERE user = ?", (user,))


def lockout_error(left_ms: int) -> Unauthenticated:
    """Return the error for too many attempts. It is the same whether or not the account exists."""
    seconds = max(1, -(-left_ms // 1000))
    detail = phrase(
        "too many failed sign-in attempts for this user from this address; try again in {seconds} s", seconds=seconds
    )
    return Unauthenticated("locked-out", detail, retry_after_s=seconds)


def _throttled_error(left_ms: int) -> Unauthenticated:
    seconds = max(1, -(-left_ms // 1000))
    detail = phrase("too many failed sign-in attempts; the next attempt is possible in {seconds} s", seconds=seconds)
    return Unauthenticated("locked-out", detail, retry_after_s=seconds)


def get_attempts(db: Database, email: str, source: str) -> tuple[int, int]:
    """Return the number of attempts and the time of the last one."""
    row = db.load_one(_Attempts, "SELECT * FROM sign_in_attempt WHERE email = ? AND address = ?", (email, source))
    return (row.count, row.last_at_ms) if row else (0, 0)


def _remaining_pause_ms(count: int, last_ms: int, limit: int, now_ms: int) -> int:
    """Return how many milliseconds of the pause after the last attempt remain."""
    if count < limit or now_ms >= last_ms + LOCKOUT_MS:
        return 0
    return last_ms + min(PAUSE_MS * (count // limit), MAX_PAUSE_MS) - now_ms


def _is_known_source(db: Database, email: str, source: str) -> bool:
    """Return whether the user has signed in from this source before."""
    sql = "SELECT 1 FROM sign_in_source JOIN user ON user.id = sign_in_source.user WHERE email = ? AND source = ?"
    return db.one(sql, (email, source)) is not None
