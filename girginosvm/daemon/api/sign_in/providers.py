"""Asks identity providers who somebody is, and opens the sessions of their users."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Final

from girginosvm.core.access import Role
from girginosvm.core.errors import Forbidden, NotFound, Unauthenticated, Unavailable
from girginosvm.core.system.server_connection import SendError
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.sign_in.context import SignInContext, node_actor
from girginosvm.features.access.auth import sign_in_attempts
from girginosvm.features.access.auth.tokens import digest
from girginosvm.features.access.grant.records import grants_of, groups_with_grants
from girginosvm.features.access.identity_provider import records, redirects, requests, responses
from girginosvm.features.access.identity_provider.commands import EndExternalSessions, OpenExternalSession
from girginosvm.features.access.identity_provider.protocols import ldap, oidc
from girginosvm.features.access.identity_provider.protocols.id_token import RejectedError
from girginosvm.features.access.identity_provider.records import Identity, Provider
from girginosvm.features.access.identity_provider.roles import groups_among, role_of
from girginosvm.http.backend import Result

# Sign-ins that may wait for one provider on this node. One address gets half of them.
_MAX_WAITING: Final = 16
_VERIFIER_BYTES: Final = 32


class ProviderSignIn:
    """A provider that hangs delays only its own users: nothing here is shared with local users."""

    def __init__(self, context: SignInContext) -> None:
        self._context = context
        self._waiting: list[tuple[str, str]] = []  # provider and source

    async def list_options(self) -> Result:
        """Return the providers that the sign-in page offers."""
        providers = await self._context.read(records.all_providers)
        options = [responses.SignInOption(name=row.name, kind=row.kind, label=row.label) for row in providers]
        return Result(value=responses.SignInOptions(options))

    async def find_user(self, provider: Provider, name: str, address: str) -> ldap.User | ldap.UnknownUserError:
        """Return the user of an LDAP directory who has this name, or the reason why there is none."""
        with self._asking(provider, address):
            try:
                return await ldap.find_user(provider.settings, self._secret(provider), name)
            except ldap.UnknownUserError as error:
                return error

    async def check_password(
        self, provider: Provider, user: ldap.User | ldap.UnknownUserError, password: str, address: str
    ) -> Identity | None:
        """Return the identity of a user who has this password. Otherwise log the cause, and return None."""
        with self._asking(provider, address):
            result = await ldap.authenticate(provider.settings, self._secret(provider), user, password)
        if isinstance(result, Identity):
            return result
        self._context.log.warning("sign-in.refused", provider=provider.name, address=address, why=result.text)
        return None

    async def start(self, request: requests.StartProviderSignIn, address: str) -> Result:
        """Return where the browser signs in, and what it has to bring back."""
        provider, redirect_uri = await self._find_oidc(request.provider, request.origin)
        flow = oidc.Flow(self._context.new_secret("", _VERIFIER_BYTES), redirect_uri)
        with self._asking(provider, address):
            url = await oidc.authorization_url(provider.settings, flow)
        return Result(value=responses.ProviderRedirect(url=url, verifier=flow.verifier))

    async def finish(self, request: requests.FinishProviderSignIn, address: str) -> Result:
        """Open a session for the code with which the browser has returned."""
        provider, redirect_uri = await self._find_oidc(request.provider, request.origin)
        flow, answer = oidc.Flow(request.verifier, redirect_uri), oidc.Answer(request.code, request.state, request.iss)
        now_s = self._context.clock.wall_ms() // 1000
        try:
            with self._asking(provider, address):
                identity = await oidc.identify(provider.settings, self._secret(provider), flow, answer, now_s)
        except RejectedError as error:
            self._context.log.warning("sign-in.rejected", provider=provider.name, address=address, why=str(error))
            detail = phrase("the answer of the identity provider is not accepted: {reason}", reason=error.reason)
            raise Unauthenticated("provider-rejected", detail, hint=phrase("sign in again")) from None
        await self.require_role(provider, identity, address)
        return await self.open_session(provider, identity, address)

    async def require_role(self, provider: Provider, identity: Identity, address: str) -> None:
        """Raise Forbidden ``role-missing`` unless a group of the user has a role. That also ends earlier sessions."""
        if role_of(provider.settings, identity.groups) is not None or await self._granted_groups(provider, identity):
            return
        facts = {
            "groups": ", ".join(identity.groups)[:2000],
            "why": identity.note or "none of these groups is mapped to a role",
        }
        self._context.log.warning("sign-in.no-role", provider=provider.name, account=identity.name, **facts)
        command = EndExternalSessions(provider=provider.id, subject=identity.subject)
        await self._context.propose(command, node_actor(address))
        raise Forbidden(
            "role-missing",
            phrase("{name} is in no group that has a role in this cluster", name=identity.name),
            hint=phrase("ask an administrator"),
        )

    async def open_session(
        self, provider: Provider, identity: Identity, address: str, *, attempted: str = "", factor: str = ""
    ) -> Result:
        """Open the session of a user who has a role. ``attempted`` is the name under which the attempt was counted."""
        token, role = self._context.new_session_token(), role_of(provider.settings, identity.groups)
        command = OpenExternalSession(
            provider=provider.id,
            revision=provider.revision,
            subject=identity.subject,
            name=identity.name,
            login=identity.login,
            role=role or Role.NONE,
            groups=await self._granted_groups(provider, identity),
            token_hash=digest(token),
            address=address,
            attempted=attempted,
            factor=factor,
        )
        name = await self._context.read(lambda reader: records.user_name(reader, provider, identity))
        return await self._context.session_result(
            await self._context.propose(command, node_actor(address, name)), token
        )

    async def role_without_leader(self, provider: Provider, identity: Identity, user: str) -> Role | None:
        """Return the role for a read-only session. A user who has left a group with a grant needs a leader first."""
        if role := role_of(provider.settings, identity.groups):
            return role
        present = {f"{provider.name}/{group}" for group in await self._granted_groups(provider, identity)}
        stored = {grant.holder for grant in await self._context.read(lambda reader: grants_of(reader, user))}
        return Role.NONE if present and stored <= {user, *present} else None

    async def _granted_groups(self, provider: Provider, identity: Identity) -> tuple[str, ...]:
        granted = await self._context.read(lambda reader: groups_with_grants(reader, provider.name))
        return groups_among(provider.settings, identity.groups, granted)

    async def _find_oidc(self, name: str, origin: str) -> tuple[Provider, str]:
        provider = await self._context.read(lambda reader: records.find_provider(reader, name))
        if provider is None or provider.kind != "oidc":
            raise NotFound("provider-missing", phrase("identity provider {name} does not exist", name=repr(name)))
        return provider, await self._context.read(lambda reader: redirects.uri_at(reader, provider.name, origin))

    def _secret(self, provider: Provider) -> str:
        return self._context.decrypt(provider.sealed_secret)

    @contextlib.contextmanager
    def _asking(self, provider: Provider, address: str) -> Iterator[None]:
        """Limit the waiting sign-ins, and keep the reason of a failure from a caller who has not signed in."""
        place = (provider.id, sign_in_attempts.normalize_source(address))
        count = sum(waiting == provider.id for waiting, _ in self._waiting)
        if count >= _MAX_WAITING or self._waiting.count(place) >= _MAX_WAITING / 2:
            detail = phrase("too many sign-ins at once: {max_waiting} are waiting", max_waiting=count)
            raise Unavailable("sign-in-busy", detail, retry_after_s=2)
        self._waiting.append(place)
        try:
            yield
        except SendError as error:
            self._context.log.warning("sign-in.provider-failed", provider=provider.name, why=error.reason.text)
            raise Unavailable(
                "provider-unavailable",
                phrase(
                    "the identity provider {name} is not available; local users can still sign in", name=provider.name
                ),
                hint=f"girginosvm auth provider test {provider.name}",
            ) from None
        finally:
            self._waiting.remove(place)
