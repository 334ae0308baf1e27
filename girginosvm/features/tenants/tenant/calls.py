"""What the handler of a tenant's request gets beside the request."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from typing import Any, Protocol

from girginosvm.core.action import AgentRequest, Command, Query
from girginosvm.core.host.consoles import Channel, ConsoleKind
from girginosvm.core.tenants import Tenant
from girginosvm.features.shared.context import NodeContext
from girginosvm.state.reader import Reader


class TenantCall(Protocol):
    """One request of a tenant whose role has been checked.

    The methods reach every object of the cluster. So give them only IDs that were resolved for this tenant.
    """

    tenant: Tenant
    context: NodeContext

    async def read[T](self, fetch: Callable[[Reader], T]) -> T:
        """Call ``fetch`` in one read transaction. It may run twice, so it must have no side effects."""
        ...

    async def propose(self, command: Command) -> Any:
        """Run a command with the tenant's actor, and return its result as plain data.

        It is refused if the tenant's session or token has ended by the time that it is applied. It gets the request's
        Idempotency-Key, so an ``idempotent`` request has at most one.
        """
        ...

    async def query(self, query: Query) -> Any:
        """Return the answer that a viewer gets for a query of the operators' API."""
        ...

    async def ask(self, request: AgentRequest) -> Any:
        """Return the answer that a viewer gets for an agent request of the operators' API, such as a VM's load."""
        ...

    async def open_console(self, vm: str, kind: ConsoleKind) -> Channel:
        """Connect to a console of a VM on any node, and log an event about it."""
        ...

    async def open_serial_output(self, request: AgentRequest) -> AsyncIterator[bytes]:
        """Return the serial console log that a ``SerialOutput`` asks for."""
        ...
