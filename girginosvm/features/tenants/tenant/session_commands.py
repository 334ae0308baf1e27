"""Commands that begin and end the sessions and API tokens of tenants, and that change a tenant's own password."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, Forbidden, NotFound, ResourceExhausted, Unauthenticated
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.tenants import TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.auth.sessions import Hash
from girginosvm.features.access.auth.sign_in_settings import session_ms
from girginosvm.features.access.auth.token_commands import Days
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.passkey import service as passkeys
from girginosvm.features.tenants.tenant import service
from girginosvm.features.tenants.tenant.fields import Id, OptionalHash, PasswordHash, RoleName
from girginosvm.features.tenants.tenant.records import TenantUser, find_link, find_user_by_id, get_user
from girginosvm.features.tenants.tenant.second_factor_commands import NO_CODE, EnteredCode, use_code
from girginosvm.state.tx import Tx

MAX_SESSIONS: Final = 20  # of one user; a further one ends the oldest
MAX_TOKENS: Final = 20  # of one user
_DAY_MS: Final = 24 * 3600 * 1000
_Answer = dict[str, str]


def sign_in_failed() -> Unauthenticated:
    """Return the same error for every reason, so that it does not reveal which users exist."""
    return Unauthenticated("sign-in-failed", phrase("wrong e-mail address or password"))


def invalid_link() -> Unauthenticated:
    """Return the error for every link that is not accepted."""
    return Unauthenticated("link-invalid", phrase("this link has expired or was used already; ask for a new one"))


def wrong_password() -> Forbidden:
    """Return the error for a user who is signed in, and has to give the password again."""
    return Forbidden("password-wrong", phrase("the current password is wrong"))


def _create_session(tx: Tx, user: TenantUser, secret_hash: str) -> None:
    tx.execute("DELETE FROM tenant_session WHERE expires_at_ms <= ?", (tx.log_time_ms,))
    tx.execute(
        "DELETE FROM tenant_session WHERE id IN "
        "(SELECT id FROM tenant_session WHERE user = ? ORDER BY created_at_ms DESC, id LIMIT -1 OFFSET ?)",
        (user.id, MAX_SESSIONS - 1),
    )
    tx.insert(
        "tenant_session",
        id=tx.new_id(),
        user=user.id,
        secret_hash=secret_hash,
        address=tx.actor.address,
        created_at_ms=tx.log_time_ms,
        expires_at_ms=tx.log_time_ms + session_ms(tx),
    )


@action(
    "POST /v1/tenants/session",
    permission="tenant.report",
    summary="Create a tenant's session",
    audit="sign a tenant in",
    response=_Answer,
    levels=(3, 4, 5),
)
class OpenTenantSession(Command, frozen=True, kw_only=True):
    """The user has given a link, or the password whose hash has the SHA-256 ``checked``. Either must still be valid.

    ``password_hash`` is what the user has chosen with an invitation. A passkey replaces the code, or all of these.
    """

    user: Id
    secret_hash: Hash
    checked: OptionalHash = ""
    link_hash: OptionalHash = ""
    password_hash: PasswordHash = ""
    code: EnteredCode = NO_CODE
    passkey: Annotated[str, field("ID of the passkey whose signature was accepted.", max_length=64, since=2)] = ""
    is_verified: Annotated[bool, field("The device has asked for a PIN, a fingerprint or a face.", since=3)] = False

    def apply(self, tx: Tx) -> _Answer:
        user = find_user_by_id(tx, self.user)
        if self.link_hash:
            link = find_link(tx, self.link_hash, tx.log_time_ms)
            if user is None or link is None or link.user != user.id:
                raise invalid_link()
            tx.execute("DELETE FROM tenant_link WHERE secret_hash = ?", (self.link_hash,))
        elif user is None or not self._is_password_valid_or_replaced(user):
            raise sign_in_failed()
        service.check_unlocked(user)
        if not self.passkey:
            use_code(tx, user.id, self.code)
        if self.password_hash:
            service.reset_password(tx, user, self.password_hash)
        if self.passkey:
            self._accept_passkey(tx, user)
        _create_session(tx, user, self.secret_hash)
        tx.execute("UPDATE tenant_user SET signed_in_at_ms = ? WHERE id = ?", (tx.log_time_ms, user.id))
        service.log_event(tx, "tenant.signed-in", user, address=tx.actor.address)
        return {}

    def _accept_passkey(self, tx: Tx, user: TenantUser) -> None:
        """The password shows that the passkey is with its owner. A link does that for a user who has none."""
        if not (self.checked or self.link_hash):
            passkeys.require_alone(tx, user.id, self.passkey)
            return
        passkeys.require(tx, user.id, self.passkey)
        if self.checked or self.password_hash or not user.password_hash:
            passkeys.accept_with_password(tx, self.passkey, is_verified=self.is_verified)

    def _is_password_valid_or_replaced(self, user: TenantUser) -> bool:
        if not self.checked:
            return bool(self.passkey)
        return bool(user.password_hash) and self.checked == digest(user.password_hash)


@action(
    "POST /v1/tenants/session/end",
    permission="tenant.report",
    summary="End a tenant's session",
    audit="sign a tenant out",
    response=_Answer,
    levels=(3,),
)
class CloseTenantSession(Command, frozen=True, kw_only=True):
    """The consoles that were opened with it end, too."""

    customer: Id
    user: Id
    session: Id

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        if tx.execute("DELETE FROM tenant_session WHERE id = ? AND user = ?", (self.session, user.id)):
            service.log_event(tx, "tenant.signed-out", user)
        return {}


@action(
    "POST /v1/tenants/password",
    permission="tenant.report",
    summary="Change a tenant's own password",
    audit="change a tenant's own password",
    response=_Answer,
    levels=(3,),
)
class ReplaceTenantPassword(Command, frozen=True, kw_only=True):
    """Ends the user's sessions and API tokens, and creates the session with ``secret_hash``."""

    customer: Id
    user: Id
    password_hash: PasswordHash
    secret_hash: Hash

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        service.set_password(tx, user, self.password_hash)
        _create_session(tx, user, self.secret_hash)
        return {}


