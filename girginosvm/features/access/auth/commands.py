"""Commands that create, change and lock users. Passwords arrive as argon2id hashes, so the log holds no secrets."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound, SafetyCheckFailed
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth import (
    external_users,
    legacy,
    passwords,
    service,
    sign_in_attempts,
    token_ownership,
)
from girginosvm.features.access.auth.records import Account, find_account_by_id
from girginosvm.features.access.auth.responses import Disabled, RemainingSchedule, UserResult
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

Email = Annotated[
    str,
    field(
        "E-mail address.",
        pattern=f"^{service.EMAIL.pattern}$",
        pattern_help="an e-mail address such as ada@example.org",
        max_length=254,
    ),
]
Password = Annotated[str, field("Password, at least 12 characters.", min_length=12, max_length=256, secret="hash")]
RoleName = Annotated[
    Literal["admin", "operator", "viewer", "none"],
    field("viewer: read only; operator: also manage VMs; admin: everything; none: only what `access grant` gives."),
]
UserRef = Annotated[str, field("E-mail address or ID of the user.", resource="user", min_length=1, max_length=254)]


@action(
    "POST /v1/users",
    cli="user create",
    permission="user.create",
    summary="Create a user",
    audit="create user {email} as {role}",
    response=UserResult,
    status=201,
    positionals=("email",),
    levels=(1, 2, 4),
)
class CreateUser(Command, frozen=True, kw_only=True):
    """The user signs in with e-mail address and password, and has to choose a new password at the first sign-in."""

    email: Email
    password: Password
    role: RoleName = "operator"
    must_change: Annotated[bool, field("Require a new password at the first sign-in.")] = True

    def needs_version(self) -> int:
        return 3 if self.role == "none" else 1

    def validate(self) -> None:
        """Raise Invalid if the password is weak."""
        passwords.check(self.password, self.email)

    def apply(self, tx: Tx) -> UserResult:
        email = _stored_email(tx, self.email)
        if tx.one("SELECT 1 FROM user WHERE email = ?", (email,)):
            raise Conflict(
                "user-exists", phrase("cannot create user {email}: a user with this e-mail address exists", email=email)
            )
        user = tx.new_id()
        tx.insert(
            "user",
            id=user,
            created_index=tx.index,
            email=email,
            role=self.role,
            password_hash=self.password,
            must_change=int(self.must_change),
            disabled=0,
            created_at_ms=tx.log_time_ms,
        )
        self._forget_earlier_attempts(tx, email)
        tx.event("user.created", "user", user, event_text("user.created", email=email, role=self.role))
        return UserResult(user)

    @since(version=2)
    def _forget_earlier_attempts(self, tx: Tx, email: str) -> None:
        """Forget the attempts to sign in from before the account existed."""
        sign_in_attempts.clear_attempts(tx, email)


@since(version=2, before=legacy.new_user_email)
def _stored_email(tx: Tx, email: str) -> str:
    return service.normalize_email(tx, email)


@action(
    "POST /v1/users/first",
    permission="user.report",
    summary="Create the first administrator",
    audit="first administrator {email}",
    response=UserResult,
    status=201,
    name="FoundAdministrator",
)
class CreateFirstAdministrator(Command, frozen=True, kw_only=True):
    """Proposed by a new cluster's first node. Fails if the cluster has a user already."""

    email: Email
    password: Password

    def apply(self, tx: Tx) -> UserResult:
        if tx.one("SELECT 1 FROM user LIMIT 1"):
            raise Conflict(
                "administrator-exists", phrase("cannot create the first administrator: the cluster has users already")
            )
        return CreateUser(email=self.email, password=self.password, role="admin").apply(tx)


@action(
    "POST /v1/users/{user}/password",
    cli="user password",
    permission="user.password",
    summary="Set a user's password",
    audit="new password for {user}",
    response=UserResult,
    levels=(1, 2),
)
class SetPassword(Command, frozen=True, kw_only=True):
    """Ends all sessions of the user. If sign-in was blocked after failed attempts, it is possible again. To change your
    own password, use the panel."""

    user: UserRef
    password: Password
    must_change: Annotated[bool, field("Require a new password at the next sign-in.")] = True

    def validate(self) -> None:
        """Raise Invalid if the password is weak."""
        passwords.check(self.password, self.user if "@" in self.user else "")

    def apply(self, tx: Tx) -> UserResult:
        account = get_user(tx, self.user)
        external_users.require_local_password(tx, account.id)
        tx.execute(
            "UPDATE user SET password_hash = ?, must_change = ? WHERE id = ?",
            (self.password, int(self.must_change), self.user),
        )
        tx.execute("DELETE FROM session WHERE user = ?", (self.user,))
        self._forget_sign_ins(tx, account)
        passkeys.restrict_after_reset(tx, account.id)
        tx.event("user.password-set", "user", self.user, event_text("user.password-set", email=account.email))
        return UserResult(self.user)

    @since(version=2)
    def _forget_sign_ins(self, tx: Tx, account: Account) -> None:
        """Forget the failed attempts and the known sources, since both concern the old password."""
        sign_in_attempts.clear_attempts(tx, account.email)
        sign_in_attempts.forget_sources(tx, account.id)
        second_factors.clear_failures(tx, account.id)


