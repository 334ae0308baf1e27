"""Signs operators in with a passkey alone, and lets those who are signed in prove again who they are."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import Forbidden, Invalid, Unavailable, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.sign_in.codes import wrong_code
from girginosvm.daemon.api.sign_in.context import SignInContext, node_actor
from girginosvm.daemon.api.sign_in.password_sign_in import PasswordSignIn
from girginosvm.daemon.passkeys.operator_factors import OperatorFactors
from girginosvm.features.access.auth.external_users import find_external_user
from girginosvm.features.access.auth.records import Account, find_account_by_id
from girginosvm.features.access.auth.second_factor.requests import EnableTotp
from girginosvm.features.access.auth.second_factor.service import factor_ids
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.passkey import errors
from girginosvm.features.access.passkey.commands import OpenPasskeySession
from girginosvm.features.access.passkey.requests import ConfirmedRequest
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader

MAX_SIGN_INS: Final = 10  # of one user in a minute, at one node
_MINUTE_MS: Final = 60_000


class PasskeySignIn:
    """A signature cannot be guessed, so only correct ones are limited, and wrong passwords do not stop them.

    ``is_isolated`` tells whether this node has no leader now.
    """

    def __init__(
        self,
        context: SignInContext,
        factors: OperatorFactors,
        passwords: PasswordSignIn,
        is_isolated: Callable[[], Awaitable[bool]] | None,
    ) -> None:
        self._context = context
        self._factors = factors
        self._checker = factors.passkeys
        self._passwords = passwords
        self._is_isolated = is_isolated
        self._recent: list[tuple[str, int]] = []  # user and time of the last minute's sign-ins

    async def challenge(self, origin: str) -> Result:
        """Return a challenge for a browser at this origin."""
        return Result(value=await self._checker.request_options(origin, is_local=await self._has_no_leader()))

    async def log_in(self, assertion: str, address: str) -> Result:
        """Open a session, which without a leader may only read."""
        context, is_local = self._context, await self._has_no_leader()
        proof = await self._checker.check_signature(assertion, None, is_alone=True, is_local=is_local)
        passkey = proof.passkey
        account = await context.read(lambda reader: _account_that_needs_no_password(reader, passkey.user))
        self._count_sign_in(account.id)
        if is_local:
            return self._passwords.begin_read_only_session(account, passkey.id, address)
        actor, token = node_actor(address, account.email), context.new_session_token()
        await self._factors.record(account.id, proof, actor)
        command = OpenPasskeySession(user=account.id, passkey=passkey.id, token_hash=digest(token), address=address)
        return await context.session_result(await context.propose(command, actor), token)

    async def confirm(self, account: Account, proof: ConfirmedRequest | EnableTotp, actor: Actor) -> None:
        """Raise a problem unless the request has all that a sign-in of this user needs. Root needs nothing."""
        if actor.kind == "local":
            return
        if proof.password:
            await self._passwords.confirm_password(account, proof.password, actor.address)
            await self._confirm_second_factor(account.id, proof.code, proof.assertion, actor)
        elif proof.assertion:
            await self._context.read(lambda reader: _account_that_needs_no_password(reader, account.id))
            signed = await self._checker.check_signature(proof.assertion, account.id, is_alone=True)
            await self._factors.record(account.id, signed, actor.through_node())
        else:
            detail = phrase("your password is needed to change how you sign in")
            raise Invalid("body-invalid", detail, errors=(field_error("/password", detail),))

    async def _confirm_second_factor(self, user: str, code: str, assertion: str, actor: Actor) -> None:
        if not await self._context.read(lambda reader: factor_ids(reader, user)):
            return
        if not (code.strip() or assertion):
            raise errors.needs_second_factor()
        if not await self._factors.use(user, code, assertion, actor.through_node()):
            raise Forbidden("code-wrong", wrong_code(), errors=(field_error("/code", wrong_code()),))

    def _count_sign_in(self, user: str) -> None:
        """Raise Unavailable ``too-many`` for a user who would fill the log with sign-ins."""
        now_ms = self._context.clock.monotonic_ms()
        self._recent = [(each, at_ms) for each, at_ms in self._recent if now_ms - at_ms < _MINUTE_MS]
        if sum(each == user for each, _ in self._recent) >= MAX_SIGN_INS:
            raise Unavailable("too-many", phrase("too many requests; wait a moment"), retry_after_s=_MINUTE_MS // 1000)
        self._recent.append((user, now_ms))

    async def _has_no_leader(self) -> bool:
        return self._is_isolated is not None and await self._is_isolated()


def _account_that_needs_no_password(reader: Reader, user: str) -> Account:
    account = find_account_by_id(reader, user)
    if account is None or account.disabled:
        raise errors.not_accepted()
    if external := find_external_user(reader, user):  # only the directory knows whether the user still exists
        detail = phrase(
            "users of {provider} give their password first, and then the passkey", provider=external.provider
        )
        raise Forbidden("passkey-refused", detail)
    if account.must_change:
        detail = phrase("your password was reset: give the one-time password first, and then the passkey")
        raise Forbidden("passkey-refused", detail)
    return account
