"""Checks whichever second factor an operator gives: a passkey, a code of the app, or a recovery code."""

from __future__ import annotations

from girginosvm.core.access import Actor
from girginosvm.daemon.api.sign_in.codes import CodeChecker
from girginosvm.daemon.api.sign_in.context import SignInContext
from girginosvm.daemon.passkeys.challenges import Mac
from girginosvm.daemon.passkeys.checker import PasskeyChecker, Proof
from girginosvm.features.access.auth.second_factor import recovery_codes, service
from girginosvm.features.access.passkey import errors
from girginosvm.features.access.passkey.commands import UsePasskey, UsePasskeyCode


class OperatorFactors:
    """Uses up what an operator has given as a second factor."""

    def __init__(self, context: SignInContext, codes: CodeChecker, mac: Mac) -> None:
        self._context = context
        self._codes = codes
        self.passkeys = PasskeyChecker("panel", context.read, mac, context.log_clock, context.random_source)

    async def use(self, user: str, code: str, assertion: str, actor: Actor, checked: str = "") -> str:
        """Return the ID of the factor that the log has accepted, or an empty text for a wrong code of the app.

        ``checked`` is the SHA-256 of the hash of the password with which the user signs in.
        """
        if assertion:
            proof = await self.passkeys.check_signature(assertion, user, is_alone=False)
            await self.record(user, proof, actor, checked)
            return proof.passkey.id
        if app := await self._context.read(lambda reader: service.find_confirmed(reader, user)):
            return app.id if await self._codes.use(app, code, actor) else ""
        return await self._use_recovery_code(user, recovery_codes.digest(code), actor)

    async def use_without_leader(self, user: str, code: str, assertion: str) -> str:
        """Return the ID of the factor that this node accepts by itself, or an empty text for a wrong code."""
        if assertion:
            proof = await self.passkeys.check_signature(assertion, user, is_alone=False, is_local=True)
            return proof.passkey.id
        app = await self._context.read(lambda reader: service.find_confirmed(reader, user))
        return app.id if app and await self._codes.use_without_leader(app, code) else ""

    async def record(self, user: str, proof: Proof, actor: Actor, checked: str = "") -> None:
        """Use a signature up. Raises Forbidden ``passkey-refused`` unless the log accepts it."""
        command = UsePasskey(user=user, signature=proof.signature, checked=checked, is_verified=proof.is_verified)
        if not (await self._context.propose(command, actor)).value["accepted"]:
            raise errors.counter_failed()

    async def _use_recovery_code(self, user: str, code_hash: str, actor: Actor) -> str:
        """Return the ID of a passkey for which the code stands in."""
        is_known, factors = await self._context.read(
            lambda reader: (service.has_recovery_code(reader, user, code_hash), service.factor_ids(reader, user))
        )
        if not is_known:  # other text stays out of the log: it may be a password in the wrong field
            raise errors.wrong_recovery_code()
        await self._context.propose(UsePasskeyCode(user=user, recovery_hash=code_hash), actor)
        return factors[0]
