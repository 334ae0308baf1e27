"""Answers the requests of tenants: authenticates them, checks role and limits, and resolves names in their customer."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from contextlib import nullcontext
from typing import Any

import msgspec

from girginosvm.core.errors import Forbidden, NoQuorum, NotFound, Problem, field_error
from girginosvm.core.ids import normalize_id
from girginosvm.core.registry import Registry
from girginosvm.core.tenant_actions import (
    TenantAgentRequest,
    TenantCommand,
    TenantQuery,
    TenantRequest,
    TenantStreamingRequest,
)
from girginosvm.core.tenants import Tenant
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.command_fields import fields_with, reject_nul
from girginosvm.daemon.tenants.call import AgentAccess, Call
from girginosvm.daemon.tenants.change_limit import ChangeLimit
from girginosvm.daemon.tenants.guest_passwords import GuestPasswordLimit
from girginosvm.daemon.tenants.read_limit import ReadLimit
from girginosvm.daemon.tenants.session_use import SessionUseRecorder
from girginosvm.features.access.auth.tokens import digest, invalid_token
from girginosvm.features.tenants.tenant import credentials, session_use
from girginosvm.features.tenants.tenant.errors import hide_details
from girginosvm.http.tenants.backend import Credential, TenantResult
from girginosvm.state.reader import Reader

# Returns the body of the response, or a ``TenantResult`` if a session begins or ends.
TenantHandler = Callable[[Call, Any], Awaitable[Any]]


class TenantApiBackend:
    """Implements ``http.tenants.backend.TenantBackend``.

    ``handlers`` are those that no manifest has. ``is_outdated`` tells whether this node has had no contact with a
    leader for so long that sessions and tokens may have ended without its knowledge.
    """

    def __init__(
        self,
        registry: Registry,
        agent: AgentAccess,
        handlers: Mapping[type[TenantAgentRequest], TenantHandler],
        is_outdated: Callable[[], Awaitable[bool]],
    ) -> None:
        self._registry = registry
        self._agent = agent
        self._handlers: dict[Any, TenantHandler] = {**registry.handlers(TenantAgentRequest), **handlers}
        self._is_outdated = is_outdated
        self._guest_passwords = GuestPasswordLimit(agent.context.clock)
        self._change_limit = ChangeLimit(agent.context.clock)
        self._read_limit = ReadLimit(agent, agent.context.clock)
        self._session_use = SessionUseRecorder(agent.executor)

    async def authenticate(self, credential: Credential, *, is_use: bool = True) -> Tenant:
        """See ``TenantBackend.authenticate``."""
        secret_hash = digest(credential.secret)

        def load(reader: Reader) -> tuple[Tenant, bool]:
            now_ms = self._now_ms(reader)
            tenant = credentials.find_tenant(reader, credential.kind, secret_hash, now_ms)
            session = session_use.find_session(reader, tenant.credential_id) if tenant else None
            if tenant is None or (session and session_use.has_idled(reader, session, now_ms)):
                raise invalid_token()
            return tenant, session is not None and session_use.is_record_due(reader, session, now_ms)

        tenant, is_record_due = await self._agent.read(load)
        if await self._is_outdated():
            raise no_leader()
        if is_use and is_record_due:
            await self._session_use.record(tenant)
        return tenant

    def authorize(self, kind: type[TenantRequest], tenant: Tenant) -> None:
        """See ``TenantBackend.authorize``."""
        if kind.least_role is None:
            return
        if not tenant.role.includes(kind.least_role):
            detail = phrase(
                "this needs the role {needed}, and you have the role {role}", needed=kind.least_role, role=tenant.role
            )
            raise Forbidden("tenant-role-low", detail, hint=phrase("ask an owner of your account"))
        if kind.needs_session and tenant.credential != "session":
            raise Forbidden("not-a-session", phrase("an API token cannot do this; sign in to the portal"))
        if kind.is_about_sign_in:
            return
        if tenant.must_enable_second_factor:
            raise Forbidden("second-factor-required", phrase("your account requires a second factor; set it up first"))
        if tenant.is_suspended and kind.acts():
            raise credentials.read_only_error()

    def count_change(self, tenant: Tenant, body_bytes: int) -> None:
        """See ``TenantBackend.count_change``. The portal process limits those who have not signed in."""
        if tenant.customer:
            self._change_limit.count(tenant.customer, body_bytes)

    async def check_stream(self, resolved: TenantStreamingRequest, tenant: Tenant) -> None:
        """See ``TenantBackend.check_stream``."""
        self.authorize(type(resolved), tenant)
        await self._agent.read(lambda reader: self._resolve_names(resolved, tenant, reader).check_again(reader))

    async def resolve[R: TenantRequest](self, request: R, tenant: Tenant) -> R:
        """See ``TenantBackend.resolve``."""
        return await self._agent.read(lambda reader: self._resolve_names(request, tenant, reader))

    async def handle(self, request: TenantRequest, tenant: Tenant, *, idempotency_key: str) -> TenantResult:
        """See ``TenantBackend.handle``."""
        self.authorize(type(request), tenant)
        reject_nul(request)
        if isinstance(request, TenantQuery):
            query = request
            return TenantResult(
                await self._read_limit.read(
                    tenant.customer, lambda reader: self._resolve_names(query, tenant, reader).fetch(reader, tenant)
                )
            )
        if request.needs_confirmation:
            await self._agent.read(
                lambda reader: session_use.require_confirmation(reader, tenant, self._now_ms(reader))
            )
        if tenant.customer and (cost := request.extra_cost()):
            self._change_limit.charge(tenant.customer, cost)
        call = Call(self._agent, tenant, request, idempotency_key)
        if isinstance(request, TenantCommand):
            async with self._change_limit.turn():
                return await self._run_command(call, request, idempotency_key)
        value = await self._handlers[type(request)](call, await self.resolve(request, tenant))
        return value if isinstance(value, TenantResult) else TenantResult(value, call.replayed)

    def filter_error(self, problem: Problem) -> Problem:
        """See ``TenantBackend.filter_error``. The original of an error that gets another code is logged."""
        shown = (self._registry.filter_tenant_error or hide_details)(problem)
        if shown.code != problem.code:
            self._agent.context.log.info("tenant.error", code=problem.code, detail=problem.detail)
        return shown

    def _now_ms(self, reader: Reader) -> int:
        return self._agent.context.log_clock.now_ms(reader.log_time_ms)

    async def _run_command(self, call: Call, request: TenantCommand, idempotency_key: str) -> TenantResult:
        tenant = call.tenant

        def prepare(reader: Reader) -> tuple[TenantCommand, Any]:
            resolved = self._resolve_names(request, tenant, reader)
            return resolved, resolved.to_command(reader, tenant)

        try:
            resolved, command = await call.read(prepare)
        except Problem:
            # The first request with this key may be the reason, as when it has deleted the object.
            earlier = await self._agent.executor.recorded_result(tenant.actor, idempotency_key, request)
            if earlier is None:
                raise
            resolved, value, replayed = request, earlier.value, True
        else:
            async with self._guest_passwords.turn(tenant.customer) if request.hashes_password() else nullcontext():
                value = await call.propose(command)
            replayed = call.replayed
        return TenantResult(await call.read(lambda reader: resolved.answer(reader, tenant, value)), replayed)

    def _resolve_names[R: TenantRequest](self, request: R, tenant: Tenant, reader: Reader) -> R:
        def find_id(name: str, resource: str, text: str) -> str:
            resolve = self._registry.tenant_resolvers[resource]
            found = resolve(reader, tenant, text) or resolve(reader, tenant, normalize_id(text))
            if found is None:
                noun = "VM" if resource == "vm" else resource
                detail = phrase("{resource} {value} does not exist", resource=noun, value=repr(text))
                raise NotFound(f"{resource}-missing", detail, errors=(field_error(f"/{name}", detail),))
            return found

        changes: dict[str, str | tuple[str, ...]] = {}
        for name, resource in fields_with("ref", type(request)):
            value = getattr(request, name)
            if isinstance(value, tuple | list):
                changes[name] = tuple(find_id(name, resource, text) for text in value)
            elif value:
                changes[name] = find_id(name, resource, value)
        return msgspec.structs.replace(request, **changes) if changes else request


def no_leader() -> NoQuorum:
    """Return the error of a node that cannot know who may sign in."""
    return NoQuorum("no-leader", phrase("sign-in is not possible: the cluster has no leader"), retry_after_s=10)
