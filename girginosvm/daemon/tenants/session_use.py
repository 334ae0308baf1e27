"""Tells the cluster now and then that a tenant's session is in use, so that no center ends it as idle."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from girginosvm.core.errors import Problem
from girginosvm.core.tenants import Tenant
from girginosvm.daemon.api.executor import Executor
from girginosvm.features.tenants.tenant.session_use import RecordTenantSessionUse

# Without a leader a record takes long, and a read should still be answered.
_MAX_WAIT_S: Final = 0.5


class SessionUseRecorder:
    """Proposes one record at a time for each session. If it fails, the next request causes another one."""

    def __init__(self, executor: Executor) -> None:
        self._executor = executor
        self._running: dict[str, asyncio.Task[None]] = {}

    async def record(self, tenant: Tenant) -> None:
        """Record that the session of this tenant is in use now."""
        if tenant.credential_id not in self._running:
            task = self._running[tenant.credential_id] = asyncio.create_task(self._propose(tenant))
            await asyncio.wait([task], timeout=_MAX_WAIT_S)

    async def _propose(self, tenant: Tenant) -> None:
        command = RecordTenantSessionUse(customer=tenant.customer, user=tenant.user, session=tenant.credential_id)
        try:
            with contextlib.suppress(Problem):
                await self._executor.execute(command, tenant.actor.through_node())
        finally:
            del self._running[tenant.credential_id]
