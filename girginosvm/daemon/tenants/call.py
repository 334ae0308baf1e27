"""Gives the handler of a tenant's request access to the agent."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from functools import partial
from typing import Any, Final

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import AgentRequest, Command, Query
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.tenant_actions import TenantRequest
from girginosvm.core.tenants import Tenant
from girginosvm.daemon.api.consoles import require_guest
from girginosvm.daemon.api.executor import Executor
from girginosvm.features.shared.actors import show_actor
from girginosvm.features.shared.context import NodeContext, ReadFn
from girginosvm.features.tenants.tenant.credentials import authorizing_rows
from girginosvm.features.vm.console.requests import RecordConsole
from girginosvm.http.backend import Backend, Caller
from girginosvm.state.reader import Reader

# Half of the threads that read the database stay free for operators and reconcilers.
_MAX_PARALLEL_READS: Final = 2


class AgentAccess:
    """The parts of the agent that the requests of all tenants share. ``api`` is the operators' backend."""

    def __init__(self, executor: Executor, api: Backend, context: NodeContext, query_database: ReadFn) -> None:
        self.executor = executor
        self.api = api
        self.context = context
        self.read_slots = asyncio.Semaphore(_MAX_PARALLEL_READS)
        self._query_database = query_database

    async def read[T](self, fetch: Callable[[Reader], T]) -> T:
        """Call ``fetch`` in one read transaction, with the same viewpoint as an operator's query."""
        viewpoint = await self.executor.viewpoint()

        def fetch_from_viewpoint(reader: Reader) -> T:
            reader.viewpoint = viewpoint
            return fetch(reader)

        async with self.read_slots:
            await self.executor.right_of_way.give()
            return await self._query_database(fetch_from_viewpoint)


class Call:
    """Implements ``features.tenant.calls.TenantCall``. ``request`` is as the tenant has sent it."""

    def __init__(self, agent: AgentAccess, tenant: Tenant, request: TenantRequest, idempotency_key: str) -> None:
        self.tenant = tenant
        self.context = agent.context
        self.replayed = False  # the command had been applied for an earlier request with the same key
        self._agent = agent
        self._request = request
        self._idempotency_key = idempotency_key
        # Other nodes refuse a tenant's actor, too. So reads are made, and forwarded, in the name of the system.
        self._viewer = Actor("system", "system", tenant.name, Role.VIEWER, tenant.address)

    async def read[T](self, fetch: Callable[[Reader], T]) -> T:
        """See ``TenantCall.read``."""
        return await self._agent.read(fetch)

    async def propose(self, command: Command) -> Any:
        """See ``TenantCall.propose``."""
        result = await self._agent.executor.execute_for_tenant(
            command,
            self.tenant.actor,
            partial(authorizing_rows, tenant=self.tenant),
            idempotency_key=self._idempotency_key,
            original=self._request,
        )
        self.replayed = result.replayed
        return result.value

    async def query(self, query: Query) -> Any:
        """See ``TenantCall.query``."""
        async with self._agent.read_slots:
            return (await self._agent.api.query(query, self._viewer, min_index=0, fresh=False)).value

    async def ask(self, request: AgentRequest) -> Any:
        """See ``TenantCall.ask``."""
        caller = Caller(actor=self._viewer, address=self.tenant.address)
        return (await self._agent.api.handle(request, caller, idempotency_key="", reason="")).value

    async def open_console(self, vm: str, kind: ConsoleKind) -> Channel:
        """See ``TenantCall.open_console``."""
        await self.read(lambda reader: require_guest(reader, vm))
        shown = await self.read(lambda reader: show_actor(reader, self.tenant.actor.id, self.tenant.name))
        channel = await self._agent.api.open_console(vm, kind, forwarded=False)
        try:
            record = RecordConsole(vm=vm, node=self.context.node, user=shown.name[:300], kind=kind)
            await self._agent.executor.execute(record, self.tenant.actor.through_node())
        except BaseException:
            await channel.close()
            raise
        return channel

    async def open_serial_output(self, request: AgentRequest) -> AsyncIterator[bytes]:
        """See ``TenantCall.open_serial_output``."""
        operator = Actor("system", "system", self.tenant.name, Role.OPERATOR, self.tenant.address)
        return await self._agent.api.open_output(request, operator, forwarded=False)
