"""The events about a customer's users that its tenants see: sign-ins, invitations, passwords and tokens."""

from __future__ import annotations

from typing import Final

from girginosvm.core.action import ListParameters
from girginosvm.core.tenants import Tenant, TenantRole, actor_id
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.administration.event import timelines
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.tenant.responses import AccountEvent, AccountEvents
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.visibility.row_filter import quote
from girginosvm.state.visibility.timeline import from_the_start

# Their texts name only the customer, its users, their tokens and passkeys, and the address of a sign-in.
_KINDS: Final = tuple(
    f"tenant.{name}"
    for name in (
        *("added", "invited", "role-set", "removed", "locked", "unlocked", "link-created", "signed-in", "signed-out"),
        *("password-set", "second-factor-added", "second-factor-removed", "codes-locked"),
        *("token-created", "token-removed", "codes-replaced"),
        *("passkey-added", "passkey-used", "passkey-refused", "passkey-renamed", "passkey-removed"),
    )
)
_OF_CUSTOMER: Final = f"""SELECT *, log_index * 1000000 + n AS position, log_index AS created_index
  FROM event INDEXED BY event_subject
  WHERE noun = 'customer' AND subject_id = ? AND kind IN ({", ".join(map(repr, _KINDS))})"""


class _Row(Record, frozen=True, kw_only=True):
    id: str
    at_ms: int
    kind: str
    text: str
    actor: str
    actor_name: str
    address: str


def list_account_events(reader: Reader, tenant: Tenant, *, limit: int, cursor: str) -> AccountEvents:
    """Return a page of events, the newest first. Only owners know the other users, so the others get their own."""
    sql, params = _OF_CUSTOMER, [tenant.customer]
    if tenant.role is not TenantRole.OWNER:
        sql, params = f"{sql} AND actor = ?", [*params, tenant.actor.id]
    page = ListParameters(limit=limit, cursor=cursor, sort="-position")
    timeline = timelines.about("customer", from_the_start(f"SELECT {quote(tenant.customer)} AS id"))
    rows, cursor = load_page(
        _Row, reader, sql, {"position": "position"}, page, sql_params=tuple(params), timeline=timeline
    )
    return AccountEvents([_to_event(row, tenant.customer) for row in rows], cursor)


def _to_event(row: _Row, customer: str) -> AccountEvent:
    text = decode_message(row.text, f"event.{row.kind}") or event_text(row.kind)
    is_tenant = row.actor.startswith(actor_id(customer, ""))
    return AccountEvent(
        id=row.id,
        at=rfc3339(row.at_ms),
        kind=row.kind,
        text=text.text,
        text_said=text,
        actor_kind="tenant" if is_tenant else "provider",
        actor=row.actor_name if is_tenant else "",
        address=row.address if is_tenant else "",
    )
