"""These commands give a user another role, or delete the user."""

from __future__ import annotations

from typing import Annotated

from girginosvm.core.access import Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.commands import RoleName, UserRef, get_user, is_last_administrator, schedules_of
from girginosvm.features.access.auth.deletion import delete_account
from girginosvm.features.access.auth.external_users import find_external_user
from girginosvm.features.access.auth.records import Account
from girginosvm.features.access.auth.responses import UserChanged
from girginosvm.features.access.auth.token_ownership import revoke_tokens_of
from girginosvm.state.tx import Tx

KeepTokens = Annotated[bool, field("Do not revoke the tokens that this user created.")]


@action(
    "POST /v1/users/{user}/settings",
    cli="user set",
    permission="user.change",
    summary="Change the role of a user",
    audit="give {user} the role {role}",
    response=UserChanged,
    levels=(3, 4),
    examples=("girginosvm user set ada@example.org --role viewer",),
)
class ChangeUser(Command, frozen=True, kw_only=True):
    """Ends all sessions of the user. If the user was an administrator, the API and join tokens that the user created
    are revoked. The last local administrator keeps the role."""

    user: UserRef
    role: RoleName
    keep_tokens: KeepTokens = False

    def needs_version(self) -> int:
        return 2 if self.role == "none" else 1

    def apply(self, tx: Tx) -> UserChanged:
        account = get_user(tx, self.user)
        if external := find_external_user(tx, account.id):
            detail = phrase(
                "cannot change the role of {email}: the identity provider {provider} sets it at each sign-in",
                email=account.email,
                provider=external.provider,
            )
            raise Conflict("user-external", detail, hint=phrase("change the groups of the user at the provider"))
        revoked: tuple[str, ...] = ()
        if account.role is not Role(self.role):
            _require_other_administrator(tx, account)
            tx.execute("UPDATE user SET role = ? WHERE id = ?", (self.role, account.id))
            tx.execute("DELETE FROM session WHERE user = ?", (account.id,))
            if account.role is Role.ADMIN and not self.keep_tokens:
                revoked = revoke_tokens_of(tx, account.email)
        tx.event("user.changed", "user", account.id, event_text("user.changed", email=account.email, role=self.role))
        return UserChanged(account.id, revoked, schedules_of(tx, account.email))


@action(
    "DELETE /v1/users/{user}",
    cli="user rm",
    permission="user.delete",
    summary="Delete a user",
    audit="delete user {user}",
    response=UserChanged,
    levels=(3,),
    destructive=True,
    examples=("girginosvm user delete ada@example.org",),
)
class RemoveUser(Command, frozen=True, kw_only=True):
    """Deletes the sessions and the second factor, too, and revokes the API and join tokens that the user created.
    Events and schedules stay. A user of an identity provider gets a new account at the next sign-in; `user set
    --no-enabled` prevents that. The last local administrator cannot be deleted."""

    user: UserRef
    keep_tokens: KeepTokens = False

    def apply(self, tx: Tx) -> UserChanged:
        account = get_user(tx, self.user)
        _require_other_administrator(tx, account)
        if account.disabled and find_external_user(tx, account.id):
            detail = phrase(
                "cannot delete {email}: the user is disabled, and could sign in through the identity provider "
                "again after the deletion",
                email=account.email,
            )
            hint = phrase(
                "remove the user at the provider, then: girginosvm user set --enabled {email}", email=account.email
            )
            raise Conflict("user-external", detail, hint=hint)
        revoked = () if self.keep_tokens else revoke_tokens_of(tx, account.email)
        tx.event("user.removed", "user", account.id, event_text("user.removed", email=account.email))
        delete_account(tx, account.id)
        return UserChanged(account.id, revoked, schedules_of(tx, account.email))


def _require_other_administrator(tx: Tx, account: Account) -> None:
    if is_last_administrator(tx, account):
        raise SafetyCheckFailed(
            "last-administrator",
            phrase(
                "{email} has to stay an administrator: no other local administrator can sign in", email=account.email
            ),
            hint=phrase("create another administrator first: girginosvm user create EMAIL --role admin"),
        )
