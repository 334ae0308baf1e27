"""Turns events and forgotten passwords into e-mails. No other feature needs to know that e-mail is sent."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from girginosvm.core.access import TENANT_KIND
from girginosvm.features.access.customer.records import Customer, find_customer
from girginosvm.features.access.customer.service import customer_of_vm, get_customer
from girginosvm.features.tenants.mail import limits, outbox, records
from girginosvm.features.tenants.mail.addresses import mailbox_of
from girginosvm.features.tenants.mail.records import MailKind
from girginosvm.features.tenants.tenant import service as users
from girginosvm.features.tenants.tenant.records import TenantUser
from girginosvm.features.vm.vm.suspensions import find_suspension
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx

BATCH: Final = 25
_MAX_READ_EVENTS: Final = 2000
_RESET_WAIT_MS: Final = limits.HOUR_MS
_UNREAD: Final = f"""SELECT log_index, n, at_ms, kind, noun, subject_id, actor FROM event
  WHERE (log_index, n) > (?, ?) ORDER BY log_index, n LIMIT {_MAX_READ_EVENTS}"""


class _Event(Record, frozen=True, kw_only=True):
    log_index: int
    n: int
    at_ms: int
    kind: str
    noun: str
    subject_id: str
    actor: str

    @property
    def is_by_tenant(self) -> bool:
        return self.actor.startswith(f"{TENANT_KIND}:")


def has_work(db: Database, now_ms: int) -> bool:
    """Return whether ``CollectMail`` would do something. It also passes over long runs of other events."""
    if db.one("SELECT 1 FROM mail_request LIMIT 1") or records.expired_mails(db, now_ms, 1):
        return True
    if not _has_room(db):
        return False
    return bool(_next_events(db)) or db.value(f"SELECT count(*) FROM ({_UNREAD})", _position(db)) == _MAX_READ_EVENTS


def read_events(tx: Tx) -> None:
    """Queue the e-mails for the next events, and record how far they have been read."""
    if not _has_room(tx):
        return
    events = _next_events(tx)
    for event in events:
        if customer := _customer_of(tx, event):
            _QUEUE_BY_KIND[event.kind](tx, customer, event)
    if last := events[-1] if len(events) == BATCH else _last_event(tx):
        tx.execute("UPDATE mail_settings SET event_index = ?, event_number = ?", (last.log_index, last.n))


def read_requests(tx: Tx) -> None:
    """Queue the e-mails for the oldest forgotten passwords. Their limits bound them, so they never wait for room."""
    for request in tx.all("SELECT * FROM mail_request ORDER BY at_ms, id LIMIT ?", (BATCH,)):
        tx.execute("DELETE FROM mail_request WHERE id = ?", (request["id"],))
        email, at_ms = request["email"], request["at_ms"]
        if not (found := records.resettable_users(tx, email)):
            continue
        customer, mailbox = get_customer(tx, found[0].customer), mailbox_of(email)
        uses = ((limits.HOURLY_RESETS, mailbox), (limits.DAILY_RESETS, mailbox))
        until_ms = at_ms + _RESET_WAIT_MS
        if outbox.add(tx, customer, "password", email, at_ms, expires_at_ms=until_ms, recipient=email, uses=uses):
            for user in found:
                users.log_event(tx, "mail.reset-requested", user)


def _has_room(db: Database) -> bool:
    return records.count_mails(db, "pending") < outbox.MAX_PENDING


def _position(db: Database) -> tuple[int, int]:
    settings = records.get_settings(db)
    return settings.event_index, settings.event_number


def _next_events(db: Database) -> list[_Event]:
    sql = f"SELECT * FROM ({_UNREAD}) WHERE kind IN {tuple(_QUEUE_BY_KIND)} ORDER BY log_index, n LIMIT {BATCH}"
    return db.load(_Event, sql, _position(db))


def _last_event(db: Database) -> _Event | None:
    return db.load_one(_Event, f"SELECT * FROM ({_UNREAD}) ORDER BY log_index DESC, n DESC LIMIT 1", _position(db))


def _customer_of(db: Database, event: _Event) -> Customer | None:
    """A customer gets no e-mail about what has happened to a VM before it was its own."""
    if event.noun == "customer":
        return find_customer(db, event.subject_id)
    was_own = db.one("SELECT 1 FROM vm_owner WHERE vm = ? AND since_index <= ?", (event.subject_id, event.log_index))
    return customer_of_vm(db, event.subject_id) if was_own else None


def _notify(tx: Tx, customer: Customer, event: _Event, kind: MailKind, *uses: limits.Use) -> None:
    until_ms = event.at_ms + outbox.RETRY_PERIOD_MS
    outbox.add(tx, customer, kind, event.subject_id, event.at_ms, expires_at_ms=until_ms, uses=uses)


def _invited_users(db: Database, customer: str, expires_at_ms: int) -> list[TenantUser]:
    sql = """SELECT * FROM tenant_user u WHERE customer = ? AND EXISTS (SELECT 1 FROM tenant_link
    WHERE user = u.id AND kind = 'invitation' AND expires_at_ms = ?) ORDER BY id"""
    return db.load(TenantUser, sql, (customer, expires_at_ms))


def _queue_invitation(tx: Tx, customer: Customer, event: _Event) -> None:
    """An event names no user by its ID, but the end of an invitation tells when that was made."""
    end_ms = event.at_ms + users.LINK_DURATION_MS["invitation"]
    for user in _invited_users(tx, customer.id, end_ms):
        uses = ((limits.INVITATIONS_TO_MAILBOX, mailbox_of(user.email)), (limits.INVITATIONS_OF_CUSTOMER, customer.id))
        outbox.add(
            tx,
            customer,
            "invitation",
            user.id,
            end_ms,
            expires_at_ms=event.at_ms + outbox.RETRY_PERIOD_MS,
            recipient=user.email,
            uses=uses if event.is_by_tenant else (),
        )


def _queue_new_vm(tx: Tx, customer: Customer, event: _Event) -> None:
    uses = [(limits.NEW_VMS_TO_MAILBOX, mailbox_of(customer.email))] if event.is_by_tenant else []
    _notify(tx, customer, event, "new-vm", *uses)


def suspended_since_ms(db: Database, customer: Customer, about: str) -> int:
    """Return since when a customer, or one of its VMs by itself, is suspended; 0 if it is not."""
    if about == customer.id:
        return customer.suspended_at_ms
    suspension = find_suspension(db, about)
    return suspension.at_ms if suspension and suspension.is_own else 0


def _queue_suspension(tx: Tx, customer: Customer, event: _Event) -> None:
    """A billing system repeats its request, and each has an event. Only the one that began the suspension counts."""
    if suspended_since_ms(tx, customer, event.subject_id) == event.at_ms:
        _notify(tx, customer, event, "suspension")


_QUEUE_BY_KIND: Final[dict[str, Callable[[Tx, Customer, _Event], None]]] = {
    "tenant.added": _queue_invitation,
    "tenant.invited": _queue_invitation,
    "vm.created": _queue_new_vm,
    "vm.traffic-low": lambda tx, customer, event: _notify(tx, customer, event, "traffic"),
    "vm.suspended": _queue_suspension,
    "customer.suspended": _queue_suspension,
    "vm.unsuspended": lambda tx, customer, event: _notify(tx, customer, event, "suspension-end"),
    "customer.unsuspended": lambda tx, customer, event: _notify(tx, customer, event, "suspension-end"),
}
