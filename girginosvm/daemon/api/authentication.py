"""Sign-in, sessions and API tokens.

Passwords and tokens in clear text are only handled here and in ``sign_in``. The log gets their hashes.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Hashable
from typing import Final, NamedTuple, Protocol

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import AgentRequest
from girginosvm.core.clock import Clock, LogClock, RandomSource
from girginosvm.core.errors import Conflict, Forbidden, NotFound, Unauthenticated
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.api.password_verifier import PasswordVerifier
from girginosvm.daemon.api.sign_in.codes import CodeChecker
from girginosvm.daemon.api.sign_in.context import SignInContext, node_actor, require_session
from girginosvm.daemon.api.sign_in.password_sign_in import PasswordSignIn
from girginosvm.daemon.api.sign_in.providers import ProviderSignIn
from girginosvm.daemon.api.sign_in.second_factor import SecondFactorRequests
from girginosvm.daemon.passkeys.operator_factors import OperatorFactors
from girginosvm.daemon.passkeys.operator_sign_in import PasskeySignIn
from girginosvm.daemon.passkeys.operators import PasskeyRequests
from girginosvm.daemon.secrets import HashingLimiter, already_shown
from girginosvm.features.access.auth import (
    commands,
    external_users,
    passwords,
    responses,
    service,
    sessions,
    token_commands,
    token_ownership,
    tokens,
)
from girginosvm.features.access.auth.records import Account, find_account_by_id
from girginosvm.features.access.auth.second_factor import requests as factor_requests
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.grant.records import highest_role, project_roles, waiting_grants
from girginosvm.features.access.identity_provider import requests as provider_requests
from girginosvm.features.access.passkey import requests as passkey_requests
from girginosvm.http.backend import Caller, Result
from girginosvm.state.reader import Reader

REQUESTS: Final = (
    sessions.Login,
    sessions.Refresh,
    sessions.Logout,
    sessions.ChangePassword,
    sessions.ListOwnSessions,
    sessions.EndOwnSession,
    sessions.WhoAmI,
    token_commands.CreateToken,
    factor_requests.EnableTotp,
    factor_requests.ConfirmTotp,
    factor_requests.ReplaceRecoveryCodes,
    factor_requests.DisableTotp,
    provider_requests.ListSignInOptions,
    provider_requests.StartProviderSignIn,
    provider_requests.FinishProviderSignIn,
    *passkey_requests.PUBLIC,
    *passkey_requests.SIGNED_IN,
)
_API_TOKEN_BYTES: Final = 32
_FIRST_PASSWORD_BYTES: Final = 15


class CachingReadFn(Protocol):
    """Reads from the database of this node."""

    def __call__[T](self, fetch: Callable[[Reader], T], /, *, cache_key: Hashable = None) -> Awaitable[T]:
        """Return the result of ``fetch``. With a ``cache_key`` it may be reused until the next commit."""


class _FoundOwner(NamedTuple):
    owner: tokens.TokenOwner
    must_enable_second_factor: bool
    log_time_ms: int
    project_role: Role | msgspec.UnsetType


def _found(reader: Reader, owner: tokens.TokenOwner | None) -> _FoundOwner:
    if owner is None:
        raise tokens.invalid_token()
    must_set_up = owner.kind == "session" and second_factors.must_set_up(reader, owner.id)
    project_role = highest_role(reader, owner.id)
    return _FoundOwner(owner, must_set_up, reader.log_time_ms, project_role)


def _for_reading(reader: Reader, found: _FoundOwner) -> _FoundOwner:
    """Let the owner of a read-only session read what the account may read now, and change nothing."""
    account = find_account_by_id(reader, found.owner.id)
    role = Role.VIEWER if account and account.role is not Role.NONE else Role.NONE
    owner = msgspec.structs.replace(found.owner, role=role)
    return found._replace(owner=owner, project_role=Role.VIEWER if found.project_role else msgspec.UNSET)


class AuthService:
    """Authenticates tokens and answers the requests in ``REQUESTS``.

    ``propose`` proposes a command in the name of this node. ``is_outdated`` tells whether this node has had no contact
    with a leader for so long that revoked tokens may still look valid here, ``is_isolated`` whether there is none now.
    """

    def __init__(
        self,
        *,
        query_database: CachingReadFn,
        propose: Propose,
        decrypt: Callable[[str], str],
        mac: Callable[[bytes], bytes],
        clock: Clock,
        random_source: RandomSource,
        hash_time_cost: int = 3,
        hashing_limiter: HashingLimiter | None = None,
        log_clock: LogClock | None = None,
        log: Logger | None = None,
        is_outdated: Callable[[], Awaitable[bool]] | None = None,
        is_isolated: Callable[[], Awaitable[bool]] | None = None,
    ) -> None:
        self._query_database = query_database
        self._is_outdated = is_outdated
        self._propose = propose
        self._context = context = SignInContext(
            query_database, propose, decrypt, clock, log_clock or LogClock(clock), random_source, log or Logger()
        )
        self._password_verifier = PasswordVerifier(
            random_source, hashing_limiter or HashingLimiter(), time_cost=hash_time_cost
        )
        codes = CodeChecker(context)
        factors = OperatorFactors(context, codes, mac)
        self._providers = ProviderSignIn(context)
        self._passwords = PasswordSignIn(context, self._password_verifier, factors, self._providers, is_isolated)
        self._passkey_sign_in = PasskeySignIn(context, factors, self._passwords, is_isolated)
        self._passkeys = PasskeyRequests(context, factors.passkeys, self._passkey_sign_in)
        self._second_factors = SecondFactorRequests(context, codes, self._passkey_sign_in)
        # Called with the e-mail address of a user who has changed the password.
        self.on_password_changed: Callable[[str], None] = lambda email: None

    async def authenticate(self, token: str, address: str) -> Caller:
        """See ``Backend.authenticate``."""
        owner, must_enable_second_factor, log_time_ms, project_role = await self._find_owner(digest(token))
        now_ms = self._context.log_clock.now_ms(log_time_ms)
        return Caller(
            actor=Actor(owner.kind, owner.id, owner.name, owner.role, address, project_role),
            token=token,
            address=address,
            must_change_password=owner.must_change,
            must_enable_second_factor=must_enable_second_factor,
            is_isolated=self._is_outdated is not None and await self._is_outdated(),
            expires_in_s=None if owner.expires_at_ms is None else (owner.expires_at_ms - now_ms) / 1000,
        )

    async def _find_owner(self, token_hash: str) -> _FoundOwner:
        """Return the owner of a valid token. Raises Unauthenticated.

        What the database says is reused until its next commit, such as a revocation. The expiry is checked each time.
        """

        def find_stored(reader: Reader) -> _FoundOwner:
            return _found(reader, tokens.find_token_owner(reader, token_hash, self._context.now_ms(reader)))

        def find_read_only(reader: Reader) -> _FoundOwner:
            return _for_reading(reader, _found(reader, self._passwords.find_read_only_session(reader, token_hash)))

        try:
            found = await self._query_database(find_stored, cache_key=(_FoundOwner, token_hash))
        except Unauthenticated:
            return await self._query_database(find_read_only)
        expires_at_ms = found.owner.expires_at_ms
        if expires_at_ms is not None and expires_at_ms <= self._context.log_clock.now_ms(found.log_time_ms):
            raise tokens.invalid_token()
        return found

    async def handle(
        self, request: AgentRequest, caller: Caller, *, idempotency_key: str = "", reason: str = ""
    ) -> Result:
        """Answer one of ``REQUESTS``. See ``Backend.handle``."""
        match request:
            case sessions.Login():
                return await self._passwords.log_in(request, caller.address)
            case passkey_requests.CreatePasskeyChallenge():
                return await self._passkey_sign_in.challenge(request.origin)
            case passkey_requests.PasskeyLogin():
                return await self._passkey_sign_in.log_in(request.assertion, caller.address)
            case provider_requests.ListSignInOptions():
                return await self._providers.list_options()
            case provider_requests.StartProviderSignIn():
                return await self._providers.start(request, caller.address)
            case provider_requests.FinishProviderSignIn():
                return await self._providers.finish(request, caller.address)
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
        access.authorize(caller.actor, request.action.permission)
        if isinstance(request, passkey_requests.SIGNED_IN):
            return await self._passkeys.handle(request, caller.actor, caller.token, reason)
        return await self._handle_authorized(request, caller, caller.actor, idempotency_key, reason)

    async def _handle_authorized(
        self, request: AgentRequest, caller: Caller, actor: Actor, idempotency_key: str, reason: str
    ) -> Result:
        match request:
            case sessions.Refresh():
                return await self._refresh_session(caller)
            case sessions.Logout() if self._passwords.read_only_sessions.close(digest(caller.token)):
                return Result()
            case sessions.Logout():
                return await self._close_session(digest(caller.token), node_actor(caller.address))
            case sessions.ChangePassword():
                return await self._change_password(request, caller)
            case sessions.ListOwnSessions():
                return Result(value=await self._list_sessions(caller))
            case sessions.EndOwnSession():
                return await self._end_session(request.session, caller)
            case sessions.WhoAmI():
                return Result(value=await self._query_database(lambda reader: _identity(reader, actor, caller)))
            case factor_requests.EnableTotp():
                return await self._second_factors.enable(request, actor)
            case factor_requests.ConfirmTotp() | factor_requests.ReplaceRecoveryCodes():
                return await self._second_factors.store_recovery_codes(request, actor, caller, reason)
            case factor_requests.DisableTotp():
                return await self._second_factors.disable(request, actor, reason)
            case token_commands.CreateToken():
                return await self._create_token(request, actor, idempotency_key, reason)
            case _:
                raise NotFound("stream-unknown", phrase("no handler for {name}", name=type(request).__name__))

    async def create_first_admin(self, email: str, store_password: Callable[[str], str] = str) -> str:
        """Create the first administrator and return the one-time password; "" if the cluster has users already.

        ``store_password`` gets a new password and returns the one to use. It must write it to disk before it returns:
        if the process crashed after the command was applied, no user could sign in.
        """
        if await self._query_database(service.has_users):
            return ""
        password = store_password(self._context.new_secret("", _FIRST_PASSWORD_BYTES))
        try:
            await self._propose(commands.CreateFirstAdministrator(email=email, password=password), node_actor("local"))
        except Conflict:
            return ""
        return password

    async def register_cluster_token(self, token: str) -> None:
        """Create an administrator token from the one in the settings. If it was revoked before, it stays revoked."""
        record = token_commands.RecordToken(
            name=token_ownership.CLUSTER_TOKEN, role="admin", token_hash=digest(token), reuse_existing=True
        )
        await self._propose(record, node_actor("local"))

    # Sessions

    async def _refresh_session(self, caller: Caller) -> Result:
        user, token = require_session(caller.actor), self._context.new_session_token()
        command = sessions.RotateSession(token_hash=digest(caller.token), new_hash=digest(token))
        return await self._context.session_result(
            await self._propose(command, node_actor(caller.address, user.name)), token
        )

    async def _list_sessions(self, caller: Caller) -> responses.OwnSessions:
        user, current_hash = require_session(caller.actor).id, digest(caller.token)

        def list_sessions(reader: Reader) -> list[responses.OwnSession]:
            return [
                responses.OwnSession(
                    id=session.id,
                    address=session.address,
                    began_at=self._context.format_time(reader, session.created_at_ms),
                    expires_at=self._context.format_time(reader, session.expires_at_ms),
                    here=session.token_hash == current_hash,
                )
                for session in service.active_sessions(reader, user, self._context.now_ms(reader))
            ]

        return responses.OwnSessions(await self._query_database(list_sessions))

    async def _end_session(self, session_id: str, caller: Caller) -> Result:
        user = require_session(caller.actor)
        active_sessions = await self._query_database(
            lambda reader: service.active_sessions(reader, user.id, self._context.now_ms(reader))
        )
        for session in active_sessions:
            if session.id == session_id:
                return await self._close_session(session.token_hash, node_actor(user.address, user.name))
        raise NotFound(
            "session-missing", phrase("session {session_id} does not exist; it may have ended", session_id=session_id)
        )

    async def _close_session(self, token_hash: str, actor: Actor) -> Result:
        closed = await self._propose(sessions.CloseSession(token_hash=token_hash), actor)
        return Result(index=closed.index)

    # Passwords

    async def _change_password(self, request: sessions.ChangePassword, caller: Caller) -> Result:
        user = require_session(caller.actor)
        await self._query_database(lambda reader: external_users.require_local_password(reader, user.id))
        account: Account | None = await self._query_database(lambda reader: find_account_by_id(reader, user.id))
        await self._propose(
            sessions.RecordSignInAttempt(email=user.name, address=user.address), node_actor(user.address)
        )
        password_matches = await self._password_verifier.verify(account, request.current, user.address)
        if account is None or not password_matches:
            raise Forbidden("password-wrong", phrase("the current password is wrong"))
        if request.new == request.current:
            raise Conflict("password-same", phrase("the new password must differ from the current one"))
        passwords.check(request.new, account.email, field="new")
        if await self._query_database(lambda reader: reader.level) < 2:
            set_password = commands.SetPassword(user=account.id, password=request.new, must_change=False)
            await self._propose(set_password, node_actor(user.address, user.name))
            self.on_password_changed(account.email)
            return await self._passwords.open_session(account, user.address)
        token = self._context.new_session_token()
        replace_password = sessions.ReplacePassword(
            user=account.id,
            password=request.new,
            checked=digest(account.password_hash),
            token_hash=digest(token),
            address=user.address,
            session=digest(caller.token),
        )
        replaced = await self._propose(replace_password, node_actor(user.address, user.name))
        self.on_password_changed(account.email)
        return await self._context.session_result(replaced, token)

    # API tokens

    async def _create_token(
        self, request: token_commands.CreateToken, actor: Actor, idempotency_key: str, reason: str
    ) -> Result:
        token = self._context.new_secret("ops-", _API_TOKEN_BYTES)
        record = token_commands.RecordToken(
            name=request.name, role=request.role, token_hash=digest(token), days=request.days
        )
        # The key belongs to this user.
        result = await self._propose(
            record, actor.through_node(), idempotency_key=idempotency_key, reason=reason, original=request
        )
        # If the database has our hash, this node's own retry was replayed, and the token is still unknown to the
        # caller.
        if result.replayed and not await self._query_database(
            lambda reader: tokens.token_exists(reader, record.token_hash)
        ):
            raise already_shown(
                phrase("token {name}", name=request.name),
                phrase(
                    ("girginosvm token delete {name}; then create a token with another name and a new idempotency key"),
                    name=request.name,
                ),
            )
        expires_at_ms = result.value["expires_at_ms"]
        value = responses.NewToken(
            id=result.value["token"],
            name=request.name,
            role=request.role,
            token=token,
            expires_at=expires_at_ms
            and await self._query_database(lambda reader: self._context.format_time(reader, expires_at_ms)),
        )
        return Result(value=value, index=result.index)


def _identity(reader: Reader, actor: Actor, caller: Caller) -> responses.Identity:
    external = external_users.find_external_user(reader, actor.id)
    projects = [responses.ProjectRole(name, role.value) for name, role in project_roles(reader, actor).items()]
    waiting = [responses.ProjectRole(grant.project, grant.role.value) for grant in waiting_grants(reader, actor.id)]
    return responses.Identity(
        kind=actor.kind,
        name=actor.name,
        role=actor.role.value,
        projects=projects or msgspec.UNSET,
        waiting_for_second_factor=waiting or msgspec.UNSET,
        must_change_password=caller.must_change_password,
        must_enable_second_factor=caller.must_enable_second_factor,
        second_factor=bool(second_factors.factor_ids(reader, actor.id)),
        recovery_codes_left=second_factors.count_recovery_codes(reader, actor.id),
        provider=external.provider if external else "",
        uses_password=external.uses_password if external else actor.kind == "session",
    )
