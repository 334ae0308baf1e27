"""The routes with which tenants sign in, and manage their own password, second factor, API tokens and users.

``daemon.tenants`` has the handlers of the agent requests.
"""

from __future__ import annotations

from typing import Annotated, Any, ClassVar, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import Name, field
from girginosvm.core.tenant_actions import (
    PASSWORD_COST,
    TenantAgentRequest,
    TenantApi,
    TenantCommand,
    TenantListQuery,
    TenantQuery,
    tenant_action,
)
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.auth.commands import Email
from girginosvm.features.access.auth.token_commands import Days
from girginosvm.features.access.passkey.fields import Assertion
from girginosvm.features.tenants.tenant import passkey_routes, queries, responses, session_routes
from girginosvm.features.tenants.tenant.fields import Code, CurrentPassword, NewPassword, RoleName
from girginosvm.features.tenants.tenant.records import find_user
from girginosvm.features.tenants.tenant.responses import InvitedTenant, TenantIdentity
from girginosvm.features.tenants.tenant.session_commands import RemoveTenantToken
from girginosvm.features.tenants.tenant.user_commands import RecordTenantChange, RemoveTenant
from girginosvm.state.reader import Reader

_OWNER: Final = TenantRole.OWNER
_ANY_ROLE: Final = TenantRole.READER
_User = Annotated[str, field("E-mail address or ID of the user.", resource="user", min_length=1, max_length=254)]


class _OwnSignIn(TenantAgentRequest, frozen=True, kw_only=True):
    """A change of the way in which the current user signs in."""

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True


class _WithPassword(_OwnSignIn, frozen=True, kw_only=True):
    """A change for which the user gives the password. A user who has none needs a confirmation instead."""

    def extra_cost(self) -> int:
        return PASSWORD_COST


class _NewAccess(TenantAgentRequest, frozen=True, kw_only=True):
    """A request for a new secret. An API token cannot send it, so a stolen one gives no access that outlasts it."""

    needs_session: ClassVar[bool] = True
    needs_confirmation: ClassVar[bool] = True
    idempotent: ClassVar[bool] = True


@tenant_action("POST /v1/auth/login", role=None, summary="Sign in", response=TenantIdentity)
class SignIn(TenantAgentRequest, frozen=True, kw_only=True):
    """Sets the cookie of a session of eight hours. Programs use an API token instead."""

    email: Annotated[str, field("E-mail address.", max_length=254)]
    password: Annotated[str, field("Password.", max_length=256)]
    code: Code = ""
    assertion: Assertion = ""
    customer: Annotated[
        str, field("Needed only if the e-mail address and password match users of several customers.", max_length=63)
    ] = ""


@tenant_action("POST /v1/auth/link", role=None, summary="Sign in with a link", response=TenantIdentity)
class UseLink(TenantAgentRequest, frozen=True, kw_only=True):
    """Sets the cookie of a session. An invitation needs a new password. A refused request does not use the link up."""

    secret: Annotated[str, field("The last part of the link.", max_length=100)]
    password: NewPassword = ""
    code: Code = ""
    assertion: Assertion = ""


@tenant_action("POST /v1/auth/logout", role=_ANY_ROLE, summary="Sign out")
class SignOut(_OwnSignIn, frozen=True, kw_only=True):
    """The session and its consoles end at once."""


@tenant_action("GET /v1/auth/whoami", role=_ANY_ROLE, summary="Show the current user", response=TenantIdentity)
class ShowOwnIdentity(TenantQuery, frozen=True, kw_only=True):
    """For an API token, it shows the token's user with the token's role."""

    is_about_sign_in: ClassVar[bool] = True

    def fetch(self, reader: Reader, tenant: Tenant) -> TenantIdentity:
        return queries.describe_identity(reader, tenant)


@tenant_action("POST /v1/auth/password", role=_ANY_ROLE, summary="Change your password", response=TenantIdentity)
class ChangeOwnPassword(_WithPassword, frozen=True, kw_only=True):
    """Ends all your sessions and API tokens, and sets the cookie of a new session."""

    current: CurrentPassword = ""
    new: NewPassword

    def extra_cost(self) -> int:
        return 2 * PASSWORD_COST


@tenant_action(
    "POST /v1/auth/totp", role=_ANY_ROLE, summary="Begin to set up a second factor", response=responses.TenantAppSecret
)
class BeginOwnSecondFactor(passkey_routes.ConfirmedRequest, frozen=True, kw_only=True):
    """Nothing changes for you until you confirm it with a code. If you have a passkey, give it or a recovery code."""

    def extra_cost(self) -> int:
        return PASSWORD_COST  # also without a password, for the QR code


@tenant_action(
    "POST /v1/auth/totp/confirm",
    role=_ANY_ROLE,
    summary="Confirm your second factor",
    response=responses.TenantRecoveryCodes,
)
class ConfirmOwnSecondFactor(_OwnSignIn, frozen=True, kw_only=True):
    """From now on, each sign-in needs a code. Your other sessions end."""

    code: Annotated[Code, field("Code of the authenticator app.")]


