"""What a node has to wait for before a guest writes to the disks of a VM, or before that guest leaves the node."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection

from girginosvm.core.storage.disks import DiskAbilities
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.messages import Message
from girginosvm.features.replication.replica import readiness
from girginosvm.features.replication.shared_disks import start_checks
from girginosvm.features.replication.shared_disks.records import awaited_clients
from girginosvm.features.shared.context import NodeContext

ShowStep = Callable[[Message | None], Awaitable[None]]


class DiskAccess:
    """The access to volumes of pools, which need no wait."""

    async def may_write(self) -> bool:
        """Return whether this node may write to the disks now."""
        return True

    async def is_in_sync(self) -> bool:
        """Return whether the target of a migration sees each write to the disks that are not copied to it."""
        return True

    async def wait_until_ready(self, show: ShowStep | None = None) -> None:
        """Return when a migration can use the disks. ``show`` gets what it waits for. Raises HostError."""

    async def confirm_start(self, *, is_warm: bool = False) -> None:
        """Return when a guest may start, or its warm standby. Raises the reason against it."""

    async def confirm_resume(self) -> None:
        """Return when a guest that has migrated here may continue. Raises the reason against it."""


class _ReplicaAccess(DiskAccess):
    """Only DRBD's primary may write, and the other node gets the writes only while the copies are connected."""

    def __init__(self, context: NodeContext, vm: str) -> None:
        self._context, self._vm = context, vm

    async def may_write(self) -> bool:
        return any(
            replica.vm == self._vm and replica.primary for replica in await self._context.host.replicas.observe()
        )

    async def is_in_sync(self) -> bool:
        return await readiness.is_in_sync(self._context, self._vm)

    async def wait_until_ready(self, show: ShowStep | None = None) -> None:
        await readiness.wait_until_ready(self._context, self._vm, show)


class _SharedAccess(DiskAccess):
    """Every node could write to a shared pool, so the former one has to be fenced first."""

    def __init__(self, context: NodeContext, vm: str, *, is_recorded: bool) -> None:
        self._context, self._vm, self._is_recorded = context, vm, is_recorded

    async def may_write(self) -> bool:
        return not await self._context.read(lambda reader: awaited_clients(reader, self._vm))

    async def wait_until_ready(self, show: ShowStep | None = None) -> None:
        await start_checks.prepare_migration(self._context, self._vm)

    async def confirm_start(self, *, is_warm: bool = False) -> None:
        await start_checks.confirm_start(self._context, self._vm, is_recorded=is_warm and self._is_recorded)

    async def confirm_resume(self) -> None:
        if not self._is_recorded:  # otherwise the record of its clients does that
            await start_checks.confirm_resume(self._context, self._vm)


def disk_access(context: NodeContext, vm: str, disks: Collection[DiskAbilities]) -> DiskAccess:
    """Return this node's access to these disks of a VM."""
    if fences := {kind_of(disk.path).fence for disk in disks} - {"none"}:
        return _SharedAccess(context, vm, is_recorded="lock" not in fences)
    return _ReplicaAccess(context, vm) if any(disk.is_replicated for disk in disks) else DiskAccess()
