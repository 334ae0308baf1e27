"""The log of the cluster as the drivers of LUNs see it. Only a node that has a LUN loads the modules behind it."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Collection
from typing import TYPE_CHECKING

from girginosvm.core.errors import HostError
from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.shared.context import NodeContext, once_per_agent

if TYPE_CHECKING:
    from girginosvm.features.replication.lun_access.pool_work import PoolWork


class NodeLunLog:
    """Implements ``LunLog``."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self.pools: dict[str, PoolWork] = {}  # by path

    def work_for(self, pool: str) -> PoolWork:
        """Return what this agent keeps for the pool with this path."""
        from girginosvm.features.replication.lun_access.pool_work import PoolWork  # most nodes have no LUN

        if pool not in self.pools:
            self.pools[pool] = PoolWork(self._context, pool)
        return self.pools[pool]

    async def wait_for_admission(self, pool: str) -> None:
        """See ``LunLog``."""
        await self.work_for(pool).access.wait_for_admission()

    def turn(self, pool: str) -> contextlib.AbstractAsyncContextManager[None]:
        """See ``LunLog``."""
        return self.work_for(pool).turns.turn()

    def use_volumes(
        self, paths: Collection[str], *, alone: bool = False, wait: bool = True
    ) -> contextlib.AbstractAsyncContextManager[None]:
        """See ``LunLog``."""
        if not paths:
            return contextlib.nullcontext()
        return self.work_for(os.path.dirname(min(paths))).volumes.use(paths, alone=alone, wait=wait)

    async def give_up(self, paths: Collection[str]) -> None:
        """See ``LunLog``."""
        if paths:
            with contextlib.suppress(HostError):  # the reconciler ends them later
                await self.work_for(os.path.dirname(min(paths))).volumes.give_up(paths)

    async def finds_after_admission(self, disk: str) -> bool:
        """Return whether a disk that was not seen is on a LUN, and is there once this node is admitted.

        Raises HostError with the cause while this node cannot use the LUN."""
        if kind_of(disk).fence != "reservation":
            return False
        await self.wait_for_admission(pool := os.path.dirname(disk))
        return bool(await self._context.host.volumes.observe(pool, (disk,)))

    async def confirm_resume(self, disks: Collection[str]) -> None:
        """Return when a guest that an I/O error has paused can write to those of its disks that are on LUNs."""
        for pool in sorted({os.path.dirname(disk) for disk in disks if kind_of(disk).fence == "reservation"}):
            await self.work_for(pool).confirm_resume()


@once_per_agent
def lun_log(context: NodeContext) -> NodeLunLog:
    """Return the log that this agent gives to its drivers."""
    return NodeLunLog(context)
