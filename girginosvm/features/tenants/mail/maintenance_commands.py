"""The commands that announce, change and cancel planned maintenance, and that queue the e-mails about it."""

from __future__ import annotations

import re
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_customer
from girginosvm.features.cluster.node.service import get_node
from girginosvm.features.shared.timestamps import parse_time_ms, readable_time
from girginosvm.features.tenants.mail import outbox, records
from girginosvm.features.tenants.mail.causes import BATCH
from girginosvm.features.tenants.mail.limits import DAY_MS
from girginosvm.features.tenants.mail.maintenance_queries import describe
from girginosvm.features.tenants.mail.maintenance_records import StoredMaintenance, find_maintenance, get_maintenance
from girginosvm.features.tenants.mail.responses import Maintenance
from girginosvm.features.tenants.mail.settings_commands import invalid
from girginosvm.features.tenants.tenant.fields import Id
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

MAX_PLANNED: Final = 200
_MAX_DAYS: Final = 31
_KEPT_MS: Final = 90 * DAY_MS
_TIME: Final = re.compile(r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d(:\d\d(\.\d{1,6})?)? ?(Z|UTC|[+-]\d\d:?\d\d)?", re.ASCII | re.I)
_START: Final = field(
    "When it begins, such as 2027-01-31T22:00+03:00; without a zone: UTC.", flag="at", former_flag="from"
)
_END: Final = field("When it ends.", flag="until")
_TEXT: Final = field("What customers have to expect. The text is sent unchanged, so do not name a node in it.")
_TURKISH: Final = field("The text in Turkish; default: all customers get the main text.")
_Time = Annotated[str, field("", max_length=40)]
_Text = Annotated[str, field("", max_length=2000)]
_Names = Annotated[tuple[Annotated[str, field("", min_length=1, max_length=127)], ...], field("", max_length=500)]
_Ref = Annotated[str, field("ID of the maintenance.", resource="maintenance", min_length=1, max_length=63)]


def _parse_time(name: str, text: str) -> int:
    try:
        if _TIME.fullmatch(text.strip()):
            return parse_time_ms(text)
    except ValueError, OverflowError:
        pass
    raise invalid(name, phrase("{text} is not a time such as 2027-01-31T22:00+03:00", text=repr(text)))


def _check(tx: Tx, row: StoredMaintenance) -> None:
    if row.ends_at_ms <= max(row.starts_at_ms, tx.log_time_ms):
        raise invalid("ends_at", phrase("the end must be in the future, and after the beginning"))
    if row.ends_at_ms - row.starts_at_ms > _MAX_DAYS * DAY_MS or row.starts_at_ms > tx.log_time_ms + 366 * DAY_MS:
        detail = phrase("a maintenance begins within a year, and takes at most {count} days", count=_MAX_DAYS)
        raise invalid("ends_at", detail)
    if not row.text:
        raise invalid("text", phrase("say what customers have to expect"))


def _get_open(tx: Tx, maintenance: str) -> StoredMaintenance:
    row = get_maintenance(tx, maintenance)
    if row.is_cancelled or row.ends_at_ms <= tx.log_time_ms:
        detail = phrase("this maintenance has ended or was cancelled; announce a new one")
        raise Conflict("maintenance-closed", detail, hint="girginosvm portal maintenance list")
    return row


def _store(tx: Tx, row: StoredMaintenance, kind: str) -> Maintenance:
    tx.execute(
        "INSERT INTO maintenance VALUES (?1, ?8, ?2, ?3, ?4, ?5, ?6, ?7) ON CONFLICT DO UPDATE SET "
        "(starts_at_ms, ends_at_ms, text, text_tr, is_cancelled, revision) = (?2, ?3, ?4, ?5, ?6, ?7)",
        (*msgspec.structs.astuple(row), tx.index),
    )
    text = event_text(kind, start=readable_time(row.starts_at_ms), end=readable_time(row.ends_at_ms))
    tx.event(kind, "maintenance", row.id, text)
    return describe(tx, row.id, tx.log_time_ms)


def _forget_old(tx: Tx) -> None:
    for old in tx.column(
        "SELECT id FROM maintenance WHERE ends_at_ms < ? ORDER BY ends_at_ms, id LIMIT 2", (tx.log_time_ms - _KEPT_MS,)
    ):
        tx.execute("DELETE FROM maintenance_node WHERE maintenance = ?", (old,))
        tx.execute("DELETE FROM maintenance_vm WHERE maintenance = ?", (old,))
        tx.execute("DELETE FROM maintenance_told WHERE maintenance = ?", (old,))
        tx.execute("DELETE FROM maintenance WHERE id = ?", (old,))


@action(
    "POST /v1/maintenance",
    cli="portal maintenance announce",
    permission="maintenance.change",
    summary="Announce a planned maintenance to the customers whose VMs it concerns",
    audit="announce a maintenance",
    response=Maintenance,
    status=201,
    levels=(4,),
    examples=(
        "girginosvm portal maintenance announce --node h1 --at 2027-01-31T22:00 --until 2027-01-31T23:00 "
        "--text 'Each VM is restarted once.'",
    ),
)
class AnnounceMaintenance(Command, frozen=True, kw_only=True):
    """Each affected customer sees the announcement in the portal, and gets one e-mail that names the customer's own VMs
    and no node. The announcement itself stops and moves no VM.
    """

    starts_at: Annotated[_Time, _START]
    ends_at: Annotated[_Time, _END]
    text: Annotated[_Text, _TEXT]
    text_tr: Annotated[_Text, _TURKISH] = ""
    nodes: Annotated[
        _Names,
        field(
            "Nodes whose VMs the maintenance affects.",
            flag="node",
            former_flag="nodes",
            resource="node",
            separated=True,
            unique=True,
        ),
    ] = ()
    vms: Annotated[
        _Names,
        field(
            "VMs that the maintenance affects.",
            flag="vm",
            former_flag="vms",
            resource="vm",
            separated=True,
            unique=True,
        ),
    ] = ()

    def validate(self) -> None:
        """Check that it concerns something."""
        if not (self.nodes or self.vms):
            raise invalid("nodes", phrase("name the nodes or the VMs that the maintenance concerns"))

    def apply(self, tx: Tx) -> Maintenance:
        row = StoredMaintenance(
            id=tx.new_id(),
            starts_at_ms=_parse_time("starts_at", self.starts_at),
            ends_at_ms=_parse_time("ends_at", self.ends_at),
            text=self.text.strip(),
            text_tr=self.text_tr.strip(),
            is_cancelled=False,
            revision=1,
        )
        _check(tx, row)
        if (
            tx.value("SELECT count(*) FROM maintenance WHERE ends_at_ms > ? AND NOT is_cancelled", (tx.log_time_ms,))
            >= MAX_PLANNED
        ):
            detail = phrase("at most {count} announcements can be open; name several nodes in one", count=MAX_PLANNED)
            raise Conflict("maintenance-limit", detail, hint="girginosvm portal maintenance list")
        _forget_old(tx)
        for node in self.nodes:
            tx.execute("INSERT OR IGNORE INTO maintenance_node VALUES (?, ?)", (row.id, get_node(tx, node).id))
        for vm in self.vms:
            tx.execute("INSERT OR IGNORE INTO maintenance_vm VALUES (?, ?)", (row.id, get_vm(tx, vm).id))
        return _store(tx, row, "maintenance.announced")


@action(
    "POST /v1/maintenance/{maintenance}/settings",
    cli="portal maintenance set",
    permission="maintenance.change",
    summary="Change the time or the text of a planned maintenance",
    audit="change maintenance {maintenance}",
    response=Maintenance,
    levels=(4,),
)
class ChangeMaintenance(Command, frozen=True, kw_only=True):
    """Its customers get another e-mail. For other nodes or VMs, cancel it and announce a new one."""

    maintenance: _Ref
    starts_at: Annotated[_Time | None, _START] = None
    ends_at: Annotated[_Time | None, _END] = None
    text: Annotated[_Text | None, _TEXT] = None
    text_tr: Annotated[_Text | None, _TURKISH] = None

    def apply(self, tx: Tx) -> Maintenance:
        old = _get_open(tx, self.maintenance)
        new = msgspec.structs.replace(
            old,
            starts_at_ms=old.starts_at_ms if self.starts_at is None else _parse_time("starts_at", self.starts_at),
            ends_at_ms=old.ends_at_ms if self.ends_at is None else _parse_time("ends_at", self.ends_at),
            text=old.text if self.text is None else self.text.strip(),
            text_tr=old.text_tr if self.text_tr is None else self.text_tr.strip(),
        )
        if new == old:
            return describe(tx, old.id, tx.log_time_ms)
        _check(tx, new)
        return _store(tx, msgspec.structs.replace(new, revision=old.revision + 1), "maintenance.changed")


@action(
    "POST /v1/maintenance/{maintenance}/cancel",
    cli="portal maintenance cancel",
    permission="maintenance.change",
    summary="Cancel a planned maintenance",
    audit="cancel maintenance {maintenance}",
    response=Maintenance,
    levels=(4,),
)
class CancelMaintenance(Command, frozen=True, kw_only=True):
    """It disappears from the portal, and the customers who were notified get another e-mail."""

    maintenance: _Ref

    def apply(self, tx: Tx) -> Maintenance:
        old = _get_open(tx, self.maintenance)
        cancelled = msgspec.structs.replace(old, is_cancelled=True, revision=old.revision + 1)
        return _store(tx, cancelled, "maintenance.cancelled")


def has_room(db: Database) -> bool:
    """Return whether e-mails about maintenance can be queued. They leave half of the queue to the other kinds."""
    return records.count_mails(db, "pending") < outbox.MAX_PENDING // 2


@action(
    "POST /v1/mail/maintenance",
    permission="mail.report",
    summary="Queue e-mails about a planned maintenance",
    audit="queue e-mails about a maintenance",
    response=dict[str, str],
    levels=(4,),
)
class QueueMaintenanceMail(Command, frozen=True, kw_only=True):
    """Sent by the leader. No customer gets two e-mails about the same revision."""

    maintenance: Id
    revision: Annotated[int, field("The revision for which the customers were found.", ge=0, le=2**63 - 1)]
    customers: Annotated[tuple[Id, ...], field("IDs of the customers.", max_length=BATCH)]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = find_maintenance(tx, self.maintenance)
        if row is None or row.revision != self.revision or not records.is_sending(tx) or not has_room(tx):
            return {}
        for customer in filter(None, (find_customer(tx, each) for each in self.customers)):
            key = (row.id, customer.id)
            told = tx.value("SELECT revision FROM maintenance_told WHERE maintenance = ? AND customer = ?", key)
            if told == row.revision:
                continue
            later: records.MailKind = "maintenance-cancelled" if row.is_cancelled else "maintenance-changed"
            kind = later if told else "maintenance"
            outbox.add(tx, customer, kind, row.id, row.revision, expires_at_ms=row.ends_at_ms)
            tx.execute("INSERT OR REPLACE INTO maintenance_told VALUES (?, ?, ?, 0)", (*key, row.revision))
        return {}
