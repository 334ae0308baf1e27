"""Sign-in, sessions and API tokens.

Passwords and tokens in clear text are only handled here. The database and the log get their hashes.
"""

from __future__ import annotations

import base64
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import AgentRequest
from girginosvm.core.clock import Clock, LogClock, RandomSource
from girginosvm.core.errors import Conflict, Forbidden, NoQuorum, NotFound, Unauthenticated
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.agent.reporter import Propose
from girginosvm.daemon.api import read_only_sessions
from girginosvm.daemon.api.password_verifier import PasswordVerifier
from girginosvm.daemon.api.read_only_sessions import ReadOnlySessions
from girginosvm.daemon.secrets import HashingLimiter, already_shown
from girginosvm.features.auth import (
    commands,
    passwords,
    responses,
    service,
    sessions,
    token_commands,
    token_ownership,
    tokens,
)
from girginosvm.features.auth.records import Account, find_account, find_account_by_id
from girginosvm.features.auth.tokens import digest
from girginosvm.features.context import ReadFn
from girginosvm.features.timestamps import rfc3339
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
)
_MAX_EMAIL_LENGTH: Final = 254
_SESSION_TOKEN_BYTES: Final = 32
_API_TOKEN_BYTES: Final = 32
_FIRST_PASSWORD_BYTES: Final = 15


