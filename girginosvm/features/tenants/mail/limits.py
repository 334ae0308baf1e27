"""Limits the e-mails that tenants and visitors can cause. The counts are in the database, so all nodes share them."""

from __future__ import annotations

from typing import Final, NamedTuple

from girginosvm.features.access.auth.tokens import digest
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

HOUR_MS: Final = 3600 * 1000
DAY_MS: Final = 24 * HOUR_MS
_MAX_PRUNED: Final = 50


class Limit(NamedTuple):
    """At most ``most`` within a period, which begins with the first one."""

    name: str
    most: int
    period_ms: int

    def key(self, subject: str) -> str:
        """Return the key of a count. It is a hash, so that the table has no address."""
        return digest(f"{self.name} {subject}")


REQUESTS_OF_CLIENT: Final = Limit("requests", 10, HOUR_MS)
REQUESTS_IN_ALL: Final = Limit("all requests", 300, HOUR_MS)
HOURLY_RESETS: Final = Limit("hourly resets", 3, HOUR_MS)
DAILY_RESETS: Final = Limit("daily resets", 10, DAY_MS)
INVITATIONS_TO_MAILBOX: Final = Limit("invitations to", 3, DAY_MS)
INVITATIONS_OF_CUSTOMER: Final = Limit("invitations of", 20, DAY_MS)
NEW_VMS_TO_MAILBOX: Final = Limit("new VMs", 10, DAY_MS)
# So that the e-mails which a limit has held back do not push other failures out of the list.
LISTED_REFUSALS: Final = Limit("listed refusals", 1, DAY_MS)
# A limit, and the mailbox, customer or client that it is applied to.
Use = tuple[Limit, str]


def wait_ms(db: Database, now_ms: int, *uses: Use) -> int:
    """Return how long it takes until all these limits allow one more; 0 if they do now."""
    sql = "SELECT until_ms FROM mail_count WHERE key = ? AND count >= ?"
    ends_ms = [db.value(sql, (limit.key(subject), limit.most)) or 0 for limit, subject in uses]
    return int(max([now_ms, *ends_ms]) - now_ms)


def take(tx: Tx, *uses: Use) -> bool:
    """Count one for each limit, if all of them allow that. Returns whether they do."""
    if wait_ms(tx, tx.log_time_ms, *uses):
        return False
    ended = "SELECT key FROM mail_count WHERE until_ms <= ? ORDER BY until_ms, key LIMIT ?"
    tx.execute(f"DELETE FROM mail_count WHERE key IN ({ended})", (tx.log_time_ms, _MAX_PRUNED))
    for limit, subject in uses:
        tx.execute("DELETE FROM mail_count WHERE key = ? AND until_ms <= ?", (limit.key(subject), tx.log_time_ms))
        tx.execute(
            "INSERT INTO mail_count VALUES (?, 1, ?) ON CONFLICT DO UPDATE SET count = count + 1",
            (limit.key(subject), tx.log_time_ms + limit.period_ms),
        )
    return True
