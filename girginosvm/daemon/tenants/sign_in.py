"""Signs tenants in and out, and changes their own passwords and second factors."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.clock import RandomSource
from girginosvm.core.errors import Conflict, Unauthenticated, Unavailable, field_error
from girginosvm.core.parsing.text import lowercase_email
from girginosvm.core.tenant_actions import TenantAgentRequest
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.passkeys.checker import PasskeyChecker, Proof
from girginosvm.daemon.secrets import HashingLimiter
from girginosvm.daemon.tenants.backend import TenantHandler, no_leader
from girginosvm.daemon.tenants.call import AgentAccess, Call
from girginosvm.daemon.tenants.passkeys import TenantPasskeys
from girginosvm.daemon.tenants.sign_in_limits import SignInLimits
from girginosvm.features.access.auth import passwords
from girginosvm.features.access.auth.second_factor import recovery_codes, totp
from girginosvm.features.access.auth.sign_in_attempts import lockout_error, normalize_source
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.passkey import errors as passkey_errors
from girginosvm.features.access.passkey.records import passkeys_of
from girginosvm.features.access.portal import service as portal
from girginosvm.features.tenants.tenant import (
    passkey_routes,
    password_hashes,
    records,
    routes,
    session_routes,
    session_use,
)
from girginosvm.features.tenants.tenant import second_factor_commands as factors
from girginosvm.features.tenants.tenant import session_commands as sessions
from girginosvm.features.tenants.tenant.handlers import new_secret
from girginosvm.features.tenants.tenant.passkey_commands import UseTenantPasskey
from girginosvm.features.tenants.tenant.queries import describe_identity
from girginosvm.features.tenants.tenant.records import TenantUser
from girginosvm.features.tenants.tenant.responses import TenantAppSecret, TenantRecoveryCodes
from girginosvm.features.tenants.tenant.service import check_unlocked
from girginosvm.http.tenants.backend import TenantResult
from girginosvm.state.reader import Reader

_SESSION_PREFIX: Final = "ses-"


class TenantSignIn:
    """Has its own limits for hashing and for attempts, so that tenants use up none of the operators'.

    ``is_isolated`` tells whether this node has no contact with a leader.
    """

    def __init__(
        self, agent: AgentAccess, random_source: RandomSource, is_isolated: Callable[[], Awaitable[bool]]
    ) -> None:
        self._agent = agent
        self._context = agent.context
        self._random_source = random_source
        self._is_isolated = is_isolated
        self._hashing_limiter = HashingLimiter(max_concurrent=1, max_waiting=8)
        self._limits = SignInLimits(agent.context.clock)
        self._passkeys = PasskeyChecker(
            "portal", agent.read, agent.executor.mac, agent.context.log_clock, random_source
        )

    def handlers(self) -> dict[type[TenantAgentRequest], TenantHandler]:
        """Return the handler of each request that this class answers."""
        return {
            routes.SignIn: self._sign_in,
            routes.UseLink: self._use_link,
            routes.SignOut: self._sign_out,
            routes.ChangeOwnPassword: self._change_password,
            routes.BeginOwnSecondFactor: self._begin_second_factor,
            routes.ConfirmOwnSecondFactor: self._confirm_second_factor,
            routes.RemoveOwnSecondFactor: self._remove_second_factor,
            session_routes.ConfirmOwnIdentity: self._confirm_identity,
            passkey_routes.SignInWithPasskey: self._sign_in_with_passkey,
            **TenantPasskeys(self._passkeys, self._confirm_like_sign_in, self._random_source).handlers(),
        }

    # Sessions

    async def _sign_in(self, call: Call, request: routes.SignIn) -> TenantResult:
        if await self._is_isolated():
            raise no_leader()
        users = await self._users_with(lowercase_email(request.email), request.password, call.tenant.address)
        by_customer = await call.read(lambda reader: {get_customer(reader, each.customer).name: each for each in users})
        wanted = request.customer.strip().lower()
        names = [name for name in by_customer if wanted in ("", name)]
        if not names:
            raise sessions.sign_in_failed()
        if len(names) > 1:  # the password is that of each of them, so their names are no secret
            detail = phrase("you are a user of several customers; choose one: {names}", names=", ".join(names))
            raise Conflict("customer-required", detail, errors=tuple(field_error("/customer", name) for name in names))
        user = by_customer[names[0]]
        factor = await self._check_factor(call, user, request)
        return await self._open_session(call, user, checked=digest(user.password_hash), **factor)

    async def _users_with(self, email: str, password: str, address: str) -> list[TenantUser]:
        """Return the users who have this e-mail address and password. Raises Unauthenticated if there is none."""
        users, known = await self._agent.read(lambda reader: _load_candidates(reader, email, address))
        pause_ms = self._limits.count_sign_in(email, address, is_known_source=bool(known))
        try:
            matches = await self._hashing_limiter.run(
                password_hashes.matching_users, password, known if pause_ms else users, source=normalize_source(address)
            )
        except Unavailable:
            self._limits.take_back(email, address)
            raise
        if not matches:
            raise lockout_error(pause_ms) if pause_ms else sessions.sign_in_failed()
        self._limits.take_back(email, address)
        return matches

    async def _use_link(self, call: Call, request: routes.UseLink) -> TenantResult:
        if await self._is_isolated():
            raise no_leader()
        link_hash = digest(request.secret.strip())

        def load(reader: Reader) -> tuple[records.Link | None, TenantUser | None]:
            link = records.find_link(reader, link_hash, self._now_ms(reader))
            return link, records.find_user_by_id(reader, link.user) if link else None

        link, user = await call.read(load)
        if link is None or user is None:
            # Another center may have created the link a moment ago.
            await self._agent.executor.read_barrier()
            link, user = await call.read(load)
        if link is None or user is None:
            raise sessions.invalid_link()
        password_hash = ""
        if link.kind == "invitation":
            passwords.check(request.password, user.email)
            self._limits.count_password_use(user.customer, user.email)
            password_hash = await self._hash(call, user, request.password)
        factor = await self._check_factor(call, user, request)
        return await self._open_session(
            call, user, vm=link.opens_vm, link_hash=link_hash, password_hash=password_hash, **factor
        )

    async def _sign_in_with_passkey(self, call: Call, request: passkey_routes.SignInWithPasskey) -> TenantResult:
        if await self._is_isolated():
            raise no_leader()
        user, proof = await self._use_passkey(call, request.assertion, None, is_alone=True)
        return await self._open_session(call, user, passkey=proof.passkey.id)

    async def _check_factor(
        self, call: Call, user: TenantUser, request: routes.SignIn | routes.UseLink
    ) -> dict[str, Any]:
        """Return the fields of ``OpenTenantSession`` for the second factor that came with a password or a link."""
        if request.assertion:
            _, proof = await self._use_passkey(call, request.assertion, user.id, is_alone=False)
            return {"passkey": proof.passkey.id, "is_verified": proof.is_verified}
        return {"code": await self._check_code(_as_user(call.tenant, user), request.code)}

    async def _open_session(self, call: Call, user: TenantUser, vm: str = "", **proof: Any) -> TenantResult:
        tenant, secret = _as_user(call.tenant, user), new_secret(_SESSION_PREFIX)
        await self._report(tenant, sessions.OpenTenantSession(user=user.id, secret_hash=digest(secret), **proof))
        return TenantResult(await call.read(lambda reader: describe_identity(reader, tenant, vm=vm)), session=secret)

    async def _sign_out(self, call: Call, _: routes.SignOut) -> TenantResult:
        tenant = call.tenant
        await call.propose(
            sessions.CloseTenantSession(customer=tenant.customer, user=tenant.user, session=tenant.credential_id)
        )
        return TenantResult(session="")

    async def _confirm_identity(self, call: Call, request: session_routes.ConfirmOwnIdentity) -> None:
        tenant, code = call.tenant, factors.NO_CODE
        if request.assertion:
            await self._use_passkey(call, request.assertion, tenant.user, is_alone=False)
        elif request.code.strip() and not request.password:
            code = await self._check_code(tenant, request.code)
            if code == factors.NO_CODE:  # the user has no second factor
                raise factors.wrong_code()
        elif not (await self._confirm_password(call, request.password)).password_hash:
            raise session_use.needs_new_link()  # or else an empty password would make the last confirmation last longer
        await self._record_confirmation(call, code)

    async def _confirm_like_sign_in(self, call: Call, request: passkey_routes.ConfirmedRequest) -> None:
        """Raise a problem unless the request has the user's password and second factor, or a passkey for both."""
        tenant = call.tenant
        user = await call.read(lambda reader: records.get_user(reader, tenant.customer, tenant.user))
        if not await call.read(lambda reader: records.has_second_factor(reader, user.id)):
            await self._confirm_password(call, request.password)
            return
        if not (request.assertion or request.code.strip()):
            raise passkey_errors.needs_second_factor()
        is_alone = bool(user.password_hash and request.assertion and not request.password)
        if user.password_hash and not is_alone:
            await self._confirm_password(call, request.password)
        if request.assertion:
            await self._use_passkey(call, request.assertion, user.id, is_alone=is_alone)
        else:
            await self._record_confirmation(call, await self._check_code(tenant, request.code))

    async def _record_confirmation(self, call: Call, code: factors.CheckedCode) -> None:
        tenant = call.tenant
        await call.propose(
            session_use.RecordTenantSessionUse(
                customer=tenant.customer, user=tenant.user, session=tenant.credential_id, is_confirmed=True, code=code
            )
        )

    async def _report(self, tenant: Tenant, command: Command) -> Any:
        """Propose a command for a tenant who has no session yet. Its events name the tenant."""
        return (await self._agent.executor.execute(command, tenant.actor.through_node())).value

    def _now_ms(self, reader: Reader) -> int:
        return self._context.log_clock.now_ms(reader.log_time_ms)

    # Passwords

    async def _change_password(self, call: Call, request: routes.ChangeOwnPassword) -> TenantResult:
        passwords.check(request.new, call.tenant.name, field="new")
        user = await self._require_password(call, request.current)
        if request.new == request.current:
            raise Conflict("password-same", phrase("the new password must differ from the current one"))
        secret, password_hash = new_secret(_SESSION_PREFIX), await self._hash(call, user, request.new)
        await call.propose(
            sessions.ReplaceTenantPassword(
                customer=user.customer, user=user.id, password_hash=password_hash, secret_hash=digest(secret)
            )
        )
        return TenantResult(await call.read(lambda reader: describe_identity(reader, call.tenant)), session=secret)

    async def _confirm_password(self, call: Call, password: str) -> TenantUser:
        """Return the current user, who has given the password again. Only a wrong one counts towards a lockout."""
        user = await self._require_password(call, password)
        self._limits.take_back_password_use(user.customer, user.email)
        return user

    async def _require_password(self, call: Call, password: str) -> TenantUser:
        """Return the current user. Raises Forbidden ``password-wrong`` if the user has another password.

        A user who has none must have just signed in, or given a code.
        """
        tenant = call.tenant
        user = await call.read(lambda reader: records.get_user(reader, tenant.customer, tenant.user))
        if not user.password_hash:
            await call.read(lambda reader: session_use.require_confirmation(reader, tenant, self._now_ms(reader)))
        self._limits.count_password_use(user.customer, user.email)
        if user.password_hash and not await self._hashing_limiter.run(
            password_hashes.matching_users, password, [user], source=user.customer
        ):
            raise sessions.wrong_password()
        return user

    async def _hash(self, call: Call, user: TenantUser, password: str) -> str:
        namesakes = await call.read(lambda reader: records.users_with_password(reader, user.email))
        return await self._hashing_limiter.run(password_hashes.hash_password, password, namesakes, source=user.customer)

    # The second factor

    async def _use_passkey(
        self, call: Call, assertion: str, owner: str | None, *, is_alone: bool
    ) -> tuple[TenantUser, Proof]:
        """Use a signature up, and return it with its user. With ``owner``, it must be that user's."""
        proof = await self._passkeys.check_signature(assertion, owner, is_alone=is_alone)
        user = await call.read(lambda reader: records.find_user_by_id(reader, proof.passkey.user))
        if user is None:
            raise passkey_errors.not_accepted()
        check_unlocked(user)
        command = UseTenantPasskey(customer=user.customer, user=user.id, signature=proof.signature)
        if not (await self._report(_as_user(call.tenant, user), command))["accepted"]:
            raise passkey_errors.counter_failed()
        return user, proof

    async def _check_recovery_code(self, tenant: Tenant, typed: str) -> factors.CheckedCode:
        """Check the code of a user who has no app. Attempts are not counted, since it cannot be guessed."""
        code_hash = recovery_codes.digest(typed)
        if code_hash not in await self._agent.read(lambda reader: records.recovery_hashes(reader, tenant.user)):
            raise passkey_errors.wrong_recovery_code()
        return factors.CheckedCode(recovery_hash=code_hash)

    async def _check_code(self, tenant: Tenant, typed: str) -> factors.CheckedCode:
        """Count an attempt, and return what the command needs to use the code up, or to refuse it."""
        factor, now_ms = await self._agent.read(
            lambda reader: (records.confirmed_second_factor(reader, tenant.user), self._now_ms(reader))
        )
        passkeys = await self._agent.read(lambda reader: passkeys_of(reader, tenant.user))
        if passkeys and not typed.strip():
            raise passkey_errors.passkey_or_code_required(passkeys, has_app=factor is not None)
        if factor is None:
            return await self._check_recovery_code(tenant, typed) if passkeys else factors.NO_CODE
        if not typed.strip():
            raise Unauthenticated("code-required", phrase("enter the code of your app, or a recovery code"))
        factors.check_attempts(factor, now_ms)  # a locked user causes no log entry
        await self._report(tenant, factors.CountTenantCode(customer=tenant.customer, user=tenant.user))
        step = self._matching_step(factor, typed)
        return factors.CheckedCode(step=step or 0, recovery_hash="" if step else recovery_codes.digest(typed))

    def _matching_step(self, factor: records.SecondFactor, typed: str) -> int | None:
        secret, wall_ms = self._context.decrypt(factor.secret), self._context.clock.wall_ms()
        return totp.matching_step(secret, typed, wall_ms=wall_ms, last_step=factor.last_step)

    async def _begin_second_factor(self, call: Call, request: routes.BeginOwnSecondFactor) -> TenantAppSecret:
        user = await call.read(lambda reader: records.get_user(reader, call.tenant.customer, call.tenant.user))
        await call.read(lambda reader: factors.require_no_app(reader, user))
        await self._confirm_like_sign_in(call, request)
        secret = totp.new_secret(self._random_source)
        await call.propose(factors.RecordTenantSecret(customer=user.customer, user=user.id, secret=secret))
        issuer = await call.read(lambda reader: _issuer(reader, user.customer))
        uri = totp.otpauth_uri(secret, account=user.email, issuer=issuer)
        return TenantAppSecret(secret=secret, uri=uri, qr=await self._hashing_limiter.run(totp.qr_code_image, uri))

    async def _confirm_second_factor(self, call: Call, request: routes.ConfirmOwnSecondFactor) -> TenantRecoveryCodes:
        tenant = call.tenant
        factor = await call.read(lambda reader: records.find_second_factor(reader, tenant.user))
        if factor is None or factor.is_confirmed:
            raise Conflict(
                "second-factor-missing",
                phrase("the setup of a second factor is not in progress; start the setup again"),
            )
        step = self._matching_step(factor, request.code)
        if step is None:
            raise factors.wrong_code()
        codes = recovery_codes.new_codes(self._random_source)
        await call.propose(
            factors.ConfirmTenantSecret(
                customer=tenant.customer,
                user=tenant.user,
                session=tenant.credential_id,
                checked=digest(factor.secret),
                step=step,
                recovery_hashes=tuple(map(recovery_codes.digest, codes)),
            )
        )
        return TenantRecoveryCodes(codes)

    async def _remove_second_factor(self, call: Call, request: routes.RemoveOwnSecondFactor) -> None:
        user = await self._require_password(call, request.password)
        if await call.read(lambda reader: records.confirmed_second_factor(reader, user.id)) is None:
            raise Conflict("second-factor-missing", phrase("this user has no second factor"))
        if not request.code.strip():
            raise factors.wrong_code()
        code = await self._check_code(call.tenant, request.code)
        await call.propose(factors.RemoveTenantSecret(customer=user.customer, user=user.id, code=code))


def _as_user(visitor: Tenant, user: TenantUser) -> Tenant:
    return msgspec.structs.replace(visitor, customer=user.customer, user=user.id, name=user.email, role=user.role)


def _load_candidates(reader: Reader, email: str, address: str) -> tuple[list[TenantUser], list[TenantUser]]:
    """Return the users with this e-mail address, and those of them who have a session from the same source."""
    users, source = records.users_with_password(reader, email), normalize_source(address)
    sql = "SELECT s.user, s.address FROM tenant_session s JOIN tenant_user u ON u.id = s.user WHERE u.email = ?"
    known = {row["user"] for row in reader.all(sql, (email,)) if normalize_source(row["address"]) == source}
    return users, [user for user in users if user.id in known]


def _issuer(reader: Reader, customer: str) -> str:
    """Return the name under which an authenticator app lists the code. One person may have several customers."""
    provider, name = portal.get_settings(reader).name, get_customer(reader, customer).name
    return f"{provider} ({name})" if provider else name
