"""The routes with which tenants use and manage their passkeys. They have the same form as those of operators."""

from __future__ import annotations

from typing import Annotated, ClassVar, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import PASSWORD_COST, TenantAgentRequest, TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.access.passkey import responses
from girginosvm.features.access.passkey.fields import Assertion, Attestation, Origin, PasskeyName
from girginosvm.features.access.passkey.records import find_own
from girginosvm.features.access.passkey.responses import AddedPasskey, PasskeyOptions, PasskeyResult, Passkeys
from girginosvm.features.tenants.tenant.fields import Code, CurrentPassword
from girginosvm.features.tenants.tenant.passkey_commands import RenameTenantPasskey
from girginosvm.features.tenants.tenant.records import confirmed_second_factor
from girginosvm.features.tenants.tenant.responses import TenantIdentity, TenantRecoveryCodes
from girginosvm.state.reader import Reader

_ANY_ROLE: Final = TenantRole.READER
_Passkey = Annotated[str, field("Name or ID of the passkey.", resource="passkey", min_length=1, max_length=63)]


class ConfirmedRequest(TenantAgentRequest, frozen=True, kw_only=True):
    """A change for which the user gives again what a sign-in needs."""

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    password: CurrentPassword = ""
    code: Code = ""
    assertion: Assertion = ""

    def extra_cost(self) -> int:
        return PASSWORD_COST if self.password else 0


@tenant_action(
    "POST /v1/auth/passkeys/challenge", role=None, summary="Get a challenge for a passkey", response=PasskeyOptions
)
class CreateChallenge(TenantAgentRequest, frozen=True, kw_only=True):
    """Give it to `navigator.credentials.get`, and send the result as `assertion`. It works once."""

    origin: Origin


@tenant_action(
    "POST /v1/auth/passkeys/login", role=None, summary="Sign in with a passkey alone", response=TenantIdentity
)
class SignInWithPasskey(TenantAgentRequest, frozen=True, kw_only=True):
    """Sets the cookie of a session. The device must have verified the user, as by a PIN or a fingerprint."""

    assertion: Assertion


@tenant_action(
    "POST /v1/auth/passkeys/options", role=_ANY_ROLE, summary="Begin to add a passkey", response=PasskeyOptions
)
class BeginOwnPasskey(ConfirmedRequest, frozen=True, kw_only=True):
    """Requires the same credentials as your sign-in. Give the answer to `navigator.credentials.create`."""

    origin: Origin
    name: PasskeyName


@tenant_action("POST /v1/auth/passkeys", role=_ANY_ROLE, summary="Add a passkey", response=AddedPasskey, status=201)
class AddOwnPasskey(TenantAgentRequest, frozen=True, kw_only=True):
    """Works once, in the session that began to add the passkey. From now on, a password or a link alone is not enough
    to sign in.
    """

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    name: PasskeyName
    attestation: Attestation


@tenant_action("GET /v1/auth/passkeys", role=_ANY_ROLE, summary="List your passkeys", response=Passkeys)
class ListOwnPasskeys(TenantQuery, frozen=True, kw_only=True):
    """A passkey works only while the portal has the host name for which the passkey was added."""

    is_about_sign_in: ClassVar[bool] = True

    def fetch(self, reader: Reader, tenant: Tenant) -> Passkeys:
        has_app = confirmed_second_factor(reader, tenant.user) is not None
        return responses.list_passkeys(reader, "portal", tenant.user, has_app=has_app)


@tenant_action("PATCH /v1/auth/passkeys/{passkey}", role=_ANY_ROLE, summary="Rename a passkey", response=PasskeyResult)
class RenameOwnPasskey(TenantCommand, frozen=True, kw_only=True):
    """The name that the device shows for the passkey does not change."""

    needs_session: ClassVar[bool] = True
    is_about_sign_in: ClassVar[bool] = True

    passkey: _Passkey
    name: PasskeyName

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RenameTenantPasskey(customer=tenant.customer, user=tenant.user, passkey=self.passkey, name=self.name)


@tenant_action("DELETE /v1/auth/passkeys/{passkey}", role=_ANY_ROLE, summary="Delete a passkey", destructive=True)
class RemoveOwnPasskey(ConfirmedRequest, frozen=True, kw_only=True):
    """Requires the same credentials as your sign-in. Your other sessions end."""

    passkey: _Passkey


@tenant_action(
    "POST /v1/auth/passkeys/recovery-codes",
    role=_ANY_ROLE,
    summary="Replace your recovery codes",
    response=TenantRecoveryCodes,
)
class ReplaceOwnCodes(ConfirmedRequest, frozen=True, kw_only=True):
    """Requires the same credentials as your sign-in. The old codes stop working."""


def resolve_passkey(reader: Reader, tenant: Tenant, text: str) -> str | None:
    """Return the ID of this user's passkey with this name or ID."""
    passkey = find_own(reader, tenant.user, text)
    return passkey.id if passkey else None


ACTIONS: Final = (
    CreateChallenge,
    SignInWithPasskey,
    BeginOwnPasskey,
    AddOwnPasskey,
    ListOwnPasskeys,
    RenameOwnPasskey,
    RemoveOwnPasskey,
    ReplaceOwnCodes,
)