@tenant_action("POST /v1/auth/totp/disable", role=_ANY_ROLE, summary="Remove your second factor")
class RemoveOwnSecondFactor(_WithPassword, frozen=True, kw_only=True):
    """Your passkeys stay. If you have no passkey, your recovery codes stop working, too."""

    password: CurrentPassword = ""
    code: Code


@tenant_action("GET /v1/users", role=_OWNER, summary="List users", response=responses.TenantList)
class ListOwnUsers(TenantListQuery, frozen=True, kw_only=True):
    """Includes those who have not accepted their invitation yet."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.TenantList:
        return queries.list_users(reader, tenant.customer, self)


@tenant_action("POST /v1/users", role=_OWNER, summary="Invite a user", response=InvitedTenant, status=201)
class AddOwnUser(_NewAccess, frozen=True, kw_only=True):
    """The answer has a link with which the user chooses a password. The provider may also send one by e-mail."""

    email: Email
    role: RoleName = "member"


@tenant_action(
    "POST /v1/users/{user}/invitation", role=_OWNER, summary="Invite a user again", response=InvitedTenant, status=201
)
class InviteOwnUser(_NewAccess, frozen=True, kw_only=True):
    """For a user who has forgotten the password, or whose invitation has expired."""

    user: _User


@tenant_action("PATCH /v1/users/{user}", role=_OWNER, summary="Change a user's role", response=responses.TenantInfo)
class ChangeOwnUser(TenantCommand, frozen=True, kw_only=True):
    """The user's sessions, API tokens and consoles end. The role of the last owner cannot be changed."""

    needs_session: ClassVar[bool] = True
    needs_confirmation: ClassVar[bool] = True

    user: _User
    role: RoleName

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RecordTenantChange(customer=tenant.customer, user=self.user, role=self.role)

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> responses.TenantInfo:
        return queries.describe_user(reader, tenant.customer, value["user"])


@tenant_action("DELETE /v1/users/{user}", role=_OWNER, summary="Remove a user", destructive=True)
class RemoveOwnUser(TenantCommand, frozen=True, kw_only=True):
    """The user's sessions, API tokens and consoles end. You cannot remove the last owner or a locked user."""

    needs_session: ClassVar[bool] = True
    needs_confirmation: ClassVar[bool] = True

    user: _User

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveTenant(customer=tenant.customer, user=self.user)


@tenant_action("GET /v1/tokens", role=_ANY_ROLE, summary="List your API tokens", response=responses.TenantTokens)
class ListOwnTokens(TenantQuery, frozen=True, kw_only=True):
    """The secrets themselves are not stored, and cannot be shown."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.TenantTokens:
        return responses.TenantTokens(queries.list_tokens(reader, tenant.user))


@tenant_action(
    "POST /v1/tokens", role=_ANY_ROLE, summary="Create an API token", response=responses.NewTenantToken, status=201
)
class CreateOwnToken(_NewAccess, frozen=True, kw_only=True):
    """Send it as `Authorization: Bearer TOKEN`. It ends when your password or your role changes."""

    name: Name
    role: Annotated[RoleName | None, field("Role of the token, at most yours; default: yours.")] = None
    days: Days = 0


@tenant_action("DELETE /v1/tokens/{token}", role=_ANY_ROLE, summary="Delete an API token", destructive=True)
class RemoveOwnToken(TenantCommand, frozen=True, kw_only=True):
    """Programs that use the token lose access at once."""

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    token: Annotated[str, field("Name or ID of the token.", resource="token", min_length=1, max_length=63)]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveTenantToken(customer=tenant.customer, user=tenant.user, token=self.token)


def _resolve_user(reader: Reader, tenant: Tenant, text: str) -> str | None:
    user = find_user(reader, tenant.customer, text)
    return user.id if user else None


def _resolve_token(reader: Reader, tenant: Tenant, text: str) -> str | None:
    token: str | None = reader.value(
        "SELECT id FROM tenant_token WHERE user = ? AND ? IN (id, name)", (tenant.user, text)
    )
    return token


TENANT_API: Final = TenantApi(
    actions=(
        SignIn,
        UseLink,
        SignOut,
        ShowOwnIdentity,
        ChangeOwnPassword,
        BeginOwnSecondFactor,
        ConfirmOwnSecondFactor,
        RemoveOwnSecondFactor,
        ListOwnUsers,
        AddOwnUser,
        InviteOwnUser,
        ChangeOwnUser,
        RemoveOwnUser,
        ListOwnTokens,
        CreateOwnToken,
        RemoveOwnToken,
        *session_routes.ACTIONS,
        *passkey_routes.ACTIONS,
    ),
    resolvers={
        "user": _resolve_user,
        "token": _resolve_token,
        "session": session_routes.resolve_session,
        "passkey": passkey_routes.resolve_passkey,
    },
)
