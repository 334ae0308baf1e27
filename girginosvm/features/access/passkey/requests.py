"""The requests about the passkeys of an operator. ``daemon.passkeys`` answers them."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import AgentRequest, action
from girginosvm.core.fields import field
from girginosvm.features.access.auth.responses import Session
from girginosvm.features.access.auth.second_factor.requests import Code, OtherUser, RecoveryCodes
from girginosvm.features.access.passkey.fields import Assertion, Attestation, Origin, PasskeyName, PasskeyRef
from girginosvm.features.access.passkey.responses import AddedPasskey, PasskeyOptions, PasskeyResult, Passkeys


class ConfirmedRequest(AgentRequest, frozen=True, kw_only=True):
    """A change for which the user gives again what a sign-in needs."""

    password: Annotated[str, field("Your password.", max_length=256, secret="hash")] = ""
    code: Code = ""
    assertion: Assertion = ""


@action(
    "POST /v1/auth/passkeys/challenge",
    permission="self.login",
    summary="Get a challenge for a passkey to sign",
    response=PasskeyOptions,
    public=True,
)
class CreatePasskeyChallenge(AgentRequest, frozen=True, kw_only=True):
    """Give it to `navigator.credentials.get`, and send the result as `assertion`. It works once."""

    origin: Origin


@action(
    "POST /v1/auth/passkeys/login",
    permission="self.login",
    summary="Sign in with a passkey alone",
    response=Session,
    public=True,
)
class PasskeyLogin(AgentRequest, frozen=True, kw_only=True):
    """For local users. The device must verify the user, as by a PIN or a fingerprint. It must also have done so when
    the passkey was added, or at a sign-in with the password."""

    assertion: Assertion


@action(
    "POST /v1/auth/passkeys/options",
    permission="self.passkey",
    summary="Begin to add a passkey",
    response=PasskeyOptions,
)
class BeginPasskey(ConfirmedRequest, frozen=True, kw_only=True):
    """Requires the same credentials as your sign-in. Give the answer to `navigator.credentials.create`."""

    origin: Origin
    name: PasskeyName


@action("POST /v1/auth/passkeys", permission="self.passkey", summary="Add a passkey", response=AddedPasskey, status=201)
class AddPasskey(AgentRequest, frozen=True, kw_only=True):
    """Works once, in the session that began to add the passkey. From now on, your password alone is not enough to sign
    in.
    """

    name: PasskeyName
    attestation: Attestation


@action(
    "GET /v1/auth/passkeys",
    cli="user passkey list",
    permission="self.read",
    summary="List your passkeys",
    response=Passkeys,
    examples=("girginosvm user passkey list --user ada@example.org",),
)
class ListPasskeys(AgentRequest, frozen=True, kw_only=True):
    """A passkey works only while a center has the host name for which the passkey was added. Passkeys are added in the
    panel.
    """

    user: OtherUser = ""


@action(
    "PATCH /v1/auth/passkeys/{passkey}",
    cli="user passkey set",
    permission="self.passkey",
    summary="Rename a passkey",
    response=PasskeyResult,
    examples=("girginosvm user passkey set laptop --name old-laptop --user ada@example.org",),
)
class RenamePasskey(AgentRequest, frozen=True, kw_only=True):
    """The name that the device shows for the passkey does not change."""

    passkey: PasskeyRef
    name: PasskeyName
    user: OtherUser = ""


@action(
    "DELETE /v1/auth/passkeys/{passkey}",
    cli="user passkey rm",
    permission="self.passkey",
    summary="Delete a passkey",
    response=PasskeyResult,
    examples=("girginosvm user passkey delete laptop --user ada@example.org",),
)
class DeletePasskey(ConfirmedRequest, frozen=True, kw_only=True):
    """Ends the user's other sessions. Without another passkey or an authenticator app, the password alone then signs
    in. A signed-in user must give the password and a code. Root on a node names the user with `--user` instead.
    """

    passkey: PasskeyRef
    user: OtherUser = ""


@action(
    "POST /v1/auth/passkeys/recovery-codes",
    cli="user passkey recovery-codes",
    permission="self.passkey",
    summary="Replace the recovery codes of a user with passkeys",
    response=RecoveryCodes,
    examples=("girginosvm user recovery-codes --passkey --user ada@example.org",),
)
class ReplacePasskeyCodes(ConfirmedRequest, frozen=True, kw_only=True):
    """Shows ten new recovery codes. The old ones stop working. A signed-in user must give the password and a code. Root
    on a node names the user with `--user` instead.
    """

    user: OtherUser = ""


PUBLIC: Final = (CreatePasskeyChallenge, PasskeyLogin)
SIGNED_IN: Final = (BeginPasskey, AddPasskey, ListPasskeys, RenamePasskey, DeletePasskey, ReplacePasskeyCodes)
