"""Users, their sessions, and API tokens."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.auth import commands, queries, responses, schema, sessions, token_commands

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
        commands.CreateUser,
        commands.CreateFirstAdministrator,
        commands.SetPassword,
        commands.DisableUser,
        commands.EnableUser,
        commands.UnlockUser,
        queries.ListTokens,
        token_commands.CreateToken,
        token_commands.RecordToken,
        token_commands.RevokeToken,
        sessions.RecordSignInAttempt,
        sessions.OpenSession,
        sessions.RotateSession,
        sessions.CloseSession,
        sessions.ReplacePassword,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("session", restore=Delete()),),
    schema_names={responses.Identity: "Self", responses.UserResult: "Made"},
    admin_permissions=("token", "user"),
    event_messages={
        "user.created": "user {email} was created with the role {role}",
        "user.password-set": "the password of {email} was changed",
        "user.disabled": "user {email} was locked",
        "user.enabled": "user {email} was unlocked",
        "user.unlocked": "the failed sign-in attempts of {email} were cleared",
        "user.administrator": "{email} became an administrator and got a new password",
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
