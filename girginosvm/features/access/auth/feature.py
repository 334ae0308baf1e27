"""The manifest of the feature ``auth``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.access.auth import (
    commands,
    queries,
    responses,
    schema,
    sessions,
    sign_in_settings,
    token_commands,
    user_changes,
)
from girginosvm.features.access.auth.second_factor import commands as factor_commands
from girginosvm.features.access.auth.second_factor import requests as factor_requests


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.access.auth.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="auth",
    resolvers={"user": queries.resolve_user, "token": queries.resolve_token},
    object_names={"user": "SELECT id, email AS name FROM user", "token": "SELECT id, name FROM token"},
    actions=(
        sessions.Login,
        sessions.Refresh,
        sessions.Logout,
        sessions.ChangePassword,
        sessions.WhoAmI,
        sessions.ListOwnSessions,
        sessions.EndOwnSession,
        queries.ListUsers,
        queries.ShowUser,
        commands.CreateUser,
        commands.CreateFirstAdministrator,
        commands.SetPassword,
        commands.DisableUser,
        commands.EnableUser,
        commands.UnlockUser,
        user_changes.ChangeUser,
        user_changes.RemoveUser,
        factor_requests.EnableTotp,
        factor_requests.ConfirmTotp,
        factor_requests.ReplaceRecoveryCodes,
        factor_requests.DisableTotp,
        factor_requests.ShowSecondFactor,
        factor_commands.ResetSecondFactor,
        sign_in_settings.ShowSignInSettings,
        sign_in_settings.SetSignInSettings,
        queries.ListTokens,
        token_commands.CreateToken,
        token_commands.RecordToken,
        token_commands.RevokeToken,
        sessions.RecordSignInAttempt,
        sessions.WithdrawSignInAttempt,
        factor_commands.BeginSecondFactor,
        factor_commands.UseCode,
        factor_commands.StoreRecoveryCodes,
        factor_commands.RemoveSecondFactor,
        sessions.OpenSession,
        sessions.RotateSession,
        sessions.CloseSession,
        sessions.ReplacePassword,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("session", restore=Delete()),),
    schema_names={responses.Identity: "Self", responses.UserResult: "Made"},
    admin_permissions=("token", "user", "signin.change"),
    handlers=_handlers,
    event_messages={
        "user.created": "user {email} was created with the role {role}",
        "user.changed": "{email} got the role {role}",
        "user.removed": "user {email} was deleted",
        "user.password-set": "the password of {email} was changed",
        "user.disabled": "user {email} was disabled",
        "user.enabled": "user {email} was enabled",
        "user.unlocked": "the failed sign-in attempts of {email} were cleared",
        "user.administrator": "{email} became an administrator and got a new password",
        "user.role-set": "{email} got the role {role} from the identity provider",
        "user.totp-enabled": "the second factor of {email} was set up",
        "user.totp-disabled": "the second factor of {email} was turned off",
        "user.totp-reset": "the second factor of {email} was reset",
        "user.recovery-codes-replaced": "{email} got new recovery codes",
        "user.recovery-code-used": "{email} used a recovery code; {count} are left",
        "sign-in.codes-wrong": "{count} wrong codes in a row were entered for {email}; someone may know the password",
        "sign-in.configured": "sessions last {length}; roles that need a second factor: {roles}",
        "session.opened": "{email} signed in from {address}",
        "session.opened.after": "{email} signed in from {address} after {count} failed attempts",
        "sign-in.locked": "sign-in of {email} from {address} was blocked for 15 minutes after {count} attempts",
        "sign-in.locked.unknown": (
            "sign-in of an unknown user from {address} was blocked for 15 minutes after {count} attempts"
        ),
        "sign-in.slowed.account": "sign-in of {email} was slowed down after {count} attempts from all addresses",
        "sign-in.slowed.address": "sign-in from {address} was slowed down after {count} attempts",
        "session.closed": "{email} signed out",
        "token.created": "API token {name} was created with the role {role}",
        "token.revoked": "API token {name} was revoked",
    },
)
