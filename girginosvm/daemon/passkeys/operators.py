"""Answers the requests with which operators add, list, rename and delete their passkeys."""

from __future__ import annotations

from girginosvm.core.access import Actor
from girginosvm.core.action import AgentRequest
from girginosvm.daemon.api.sign_in.context import SignInContext, require_session
from girginosvm.daemon.api.sign_in.second_factor import chosen_account, require_own_factors
from girginosvm.daemon.passkeys.checker import PasskeyChecker
from girginosvm.daemon.passkeys.operator_sign_in import PasskeySignIn
from girginosvm.features.access.auth.records import Account
from girginosvm.features.access.auth.second_factor import recovery_codes
from girginosvm.features.access.auth.second_factor.requests import RecoveryCodes
from girginosvm.features.access.auth.second_factor.service import find_confirmed
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.passkey import commands, records, requests, responses, service
from girginosvm.http.backend import Result
from girginosvm.state.reader import Reader


class PasskeyRequests:
    """A session alone can only list and rename. Root can do all but add a passkey, for any user."""

    def __init__(self, context: SignInContext, checker: PasskeyChecker, sign_in: PasskeySignIn) -> None:
        self._context = context
        self._checker = checker
        self._sign_in = sign_in

    async def handle(self, request: AgentRequest, actor: Actor, token: str, reason: str) -> Result:
        """Answer one of ``requests.SIGNED_IN``."""
        session = digest(token) if token else ""
        match request:
            case requests.BeginPasskey():
                return await self._begin(request, require_session(actor), session)
            case requests.AddPasskey():
                return await self._add(request, require_session(actor), session, reason)
            case requests.ListPasskeys(user=user):
                return Result(value=await self._context.read(lambda reader: _list(reader, user, actor)))
            case requests.RenamePasskey():
                return await self._rename(request, actor, session, reason)
            case requests.DeletePasskey():
                return await self._delete(request, actor, session, reason)
        assert isinstance(request, requests.ReplacePasskeyCodes)
        return await self._replace_codes(request, actor, session, reason)

    async def _begin(self, request: requests.BeginPasskey, actor: Actor, session: str) -> Result:
        """Other refusals come first, so that they cost no recovery code and leave no useless passkey on a device."""
        account, host = await self._account("", actor), await self._checker.host_at(request.origin)
        await self._context.read(lambda reader: require_own_factors(reader, account.id))
        await self._context.read(lambda reader: service.check_addition(reader, account.id, request.name))
        await self._sign_in.confirm(account, request, actor)
        return Result(value=await self._checker.creation_options(host, account.id, account.email, session))

    async def _add(self, request: requests.AddPasskey, actor: Actor, session: str, reason: str) -> Result:
        key, is_verified = await self._checker.check_creation(request.attestation, session)
        codes = recovery_codes.new_codes(self._context.random_source)
        hashes = tuple(map(recovery_codes.digest, codes))
        command = commands.StorePasskey(
            user=actor.id, session=session, name=request.name, key=key, hashes=hashes, is_verified=is_verified
        )
        stored = await self._context.propose(command, actor.through_node(), reason=reason)
        shown = codes if stored.value["gets_codes"] else ()
        return Result(value=responses.AddedPasskey(stored.value["id"], stored.value["name"], shown), index=stored.index)

    async def _rename(self, request: requests.RenamePasskey, actor: Actor, session: str, reason: str) -> Result:
        user = (await self._account(request.user, actor)).id
        command = commands.StorePasskeyName(user=user, session=session, passkey=request.passkey, name=request.name)
        return await self._context.propose(command, actor.through_node(), reason=reason)

    async def _delete(self, request: requests.DeletePasskey, actor: Actor, session: str, reason: str) -> Result:
        account = await self._account(request.user, actor)
        passkey = await self._context.read(lambda reader: records.get_own(reader, account.id, request.passkey))
        await self._sign_in.confirm(account, request, actor)
        command = commands.RemovePasskey(user=account.id, session=session, passkey=passkey.id)
        return await self._context.propose(command, actor.through_node(), reason=reason)

    async def _replace_codes(
        self, request: requests.ReplacePasskeyCodes, actor: Actor, session: str, reason: str
    ) -> Result:
        account = await self._account(request.user, actor)
        await self._sign_in.confirm(account, request, actor)
        codes = recovery_codes.new_codes(self._context.random_source)
        hashes = tuple(map(recovery_codes.digest, codes))
        command = commands.StorePasskeyCodes(user=account.id, session=session, hashes=hashes)
        stored = await self._context.propose(command, actor.through_node(), reason=reason)
        return Result(value=RecoveryCodes(recovery_codes=codes), index=stored.index)

    async def _account(self, user: str, actor: Actor) -> Account:
        return await self._context.read(lambda reader: chosen_account(reader, user, actor))


def _list(reader: Reader, user: str, actor: Actor) -> responses.Passkeys:
    account = chosen_account(reader, user, actor)
    return responses.list_passkeys(reader, "panel", account.id, has_app=find_confirmed(reader, account.id) is not None)
