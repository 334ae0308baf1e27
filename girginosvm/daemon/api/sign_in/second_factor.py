"""Answers the requests with which users set up and remove their second factor. Root can do that for any user."""

from __future__ import annotations

from girginosvm.core.access import Actor
from girginosvm.core.errors import Conflict, Forbidden, Invalid, NotFound, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.sign_in.codes import CodeChecker, wrong_code
from girginosvm.daemon.api.sign_in.context import SignInContext, require_session
from girginosvm.daemon.passkeys.operator_sign_in import PasskeySignIn
from girginosvm.features.access.auth import external_users, queries
from girginosvm.features.access.auth.commands import get_user
from girginosvm.features.access.auth.records import Account
from girginosvm.features.access.auth.second_factor import commands, recovery_codes, requests, service, totp
from girginosvm.features.access.auth.second_factor.service import SecondFactor
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.identity_provider.redirects import center_host
from girginosvm.http.backend import Caller, Result
from girginosvm.state.reader import Reader


class SecondFactorRequests:
    """A session alone changes nothing here: each request needs the password or a code."""

    def __init__(self, context: SignInContext, codes: CodeChecker, sign_in: PasskeySignIn) -> None:
        self._context = context
        self._codes = codes
        self._sign_in = sign_in

    async def enable(self, request: requests.EnableTotp, actor: Actor) -> Result:
        """Store and return a new secret, which counts once it is confirmed."""
        context = self._context
        account = await context.read(lambda reader: _account_without_factor(reader, request.user, actor))
        await self._sign_in.confirm(account, request, actor)
        secret = totp.new_secret(context.random_source)
        begun = await context.propose(commands.BeginSecondFactor(user=account.id, secret=secret), actor.through_node())
        issuer = f"girginosvm {await context.read(center_host)}".strip()
        uri = totp.otpauth_uri(secret, account=account.email, issuer=issuer)
        value = requests.TotpSecret(email=account.email, secret=secret, uri=uri, qr_code=totp.qr_code_image(uri))
        return Result(value=value, index=begun.index)

    async def store_recovery_codes(
        self, request: requests.ConfirmTotp | requests.ReplaceRecoveryCodes, actor: Actor, caller: Caller, reason: str
    ) -> Result:
        """Return new recovery codes for a correct code. The first ones turn the second factor on."""
        is_first = isinstance(request, requests.ConfirmTotp)
        factor = await self._use_code(request.user, request.code, actor, confirmed=not is_first)
        codes = recovery_codes.new_codes(self._context.random_source)
        command = commands.StoreRecoveryCodes(
            user=factor.user,
            factor=factor.id,
            hashes=tuple(map(recovery_codes.digest, codes)),
            session=digest(caller.token) if caller.token else "",
        )
        stored = await self._context.propose(command, actor.through_node(), reason=reason)
        return Result(value=requests.RecoveryCodes(recovery_codes=codes), index=stored.index)

    async def disable(self, request: requests.DisableTotp, actor: Actor, reason: str) -> Result:
        """Remove the second factor for a correct code."""
        factor = await self._use_code(request.user, request.code, actor, confirmed=True)
        command = commands.RemoveSecondFactor(user=factor.user, factor=factor.id)
        return await self._context.propose(command, actor.through_node(), reason=reason)

    async def _use_code(self, user: str, code: str, actor: Actor, *, confirmed: bool) -> SecondFactor:
        account = await self._context.read(lambda reader: chosen_account(reader, user, actor))
        factor = await self._context.read(lambda reader: service.find(reader, account.id))
        if factor is not None and factor.confirmed and not confirmed:
            raise commands.already_enabled(account)
        if factor is None or factor.confirmed != confirmed:
            raise await self._context.read(lambda reader: service.missing_app_error(reader, account.id))
        if not await self._codes.use(factor, code, actor.through_node()):
            raise Forbidden("code-wrong", wrong_code(), errors=(field_error("/code", wrong_code()),))
        return factor


def chosen_account(reader: Reader, user: str, actor: Actor) -> Account:
    """Return the account that root names, or else that of the session."""
    if actor.kind != "local":
        own = require_session(actor).id
        if user and queries.resolve_user(reader, user) != own:
            raise Forbidden("permission-missing", phrase("only root on a node can do this for another user"))
        return get_user(reader, own)
    if not user:
        detail = phrase("root has no second factor; name a user with --user")
        raise Invalid("body-invalid", detail, errors=(field_error("/user", detail),))
    if (found := queries.resolve_user(reader, user)) is None:
        raise NotFound("user-missing", phrase("user {user} does not exist", user=repr(user)))
    return get_user(reader, found)


def _account_without_factor(reader: Reader, user: str, actor: Actor) -> Account:
    account = chosen_account(reader, user, actor)
    if service.find_confirmed(reader, account.id):
        raise commands.already_enabled(account)
    require_own_factors(reader, account.id)
    return account


def require_own_factors(reader: Reader, user: str) -> None:
    """Raise Conflict ``user-external`` for a user of OpenID Connect, whose provider asks for any second factor."""
    if (external := external_users.find_external_user(reader, user)) and not external.uses_password:
        detail = phrase("set up a second factor at the identity provider {provider}", provider=external.provider)
        raise Conflict("user-external", detail)
