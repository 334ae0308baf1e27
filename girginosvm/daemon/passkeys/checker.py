"""Checks what passkeys answer, for the panel or for the portal. Nothing here writes to the log."""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

from girginosvm.core.clock import LogClock, RandomSource
from girginosvm.daemon.passkeys import webauthn
from girginosvm.daemon.passkeys.challenges import Challenges, Mac
from girginosvm.features.access.passkey import errors, origins, records, service
from girginosvm.features.access.passkey.fields import Challenge, CheckedKey, CheckedSignature
from girginosvm.features.access.passkey.records import Passkey, Site
from girginosvm.features.access.passkey.responses import PasskeyOptions
from girginosvm.features.shared.context import ReadFn

# A wrong counter of one passkey gets into the log only once in this time.
_COUNTER_EVENT_PAUSE_MS: Final = 15 * 60_000


class Proof(NamedTuple):
    """A correct signature. ``is_verified``: the device has asked for a PIN, a fingerprint or a face."""

    passkey: Passkey
    signature: CheckedSignature
    is_verified: bool


class PasskeyChecker:
    """Makes the challenges of one site, and checks their answers.

    Without a leader, no other node can learn that a challenge was used. Such a challenge ``is_local``: it works only in
    this process, which remembers its use.
    """

    def __init__(self, site: Site, read: ReadFn, mac: Mac, log_clock: LogClock, random_source: RandomSource) -> None:
        self._site = site
        self._read = read
        self._log_clock = log_clock
        self._challenges = Challenges(mac, random_source)
        self._process = random_source.random_bytes(16).hex()
        self._used_locally: set[Challenge] = set()

    async def request_options(self, origin: str, *, is_local: bool = False) -> PasskeyOptions:
        """Return a challenge for any passkey of this site. Raises Conflict ``passkey-address``."""
        challenge = self._challenges.create(self._signing(is_local), await self._now_ms())
        return PasskeyOptions(webauthn.request_options(await self.host_at(origin), challenge))

    async def creation_options(self, host: str, user: str, label: str, session: str) -> PasskeyOptions:
        """Return the options with which this session can add one passkey. Its user must have proven who they are."""
        challenge = self._challenges.create(self._adding(session), await self._now_ms())
        present = [each.credential_id for each in await self._read(lambda reader: records.passkeys_of(reader, user))]
        return PasskeyOptions(webauthn.creation_options(host, challenge, user, label, present))

    async def host_at(self, origin: str) -> str:
        """Return the host name of a public URL of this site. Raises Conflict ``passkey-address`` for any other."""
        return await self._read(lambda reader: origins.host_at(reader, self._site, origin))

    async def check_creation(self, attestation: str, session: str) -> tuple[CheckedKey, bool]:
        """Return the passkey that a browser has created, and whether its device has verified the user."""
        answer = webauthn.parse(attestation)
        challenge, host = await self._open_challenge(answer, self._adding(session)), await self.host_at(answer.origin)
        created = await asyncio.to_thread(webauthn.verify_creation, answer, host)
        if created is None:
            raise webauthn.unreadable()
        key = CheckedKey(
            challenge=challenge,
            host=host,
            credential_id=created.credential_id,
            public_key=created.public_key,
            sign_count=created.sign_count,
        )
        return key, created.is_user_verified

    async def check_signature(
        self, assertion: str, user: str | None, *, is_alone: bool, is_local: bool = False
    ) -> Proof:
        """Return the passkey that has signed, which must be one of ``user`` unless that is None.

        ``is_alone``: it replaces the password, too. The log has to accept the result, unless it ``is_local``.
        """
        answer = webauthn.parse(assertion)
        challenge = await self._open_challenge(answer, self._signing(is_local))
        passkey = await self._find_passkey(answer, user)
        signed = await asyncio.to_thread(webauthn.verify_signature, answer, passkey.host, passkey.public_key)
        if signed is None:
            raise errors.not_accepted()
        if is_alone and not signed.is_user_verified:
            raise errors.needs_password()
        if is_alone:
            await self._read(lambda reader: service.require_alone(reader, passkey.user, passkey.id))
        now_ms = await self._now_ms()
        is_reported = now_ms < passkey.counter_failed_at_ms + _COUNTER_EVENT_PAUSE_MS
        if (is_local or is_reported) and not passkey.accepts_count(signed.sign_count):
            raise errors.counter_failed()
        if is_local:
            self._use_locally(challenge, now_ms)
        signature = CheckedSignature(passkey=passkey.id, challenge=challenge, sign_count=signed.sign_count)
        return Proof(passkey, signature, signed.is_user_verified)

    async def _open_challenge(self, answer: webauthn.Answer, purpose: str) -> Challenge:
        challenge = self._challenges.check(answer.challenge, purpose, await self._now_ms())
        if await self._read(lambda reader: records.is_challenge_used(reader, challenge.id)):
            raise errors.expired()
        return challenge

    async def _find_passkey(self, answer: webauthn.Answer, user: str | None) -> Passkey:
        host = await self.host_at(answer.origin)
        passkey = await self._read(lambda reader: records.find_by_credential(reader, self._site, answer.credential_id))
        if passkey is None or passkey.host != host or user not in (None, passkey.user):
            raise errors.not_accepted()
        if (answer.user_handle or user is None) and answer.user_handle != passkey.user.encode():
            raise errors.not_accepted()
        return passkey

    def _use_locally(self, challenge: Challenge, now_ms: int) -> None:
        if challenge in self._used_locally or challenge.expires_at_ms <= now_ms:
            raise errors.expired()
        self._used_locally = {challenge, *(each for each in self._used_locally if each.expires_at_ms > now_ms)}

    def _signing(self, is_local: bool) -> str:
        return f"{self._site} sign {self._process if is_local else ''}"

    def _adding(self, session: str) -> str:
        return f"{self._site} add {session}"

    async def _now_ms(self) -> int:
        return await self._read(lambda reader: self._log_clock.now_ms(reader.log_time_ms))
