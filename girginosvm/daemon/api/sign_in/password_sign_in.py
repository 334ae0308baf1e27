"""Signs users in by name, password and code: local users and those of LDAP directories, with or without a leader."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.errors import Conflict, Forbidden, Invalid, NoQuorum, Unauthenticated
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api import read_only_sessions
from girginosvm.daemon.api.password_verifier import PasswordVerifier
from girginosvm.daemon.api.read_only_sessions import ReadOnlySessions
from girginosvm.daemon.api.sign_in.codes import wrong_code
from girginosvm.daemon.api.sign_in.context import SignInContext, node_actor, sign_in_failed
from girginosvm.daemon.api.sign_in.providers import ProviderSignIn
from girginosvm.daemon.passkeys.operator_factors import OperatorFactors
from girginosvm.features.access.auth import external_users, responses, service, sessions, tokens
from girginosvm.features.access.auth.records import Account, find_account, find_account_by_id
from girginosvm.features.access.auth.second_factor import service as second_factors
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.identity_provider import records as providers
from girginosvm.features.access.identity_provider.protocols import ldap
from girginosvm.features.access.identity_provider.records import Provider
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader

_MAX_NAME_LENGTH: Final = 254


class PasswordSignIn:
    """Answers ``Login``. ``is_isolated`` tells whether this node has no leader now."""

    def __init__(
        self,
        context: SignInContext,
        verifier: PasswordVerifier,
        factors: OperatorFactors,
        provider_sign_in: ProviderSignIn,
        is_isolated: Callable[[], Awaitable[bool]] | None,
    ) -> None:
        self._context = context
        self._verifier = verifier
        self._factors = factors
        self._providers = provider_sign_in
        self._is_isolated = is_isolated
        self.read_only_sessions = ReadOnlySessions(context.clock)

    async def log_in(self, request: sessions.Login, address: str) -> Result:
        """Open a session, or raise the reason why not."""
        provider, name = await self._context.read(
            lambda reader: providers.route_sign_in(reader, request.email, request.provider)
        )
        if provider is not None:
            return await self._log_in_by_directory(provider, name, request, address)
        no_quorum = await self._record_attempt(name, address)
        account: Account | None = await self._context.read(lambda reader: find_account(reader, name))
        if not await self._verifier.verify(account, request.password, address) or account is None or account.disabled:
            raise self._failed(account, address)
        if no_quorum is not None:
            return await self._open_read_only_session(account, account.role, request, name, address, no_quorum)
        return await self.open_session(account, address, await self._use_factor(account, request, name, address))

    async def open_session(self, account: Account, address: str, factor: str = "") -> Result:
        """Open the session of a local user whose password, and code of the second factor ``factor``, were checked."""
        token, checked = self._context.new_session_token(), digest(account.password_hash)
        command = sessions.OpenSession(
            user=account.id, token_hash=digest(token), address=address, checked=checked, factor=factor
        )
        opened = await self._context.propose(command, node_actor(address, account.email))
        return await self._context.session_result(opened, token)

    async def confirm_password(self, account: Account, password: str, address: str) -> None:
        """Raise Forbidden ``password-wrong`` unless a user who is signed in knows the password."""
        attempt = sessions.RecordSignInAttempt(email=account.email, address=address)
        await self._context.propose(attempt, node_actor(address))
        external = await self._context.read(lambda reader: external_users.find_external_user(reader, account.id))
        if external is None:
            is_correct = await self._verifier.verify(account, password, address)
        else:
            provider = await self._context.read(lambda reader: providers.get_provider(reader, external.provider))
            user = await self._providers.find_user(provider, external.login, address)
            identity = await self._providers.check_password(provider, user, password, address)
            is_correct = identity is not None and identity.subject == external.subject
        if not is_correct:
            raise Forbidden("password-wrong", phrase("the current password is wrong"))
        await self._withdraw_attempt(account.email, address)

    def find_read_only_session(self, reader: Reader, token_hash: str) -> tokens.TokenOwner | None:
        """Return the owner of a read-only session, unless the user was locked or got other credentials meanwhile."""
        session = self.read_only_sessions.find(token_hash)
        account = find_account_by_id(reader, session.owner.id) if session else None
        if session is None or account is None or account.disabled or account.password_hash != session.password_hash:
            return None
        return session.owner if session.factor in (second_factors.factor_ids(reader, account.id) or [""]) else None

    async def _log_in_by_directory(
        self, provider: Provider, name: str, request: sessions.Login, address: str
    ) -> Result:
        # A name that the directory does not know is locked like a user, so that a lock does not reveal who exists.
        attempted = f"{name.partition('@')[0]}@{provider.name}"
        await self._check_attempt(attempted, address)
        user = await self._providers.find_user(provider, name, address)
        if isinstance(user, ldap.User):  # all names of one entry have one count
            known = user.identity
            attempted = await self._context.read(lambda reader: providers.user_name(reader, provider, known))
        no_quorum = await self._record_attempt(attempted, address)
        identity = await self._providers.check_password(provider, user, request.password, address)
        if identity is None:
            raise self._failed(None, address)
        account: Account | None = await self._context.read(
            lambda reader: external_users.find_by_subject(reader, provider.name, identity.subject)
        )
        if account is not None and account.disabled:
            raise self._failed(account, address)
        if no_quorum is not None:
            if account is None:  # a user is created by the log
                raise no_quorum
            role = await self._providers.role_without_leader(provider, identity, account.id)
            return await self._open_read_only_session(account, role, request, attempted, address, no_quorum)
        await self._providers.require_role(provider, identity, address)
        factor = await self._use_factor(account, request, attempted, address) if account else ""
        return await self._providers.open_session(provider, identity, address, attempted=attempted, factor=factor)

    async def _check_attempt(self, name: str, address: str) -> None:
        """Reject a locked caller, and a name that no account can have, without a log entry."""
        context = self._context
        if not name or len(name) > _MAX_NAME_LENGTH:
            raise sign_in_failed()
        await context.read(lambda reader: service.check_sign_in(reader, name, address, context.now_ms(reader)))

    async def _record_attempt(self, name: str, address: str) -> NoQuorum | None:
        """Count an attempt in the log. Without a leader, count it on this node and return that problem."""
        context = self._context
        await self._check_attempt(name, address)  # for those who pass, the log entry decides
        try:
            if self._is_isolated is not None and await self._is_isolated():  # do not wait for a leader
                raise NoQuorum("no-leader", phrase("sign-in is not possible: the cluster has no leader"))
            await context.propose(sessions.RecordSignInAttempt(email=name, address=address), node_actor(address))
        except NoQuorum as problem:
            self.read_only_sessions.record_attempt(name, address)
            return problem
        return None

    async def _withdraw_attempt(self, name: str, address: str) -> None:
        await self._context.propose(sessions.WithdrawSignInAttempt(email=name, address=address), node_actor(address))

    async def _use_factor(self, account: Account, request: sessions.Login, attempted: str, address: str) -> str:
        """Return the ID of the second factor once it is accepted, or an empty text if the user has none."""
        if not await self._context.read(lambda reader: second_factors.factor_ids(reader, account.id)):
            return ""
        if not (request.code.strip() or request.assertion):
            await self._withdraw_attempt(attempted, address)
            raise await self._context.read(lambda reader: sessions.code_required(reader, account.id))
        actor, checked = node_actor(address, account.email), digest(account.password_hash)
        with self._logging_refusal(account, address):
            if not (factor := await self._factors.use(account.id, request.code, request.assertion, actor, checked)):
                raise Unauthenticated("code-wrong", wrong_code())
        return factor

    @contextmanager
    def _logging_refusal(self, account: Account, address: str) -> Iterator[None]:
        """Log a failed sign-in if the second factor is refused. An outage is no refusal."""
        try:
            yield
        except Conflict, Forbidden, Invalid, Unauthenticated:
            self._context.log.warning("sign-in.failed", account=account.email, address=address)
            raise

    async def _open_read_only_session(
        self,
        account: Account,
        role: Role | None,
        request: sessions.Login,
        attempted: str,
        address: str,
        no_quorum: NoQuorum,
    ) -> Result:
        context = self._context
        # Replacing a one-time password and setting up a second factor both need a leader.
        must_set_up = await context.read(lambda reader: second_factors.must_set_up(reader, account.id))
        if account.must_change or must_set_up or role is not account.role:
            raise no_quorum
        has_factor = bool(await context.read(lambda reader: second_factors.factor_ids(reader, account.id)))
        if has_factor and not (request.code.strip() or request.assertion):
            raise await context.read(lambda reader: sessions.code_required(reader, account.id))
        with self._logging_refusal(account, address):
            factor = await self._factors.use_without_leader(account.id, request.code, request.assertion)
            if has_factor and not factor:
                hint = phrase("recovery codes do not work while the cluster has no leader")
                raise Unauthenticated("code-wrong", wrong_code(), hint=hint)
        self.read_only_sessions.clear_attempts(attempted, address)
        return self.begin_read_only_session(account, factor, address)

    def begin_read_only_session(self, account: Account, factor: str, address: str) -> Result:
        """Open a session on this node alone, for a user who was checked with the second factor ``factor``, if any."""
        context = self._context
        token = context.new_session_token()
        owner = tokens.TokenOwner(
            "session", account.id, account.email, Role.VIEWER, must_change=False, expires_at_ms=None
        )
        self.read_only_sessions.open(digest(token), owner, account.password_hash, factor)
        context.log.warning("sign-in.read-only", account=account.email, address=address)
        value = responses.Session(
            token=token,
            expires_at=rfc3339(context.clock.wall_ms() + read_only_sessions.DURATION_MS),
            email=account.email,
            role=(Role.NONE if account.role is Role.NONE else Role.VIEWER).value,
            must_change_password=False,
        )
        return Result(value=value)

    def _failed(self, account: Account | None, address: str) -> Unauthenticated:
        # Do not log the name of an unknown account: the user may have typed the password there.
        self._context.log.warning("sign-in.failed", account=account.email if account else "", address=address)
        return sign_in_failed()