@action(
    "POST /v1/tenants/token",
    permission="tenant.report",
    summary="Record a tenant's API token",
    audit="create a tenant's token {name}",
    response=_Answer,
    levels=(3,),
)
class RecordTenantToken(Command, frozen=True, kw_only=True):
    """Its role is at most that of its user."""

    customer: Id
    user: Id
    name: Name
    role: RoleName
    secret_hash: Hash
    days: Days = 0

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer)
        user = get_user(tx, self.customer, self.user)
        if not user.role.includes(TenantRole(self.role)):
            detail = phrase("a token cannot have a higher role than yours, which is {role}", role=user.role)
            raise Forbidden("tenant-role-low", detail)
        if tx.one("SELECT 1 FROM tenant_token WHERE user = ? AND name = ?", (user.id, self.name)):
            raise Conflict("token-exists", phrase("you already have a token named {name}", name=self.name))
        if tx.value("SELECT count(*) FROM tenant_token WHERE user = ?", (user.id,)) >= MAX_TOKENS:
            detail = phrase("a user can have at most {count} API tokens; delete one first", count=MAX_TOKENS)
            raise ResourceExhausted("tenant-limit", detail)
        token = tx.new_id()
        tx.insert(
            "tenant_token",
            id=token,
            created_index=tx.index,
            user=user.id,
            name=self.name,
            role=self.role,
            secret_hash=self.secret_hash,
            created_at_ms=tx.log_time_ms,
            expires_at_ms=tx.log_time_ms + self.days * _DAY_MS if self.days else None,
        )
        service.log_event(tx, "tenant.token-created", user, name=self.name, role=self.role)
        return {"token": token}


@action(
    "POST /v1/tenants/token/removal",
    permission="tenant.report",
    summary="Delete a tenant's API token",
    audit="delete a tenant's token {token}",
    response=_Answer,
    levels=(3,),
)
class RemoveTenantToken(Command, frozen=True, kw_only=True):
    """Programs that use the token lose access at once."""

    customer: Id
    user: Id
    token: NameOrId

    def apply(self, tx: Tx) -> _Answer:
        service.check_sender(tx, self.customer, is_about_sign_in=True)
        user = get_user(tx, self.customer, self.user)
        name = tx.value("SELECT name FROM tenant_token WHERE user = ? AND id = ?", (user.id, self.token))
        if name is None:
            raise NotFound("token-missing", phrase("API token {token} does not exist", token=self.token))
        tx.execute("DELETE FROM tenant_token WHERE id = ?", (self.token,))
        service.log_event(tx, "tenant.token-removed", user, name=name)
        return {}