@since(level=3, before=legacy.no_schedules)
def schedules_of(tx: Tx, email: str) -> tuple[RemainingSchedule, ...]:
    """Return the schedules that a user has added, also with one of the user's tokens."""
    authors = {email, *token_ownership.tokens_created_by(tx, email)} - set(token_ownership.RESERVED_NAMES)
    rows = tx.all(
        "SELECT schedule.*, vm.project || '/' || vm.name AS vm_name FROM schedule JOIN vm ON vm.id = schedule.vm "
        "WHERE schedule.created_by IN (SELECT value FROM json_each(?)) ORDER BY schedule.created_index, schedule.id",
        (msgspec.json.encode(sorted(authors)).decode(),),
    )
    return tuple(RemainingSchedule(row["id"], row["vm_name"], row["what"], row["cron"]) for row in rows)


@action(
    "POST /v1/users/{user}/disable",
    cli="user disable",
    permission="user.disable",
    summary="Disable a user, who then cannot sign in",
    audit="disable {user}",
    response=Disabled,
    levels=(1, 2),
)
class DisableUser(Command, frozen=True, kw_only=True):
    """The user cannot sign in any more. Ends all sessions of the user, and revokes the API and join tokens that the
    user created. The user's schedules keep running, and the answer lists them. The last local administrator cannot be
    disabled.
    """

    user: UserRef
    keep_tokens: Annotated[bool, field("Do not revoke the tokens that this user created.", since=2)] = False

    def apply(self, tx: Tx) -> Disabled:
        account = get_user(tx, self.user)
        if is_last_administrator(tx, account):
            raise SafetyCheckFailed(
                "last-administrator",
                phrase("cannot disable {email}: this is the last active administrator", email=account.email),
            )
        tx.execute("UPDATE user SET disabled = 1 WHERE id = ?", (self.user,))
        tx.execute("DELETE FROM session WHERE user = ?", (self.user,))
        tx.event("user.disabled", "user", self.user, event_text("user.disabled", email=account.email))
        answer = self._revoke_tokens(tx, account)
        return msgspec.structs.replace(answer, schedules=schedules_of(tx, account.email))

    @since(version=2, before=legacy.keep_tokens)
    def _revoke_tokens(self, tx: Tx, account: Account) -> Disabled:
        if self.keep_tokens:
            return Disabled(account.id)
        return Disabled(account.id, token_ownership.revoke_tokens_of(tx, account.email))


@action(
    "POST /v1/users/{user}/enable",
    cli="user enable",
    permission="user.enable",
    summary="Let a disabled user sign in again",
    audit="enable {user}",
    response=UserResult,
    levels=(1, 2),
)
class EnableUser(Command, frozen=True, kw_only=True):
    """The user can sign in again with the same password. Revoked tokens stay revoked."""

    user: UserRef

    def apply(self, tx: Tx) -> UserResult:
        account = get_user(tx, self.user)
        service.allow_sign_in_again(tx, account.email)
        tx.execute("UPDATE user SET disabled = 0 WHERE id = ?", (self.user,))
        tx.event("user.enabled", "user", self.user, event_text("user.enabled", email=account.email))
        return UserResult(self.user)


@action(
    "POST /v1/users/{user}/unlock",
    cli="user unlock",
    permission="user.unlock",
    summary="Clear a user's failed sign-in attempts",
    audit="unlock {user}",
    response=UserResult,
    levels=(2,),
    examples=("girginosvm user set --unlock ada@example.org",),
)
class UnlockUser(Command, frozen=True, kw_only=True):
    """After too many wrong passwords or codes, sign-in is blocked for 15 minutes. This command allows it again at once,
    from all addresses. For a user who was disabled with `user set --no-enabled`, run `user set --enabled`.
    """

    user: UserRef

    def apply(self, tx: Tx) -> UserResult:
        account = get_user(tx, self.user)
        sign_in_attempts.clear_attempts(tx, account.email)
        second_factors.clear_failures(tx, account.id)
        tx.event("user.unlocked", "user", self.user, event_text("user.unlocked", email=account.email))
        return UserResult(self.user)


def get_user(db: Database, user: str) -> Account:
    """Return the account with this ID. Raises NotFound ``user-missing``."""
    account = find_account_by_id(db, user)
    if account is None:
        raise NotFound("user-missing", phrase("user {user} does not exist", user=user))
    return account


def is_last_administrator(db: Database, account: Account) -> bool:
    """Return whether this is an administrator, and no other local one can sign in."""
    return account.role is Role.ADMIN and not db.one(
        "SELECT 1 FROM user WHERE role = 'admin' AND disabled = 0 AND id <> ? "
        "AND id NOT IN (SELECT user FROM external_user) LIMIT 1",  # those depend on their provider
        (account.id,),
    )
