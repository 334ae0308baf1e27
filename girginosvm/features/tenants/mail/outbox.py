"""Adds e-mails to the queue, and ends them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_value, encode_message
from girginosvm.features.access.customer.records import Customer
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.tenants.mail import limits
from girginosvm.features.tenants.mail.records import MailKind, MailState, StoredMail
from girginosvm.state.tx import Tx

# With so many waiting, further causes stay in the event log until there is room.
MAX_PENDING: Final = 5000
MAX_ENDED: Final = 1000  # of each state
RETRY_PERIOD_MS: Final = 3 * limits.DAY_MS


def add(
    tx: Tx,
    customer: Customer,
    kind: MailKind,
    about: str,
    occasion: int,
    *,
    expires_at_ms: int,
    recipient: str = "",
    uses: Sequence[limits.Use] = (),
) -> bool:
    """Queue an e-mail, unless it exists already or exceeds a limit. Returns whether it was queued.

    Without ``recipient`` it goes to the customer's own address.
    """
    if tx.value(
        "SELECT 1 FROM mail WHERE customer = ? AND about = ? AND kind = ? AND occasion = ?",
        (customer.id, about, kind, occasion),
    ):
        return False
    is_allowed = limits.take(tx, *uses)
    if not is_allowed and not limits.take(tx, (limits.LISTED_REFUSALS, f"{customer.id} {kind}")):
        return False
    mail = tx.new_id()
    tx.insert(
        "mail",
        id=mail,
        created_index=tx.index,
        customer=customer.id,
        kind=kind,
        about=about,
        occasion=occasion,
        recipient=recipient or customer.email,
        state="pending",
        created_at_ms=tx.log_time_ms,
        expires_at_ms=expires_at_ms,
    )
    if not is_allowed:
        reason = phrase("too many e-mails of this kind were requested; only the first refusal of a day is listed")
        end(tx, mail, "failed", encode_message(reason))
    return is_allowed


def end(tx: Tx, mail: str, state: MailState, error: str = "") -> None:
    """Take an e-mail out of the queue, and forget the oldest of those that have ended in the same way."""
    sql = "UPDATE mail SET state = ?, error = ?, ended_at_ms = ?, attempt = '', links = '' WHERE id = ?"
    tx.execute(sql, (state, error, tx.log_time_ms, mail))
    oldest = "SELECT id FROM mail WHERE state = ? ORDER BY ended_at_ms DESC, id DESC LIMIT -1 OFFSET ?"
    tx.execute(f"DELETE FROM mail WHERE id IN ({oldest})", (state, MAX_ENDED))


def give_up(tx: Tx, mail: StoredMail, error: str) -> None:
    """End an e-mail that cannot be sent, and log why."""
    end(tx, mail.id, "failed", error)
    text = event_text("mail.failed", customer=get_customer(tx, mail.customer).name, why=decode_value(error, ""))
    tx.event("mail.failed", "customer", mail.customer, text)


def retry_now(tx: Tx) -> None:
    """End all pauses, because the server may work again."""
    tx.execute("UPDATE mail_settings SET failures = 0, retry_at_ms = 0 WHERE one = ?", (1,))
    tx.execute("UPDATE mail SET next_ms = 0 WHERE state = 'pending' AND attempt = '' AND next_ms > ?", (0,))


def begin_at_present(tx: Tx, _: str = "") -> None:
    """Forget what waits, and pass over the events so far. After a restore, the old cluster has probably sent that."""
    tx.execute("DELETE FROM mail WHERE state = ?", ("pending",))
    tx.execute("DELETE FROM mail_request WHERE true")
    sql = "UPDATE mail_settings SET event_index = ?, event_number = -1, failures = 0, retry_at_ms = 0, error = ''"
    tx.execute(sql, (tx.index,))
