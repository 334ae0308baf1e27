"""The routes with which tenants confirm who they are, end their sessions, and read who has signed in."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import (
    PASSWORD_COST,
    TenantAgentRequest,
    TenantCommand,
    TenantQuery,
    tenant_action,
)
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.passkey.fields import Assertion
from girginosvm.features.tenants.tenant.account_events import list_account_events
from girginosvm.features.tenants.tenant.fields import Code, CurrentPassword
from girginosvm.features.tenants.tenant.responses import AccountEvents, TenantSessions
from girginosvm.features.tenants.tenant.session_commands import CloseTenantSession
from girginosvm.state.reader import Reader

_ANY_ROLE: Final = TenantRole.READER


@tenant_action("POST /v1/auth/confirm", role=_ANY_ROLE, summary="Give your password or a code again")
class ConfirmOwnIdentity(TenantAgentRequest, frozen=True, kw_only=True):
    """Send this request after the error `identity-unconfirmed`. One field is enough. The confirmation is valid for five
    minutes in this session.
    """

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    password: Annotated[CurrentPassword, field("Your password.")] = ""
    code: Code = ""
    assertion: Assertion = ""

    def extra_cost(self) -> int:
        return PASSWORD_COST if self.password else 0


@tenant_action("GET /v1/sessions", role=_ANY_ROLE, summary="List your sessions", response=TenantSessions)
class ListOwnSessions(TenantAgentRequest, frozen=True, kw_only=True):
    """Each browser in which you are signed in has a session."""

    needs_session: ClassVar[bool] = True


@tenant_action("DELETE /v1/sessions/{session}", role=_ANY_ROLE, summary="End one of your sessions")
class EndOwnSession(TenantCommand, frozen=True, kw_only=True):
    """Its consoles end, too. If a stranger has used it, also change your password, which ends your API tokens."""

    needs_session: ClassVar[bool] = True
    needs_confirmation: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    session: Annotated[str, field("ID of the session.", resource="session", min_length=1, max_length=63)]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return CloseTenantSession(customer=tenant.customer, user=tenant.user, session=self.session)


@tenant_action(
    "GET /v1/account-events", role=_ANY_ROLE, summary="List sign-ins and changes of users", response=AccountEvents
)
class ListOwnAccountEvents(TenantQuery, frozen=True, kw_only=True):
    """The newest come first. An owner gets those of all users; others get what they have done themselves."""

    limit: Annotated[int, field("Maximum number of rows.", ge=1, le=100)] = 50
    cursor: Annotated[str, field("Get the next page: the value `next` of the previous page.", max_length=4096)] = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> AccountEvents:
        return list_account_events(reader, tenant, limit=self.limit, cursor=self.cursor)


def resolve_session(reader: Reader, tenant: Tenant, text: str) -> str | None:
    """Return the ID if it is that of a session of this user."""
    return text if reader.one("SELECT 1 FROM tenant_session WHERE id = ? AND user = ?", (text, tenant.user)) else None


ACTIONS: Final = (ConfirmOwnIdentity, ListOwnSessions, EndOwnSession, ListOwnAccountEvents)