class AuthService:
    """Authenticates tokens and answers the requests in ``REQUESTS``.

    ``propose`` proposes a command in the name of this node. ``is_outdated`` tells whether this node has had no contact
    with a leader for so long that revoked tokens may still look valid here, ``is_isolated`` whether there is none now.
    """

    def __init__(
        self,
        *,
        query_database: ReadFn,
        propose: Propose,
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
        self._is_isolated = is_isolated
        self._log = log or Logger()
        self._propose = propose
        self._clock = clock
        self._log_clock = log_clock or LogClock(clock)
        self._random_source = random_source
        self._password_verifier = PasswordVerifier(
            random_source, hashing_limiter or HashingLimiter(), time_cost=hash_time_cost
        )
        self._read_only_sessions = ReadOnlySessions(clock)
        # Called with the e-mail address of a user who has changed the password.
        self.on_password_changed: Callable[[str], None] = lambda email: None

    async def authenticate(self, token: str, address: str) -> Caller:
        """See ``Backend.authenticate``."""
        token_hash = digest(token)
        owner: tokens.TokenOwner | None = await self._query_database(
            lambda reader: tokens.find_token_owner(reader, token_hash, self._now_ms(reader))
        )
        owner = owner or await self._find_read_only_session(token_hash)
        if owner is None:
            raise tokens.invalid_token()
        return Caller(
            actor=Actor(owner.kind, owner.id, owner.name, owner.role, address),
            token=token,
            address=address,
            must_change_password=owner.must_change,
            is_isolated=self._is_outdated is not None and await self._is_outdated(),
        )

    async def handle(
        self, request: AgentRequest, caller: Caller, *, idempotency_key: str = "", reason: str = ""
    ) -> Result:
        """Answer one of ``REQUESTS``. See ``Backend.handle``."""
        if isinstance(request, sessions.Login):
            return await self._log_in(request, caller)
        if caller.actor is None:
            raise Unauthenticated("sign-in-needed", phrase("sign-in required: the request has no token"))
        access.authorize(caller.actor, request.action.permission)
        match request:
            case sessions.Refresh():
                return await self._refresh_session(caller)
            case sessions.Logout() if self._read_only_sessions.close(digest(caller.token)):
                return Result()
            case sessions.Logout():
                return await self._close_session(digest(caller.token), _node_actor(caller.address))
            case sessions.ChangePassword():
                return await self._change_password(request, caller.actor)
            case sessions.ListOwnSessions():
                return Result(value=await self._list_sessions(caller))
            case sessions.EndOwnSession():
                return await self._end_session(request.session, caller)
            case sessions.WhoAmI():
                return Result(
                    value=responses.Identity(
                        kind=caller.actor.kind,
                        name=caller.actor.name,
                        role=caller.actor.role.value,
                        must_change_password=caller.must_change_password,
                    )
                )
            case token_commands.CreateToken():
                return await self._create_token(request, caller.actor, idempotency_key, reason)
            case _:
                raise NotFound("stream-unknown", phrase("no handler for {name}", name=type(request).__name__))

    async def create_first_admin(self, email: str, store_password: Callable[[str], str] = str) -> str:
        """Create the first administrator and return the one-time password; "" if the cluster has users already.

        ``store_password`` gets a new password and returns the one to use. It must write it to disk before it returns:
        if the process crashed after the command was applied, no user could sign in.
        """
        if await self._query_database(service.has_users):
            return ""
        password = store_password(self._new_secret("", _FIRST_PASSWORD_BYTES))
        try:
            await self._propose(commands.CreateFirstAdministrator(email=email, password=password), _node_actor("local"))
        except Conflict:
            return ""
        return password

    async def register_cluster_token(self, token: str) -> None:
        """Create an administrator token from the one in the settings. If it was revoked before, it stays revoked."""
        record = token_commands.RecordToken(
            name=token_ownership.CLUSTER_TOKEN, role="admin", token_hash=digest(token), reuse_existing=True
        )
        await self._propose(record, _node_actor("local"))

    # Sessions

    async def _log_in(self, request: sessions.Login, caller: Caller) -> Result:
        email = await self._query_database(lambda reader: service.normalize_email(reader, request.email))
        if not email or len(email) > _MAX_EMAIL_LENGTH:  # no account can have it: reject without a log entry
            raise _sign_in_failed()
        # A locked caller is rejected without a log entry. For the others, the entry decides.
        await self._query_database(
            lambda reader: service.check_sign_in(reader, email, caller.address, self._now_ms(reader))
        )
        no_quorum: NoQuorum | None = None
        try:
            if self._is_isolated is not None and await self._is_isolated():  # do not wait for a leader
                raise NoQuorum("no-leader", phrase("sign-in is not possible: the cluster has no leader"))
            await self._propose(
                sessions.RecordSignInAttempt(email=email, address=caller.address), _node_actor(caller.address)
            )
        except NoQuorum as problem:
            no_quorum = problem
            self._read_only_sessions.record_attempt(caller.address)
        account: Account | None = await self._query_database(lambda reader: find_account(reader, email))
        password_matches = await self._password_verifier.verify(account, request.password, caller.address)
        if account is None or not password_matches or account.disabled:
            # Do not log the e-mail address of an unknown account: the user may have typed the password there.
            self._log.warning("sign-in.failed", account=account.email if account else "", address=caller.address)
            raise _sign_in_failed()
        if no_quorum is None:
            return await self._open_session(account, caller.address, must_change_password=account.must_change)
        if account.must_change:  # a one-time password is replaced first, and that needs a leader
            raise no_quorum
        return self._open_read_only_session(account, caller.address)

    async def _find_read_only_session(self, token_hash: str) -> tokens.TokenOwner | None:
        """Return the owner of a read-only session, unless the user was locked or got another password meanwhile."""
        session = self._read_only_sessions.find(token_hash)
        if session is None:
            return None
        account: Account | None = await self._query_database(
            lambda reader: find_account_by_id(reader, session.owner.id)
        )
        is_valid = account and not account.disabled and account.password_hash == session.password_hash
        return session.owner if is_valid else None

    def _open_read_only_session(self, account: Account, address: str) -> Result:
        token = self._new_secret("gvm-", _SESSION_TOKEN_BYTES)
        owner = tokens.TokenOwner(
            "session", account.id, account.email, Role.VIEWER, must_change=False, expires_at_ms=None
        )
        self._read_only_sessions.open(digest(token), owner, address, account.password_hash)
        self._log.warning("sign-in.read-only", account=account.email, address=address)
        value = responses.Session(
            token=token,
            expires_at=rfc3339(self._clock.wall_ms() + read_only_sessions.DURATION_MS),
            email=account.email,
            role=Role.VIEWER.value,
            must_change_password=False,
        )
        return Result(value=value)

    async def _open_session(self, account: Account, address: str, *, must_change_password: bool) -> Result:
        token = self._new_secret("gvm-", _SESSION_TOKEN_BYTES)
        command = sessions.OpenSession(
            user=account.id, token_hash=digest(token), address=address, checked=digest(account.password_hash)
        )
        opened = await self._propose(command, _node_actor(address, account.email))
        return await self._session_result(
            opened, token, account.email, account.role, must_change_password=must_change_password
        )

    async def _refresh_session(self, caller: Caller) -> Result:
        user = _require_session(caller.actor)
        token = self._new_secret("gvm-", _SESSION_TOKEN_BYTES)
        command = sessions.RotateSession(token_hash=digest(caller.token), new_hash=digest(token))
        rotated = await self._propose(command, _node_actor(caller.address, user.name))
        return await self._session_result(
            rotated, token, user.name, user.role, must_change_password=caller.must_change_password
        )

    async def _session_result(
        self, result: Result, token: str, email: str, role: Role, *, must_change_password: bool
    ) -> Result:
        """The response for a new or renewed session. ``result`` is that of the command."""
        value = responses.Session(
            token=token,
            expires_at=await self._format_expiry(result.value["expires_at_ms"]),
            email=email,
            role=role.value,
            must_change_password=must_change_password,
        )
        return Result(value=value, index=result.index)

    async def _list_sessions(self, caller: Caller) -> responses.OwnSessions:
        user, current_hash = _require_session(caller.actor).id, digest(caller.token)

        def list_sessions(reader: Reader) -> list[responses.OwnSession]:
            def format_time(time_ms: int) -> str:
                return rfc3339(self._log_clock.to_wall_ms(time_ms, reader.log_time_ms))

            return [
                responses.OwnSession(
                    id=session.id,
                    address=session.address,
                    began_at=format_time(session.created_at_ms),
                    expires_at=format_time(session.expires_at_ms),
                    here=session.token_hash == current_hash,
                )
                for session in service.active_sessions(reader, user, self._now_ms(reader))
            ]

        return responses.OwnSessions(await self._query_database(list_sessions))

    async def _end_session(self, session_id: str, caller: Caller) -> Result:
        user = _require_session(caller.actor)
        active_sessions = await self._query_database(
            lambda reader: service.active_sessions(reader, user.id, self._now_ms(reader))
        )
        for session in active_sessions:
            if session.id == session_id:
                return await self._close_session(session.token_hash, _node_actor(user.address, user.name))
        raise NotFound(
            "session-missing", phrase("session {session_id} does not exist; it may have ended", session_id=session_id)
        )

    async def _close_session(self, token_hash: str, actor: Actor) -> Result:
        closed = await self._propose(sessions.CloseSession(token_hash=token_hash), actor)
        return Result(index=closed.index)

    # Passwords

    async def _change_password(self, request: sessions.ChangePassword, actor: Actor) -> Result:
        user = _require_session(actor)
        account: Account | None = await self._query_database(lambda reader: find_account_by_id(reader, user.id))
        await self._propose(
            sessions.RecordSignInAttempt(email=user.name, address=user.address), _node_actor(user.address)
        )
        password_matches = await self._password_verifier.verify(account, request.current, user.address)
        if account is None or not password_matches:
            raise Forbidden("password-wrong", phrase("the current password is wrong"))
        if request.new == request.current:
            raise Conflict("password-same", phrase("the new password must differ from the current one"))
        passwords.check(request.new, account.email, field="new")
        if await self._query_database(lambda reader: reader.level) < 2:
            set_password = commands.SetPassword(user=account.id, password=request.new, must_change=False)
            await self._propose(set_password, _node_actor(user.address, user.name))
            self.on_password_changed(account.email)
            return await self._open_session(account, user.address, must_change_password=False)
        token = self._new_secret("gvm-", _SESSION_TOKEN_BYTES)
        replace_password = sessions.ReplacePassword(
            user=account.id,
            password=request.new,
            checked=digest(account.password_hash),
            token_hash=digest(token),
            address=user.address,
        )
        replaced = await self._propose(replace_password, _node_actor(user.address, user.name))
        self.on_password_changed(account.email)
        return await self._session_result(replaced, token, account.email, account.role, must_change_password=False)

    # API tokens

    async def _create_token(
        self, request: token_commands.CreateToken, actor: Actor, idempotency_key: str, reason: str
    ) -> Result:
        token = self._new_secret("ops-", _API_TOKEN_BYTES)
        record = token_commands.RecordToken(
            name=request.name, role=request.role, token_hash=digest(token), days=request.days
        )
        node_actor = actor.through_node()  # the key belongs to this user
        result = await self._propose(
            record, node_actor, idempotency_key=idempotency_key, reason=reason, original=request
        )
        # If the database has our hash, this node's own retry was replayed, and the token is still unknown to the
        # caller.
        if result.replayed and not await self._query_database(
            lambda reader: tokens.token_exists(reader, record.token_hash)
        ):
            raise already_shown(
                phrase("token {name}", name=request.name),
                phrase(
                    "girginosvm token revoke {name}; then create a token with another name and a new key",
                    name=request.name,
                ),
            )
        expires_at_ms = result.value["expires_at_ms"]
        value = responses.NewToken(
            id=result.value["token"],
            name=request.name,
            role=request.role,
            token=token,
            expires_at=await self._format_expiry(expires_at_ms) if expires_at_ms is not None else None,
        )
        return Result(value=value, index=result.index)

    def _new_secret(self, prefix: str, size: int) -> str:
        return prefix + base64.urlsafe_b64encode(self._random_source.random_bytes(size)).decode().rstrip("=")

    def _now_ms(self, reader: Reader) -> int:
        """The current time of the log. All expiry times are stored in it."""
        return self._log_clock.now_ms(reader.log_time_ms)

    async def _format_expiry(self, expires_at_ms: int) -> str:
        """Convert an expiry time from the log's time to this node's clock, in RFC 3339 format."""
        return rfc3339(
            await self._query_database(lambda reader: self._log_clock.to_wall_ms(expires_at_ms, reader.log_time_ms))
        )


def _sign_in_failed() -> Unauthenticated:
    """The same error for every reason, so that it does not reveal which accounts exist."""
    return Unauthenticated("sign-in-failed", phrase("wrong e-mail address or password"))


def _require_session(actor: Actor | None) -> Actor:
    if actor is None or actor.kind != "session":
        raise Forbidden("not-a-session", phrase("this request needs a user's session; API tokens and root have none"))
    return actor


def _node_actor(address: str, name: str = "sign-in") -> Actor:
    """The node as the author of a command. ``name`` is the user it acts for, as shown in the event log."""
    return Actor("node", "sign-in", name, Role.ADMIN, address)
