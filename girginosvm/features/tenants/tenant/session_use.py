"""Limits what the cookie of a session is worth by itself: it ends when it is idle, and gives no lasting access.

Both rules apply only with strict contracts, since a script that keeps a session would otherwise stop working.
"""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Forbidden
from girginosvm.core.fields import field
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.tenants.tenant import service
from girginosvm.features.tenants.tenant.fields import Id
from girginosvm.features.tenants.tenant.records import get_user, has_second_factor
from girginosvm.features.tenants.tenant.second_factor_commands import NO_CODE, EnteredCode, use_code
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A sign-in, or a password or code that was given again, shows for so long that the user is there.
CONFIRMATION_MS: Final = 5 * 60_000
IDLE_LIMIT_MS: Final = 30 * 60_000
# Each record of a use is an entry in the log. So the stored time is up to this much too early.
RECORD_INTERVAL_MS: Final = 5 * 60_000
_SESSIONS: Final = """SELECT s.id, s.user, s.address, s.created_at_ms, s.expires_at_ms,
  ifnull(u.used_at_ms, s.created_at_ms) AS used_at_ms, ifnull(u.confirmed_at_ms, s.created_at_ms) AS confirmed_at_ms
  FROM tenant_session s LEFT JOIN tenant_session_use u ON u.session = s.id"""


class Session(Record, frozen=True, kw_only=True):
    """A session of a tenant. ``address`` is that of the sign-in."""

    id: str
    user: str
    address: str
    created_at_ms: int
    expires_at_ms: int
    used_at_ms: int
    confirmed_at_ms: int


def find_session(db: Database, session: str) -> Session | None:
    """Return the session with this ID, also one that has expired, or None."""
    return db.load_one(Session, f"{_SESSIONS} WHERE s.id = ?", (session,))


def open_sessions(db: Database, user: str, now_ms: int) -> list[Session]:
    """Return the sessions of a user that have not ended, the newest first."""
    sql = f"{_SESSIONS} WHERE s.user = ? AND s.expires_at_ms > ? ORDER BY s.created_at_ms DESC, s.id"
    return [session for session in db.load(Session, sql, (user, now_ms)) if not has_idled(db, session, now_ms)]


def has_idled(db: Database, session: Session, now_ms: int) -> bool:
    """Return whether a session has ended because nobody has used it."""
    return now_ms >= session.used_at_ms + RECORD_INTERVAL_MS + IDLE_LIMIT_MS and has_strict_contracts(db)


@since(level=4, before=lambda reader, session, now_ms: False)
def is_record_due(reader: Reader, session: Session, now_ms: int) -> bool:
    """Return whether a use of the session at this time has to be recorded."""
    return now_ms >= session.used_at_ms + RECORD_INTERVAL_MS


def require_confirmation(db: Database, tenant: Tenant, now_ms: int) -> None:
    """Raise Forbidden ``identity-unconfirmed`` unless the user of a session has just shown who they are."""
    session = find_session(db, tenant.credential_id)
    if (session and now_ms < session.confirmed_at_ms + CONFIRMATION_MS) or not has_strict_contracts(db):
        return
    if get_user(db, tenant.customer, tenant.user).password_hash or has_second_factor(db, tenant.user):
        raise Forbidden("identity-unconfirmed", phrase("for this you have to enter your password or a code again"))
    raise needs_new_link()


def needs_new_link() -> Forbidden:
    """Return the error for a user who has neither a password nor a second factor. The link is their only proof."""
    detail = phrase(
        "this needs a recent sign-in; open the portal again from your provider's site, and repeat it within "
        "{count} minutes",
        count=CONFIRMATION_MS // 60_000,
    )
    return Forbidden("identity-unconfirmed", detail)


@action(
    "POST /v1/tenants/session/use",
    permission="tenant.report",
    summary="Record the use of a tenant's session",
    audit="record the use of a tenant's session",
    response=dict[str, str],
    levels=(4,),
)
class RecordTenantSessionUse(Command, frozen=True, kw_only=True):
    """All centers then know that the session is not idle."""

    customer: Id
    user: Id
    session: Id
    is_confirmed: Annotated[bool, field("The user has given the password again, or ``code``.")] = False
    code: EnteredCode = NO_CODE

    def apply(self, tx: Tx) -> dict[str, str]:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        session = find_session(tx, self.session)
        if session is None or session.user != user.id:
            return {}
        if self.code != NO_CODE:
            use_code(tx, user.id, self.code)
        confirmed_at_ms = tx.log_time_ms if self.is_confirmed else session.confirmed_at_ms
        tx.execute(
            "INSERT OR REPLACE INTO tenant_session_use VALUES (?, ?, ?)", (session.id, tx.log_time_ms, confirmed_at_ms)
        )
        return {}
