"""Requests about the second factor of an operator. The agent answers them itself, since they have secrets."""

from __future__ import annotations

from typing import Annotated

import msgspec

from girginosvm.core.action import AgentRequest, Query, action
from girginosvm.core.fields import field
from girginosvm.features.access.auth.commands import UserRef, get_user
from girginosvm.features.access.auth.responses import UserResult
from girginosvm.features.access.auth.second_factor import service
from girginosvm.features.access.passkey.fields import Assertion
from girginosvm.features.access.passkey.records import passkeys_of
from girginosvm.state.reader import Reader

OtherUser = Annotated[str, field("For root on a node: e-mail address of the user.", max_length=254)]
Code = Annotated[str, field("Code from the authenticator app, or a recovery code.", max_length=100, secret="seal")]


class TotpSecret(msgspec.Struct, frozen=True, kw_only=True):
    """What an authenticator app needs. It is shown only once. ``qr_code`` is ``uri`` as an image, in a data URI."""

    email: str
    secret: str
    uri: str
    qr_code: str


class RecoveryCodes(msgspec.Struct, frozen=True, kw_only=True):
    """Each of them replaces the code of the app once. They are shown only in this answer."""

    recovery_codes: tuple[str, ...]


class SecondFactorState(msgspec.Struct, frozen=True, kw_only=True):
    """``enabled``: the user has an authenticator app. ``wrong_codes``: since the last correct one."""

    email: str
    enabled: bool
    recovery_codes_left: int
    wrong_codes: int
    passkeys: tuple[str, ...] = ()


@action(
    "GET /v1/users/{user}/totp",
    cli="user totp show",
    permission="user.read",
    summary="Show whether a user has a second factor",
    response=SecondFactorState,
)
class ShowSecondFactor(Query, frozen=True, kw_only=True):
    """The secret and the recovery codes are never shown again."""

    etag_rows = (("second_factor", "user"), ("recovery_code", "user"), ("passkey", "user"))
    user: UserRef

    def fetch(self, reader: Reader) -> SecondFactorState:
        factor = service.find_confirmed(reader, self.user)
        return SecondFactorState(
            email=get_user(reader, self.user).email,
            enabled=factor is not None,
            recovery_codes_left=service.count_recovery_codes(reader, self.user),
            wrong_codes=factor.failures if factor else 0,
            passkeys=tuple(passkey.name for passkey in passkeys_of(reader, self.user)),
        )


@action(
    "POST /v1/auth/totp",
    cli="user totp enable",
    permission="self.totp",
    summary="Begin to set up a second factor",
    response=TotpSecret,
    examples=("girginosvm user totp enable --user ada@example.org",),
)
class EnableTotp(AgentRequest, frozen=True, kw_only=True):
    """Shows a new secret for an authenticator app. Nothing changes until `user totp enable --confirm` gets a code of
    the app. A signed-in user must give the password, and also a recovery code if the user has a passkey. Root on a node
    names the user with `--user` instead.
    """

    user: OtherUser = ""
    password: Annotated[str, field("Your password.", max_length=256, secret="hash")] = ""
    code: Annotated[str, field("A recovery code, if you have a passkey.", max_length=100, secret="seal")] = ""
    assertion: Assertion = ""


@action(
    "POST /v1/auth/totp/confirm",
    cli="user totp confirm",
    permission="self.totp",
    summary="Turn the second factor on with its first code",
    response=RecoveryCodes,
    examples=("girginosvm user totp enable --confirm --user ada@example.org --code 123456",),
)
class ConfirmTotp(AgentRequest, frozen=True, kw_only=True):
    """From now on each sign-in needs a code. Shows ten recovery codes, and ends the user's other sessions."""

    user: OtherUser = ""
    code: Code


@action(
    "POST /v1/auth/totp/recovery-codes",
    cli="user totp recovery-codes",
    permission="self.totp",
    summary="Replace the recovery codes",
    response=RecoveryCodes,
)
class ReplaceRecoveryCodes(AgentRequest, frozen=True, kw_only=True):
    """Shows ten new recovery codes. The old ones stop working."""

    user: OtherUser = ""
    code: Code


@action(
    "POST /v1/auth/totp/disable",
    cli="user totp disable",
    permission="self.totp",
    summary="Turn your second factor off",
    response=UserResult,
)
class DisableTotp(AgentRequest, frozen=True, kw_only=True):
    """Your passkeys stay. If you have none and your role requires a second factor, you then have to set up a new
    one. Without a code, see `user totp reset`."""

    user: OtherUser = ""
    code: Code
