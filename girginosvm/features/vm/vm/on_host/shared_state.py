"""What the reconcilers of one agent tell each other about the domains and disks of its VMs."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from weakref import WeakValueDictionary

from girginosvm.features.shared.context import NodeContext, once_per_agent


class WarmStandbyState:
    """What the reconcilers of one agent share about warm standbys. ``usable`` has the VMs that had one just now."""

    def __init__(self) -> None:
        self.usable: frozenset[str] = frozenset()
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()

    def lock(self, vm: str) -> asyncio.Lock:
        """Return the lock for changes of the domain and the seed of a VM, which its warm standby shares with it."""
        return self._locks.setdefault(vm, asyncio.Lock())


class DiskReaders:
    """The backups and exports that read the disks of VMs with the driver of backups."""

    def __init__(self) -> None:
        # The reconciler of backups sets this.
        self.end_backup: Callable[[str], Awaitable[None]] | None = None
        # The VMs whose disks a task is copying. The reconciler of backups leaves their exports alone.
        self.exporting_vms: set[str] = set()

    async def release(self, vm: str) -> None:
        """End a backup that reads the disks of a VM, and wait for that.

        The log cancels it before the disks are changed, moved or deleted, but this node may still be ending it then.
        """
        if self.end_backup is not None:
            await self.end_backup(vm)


@once_per_agent
def warm_standbys(context: NodeContext) -> WarmStandbyState:
    """Return what this agent knows about its warm standbys."""
    return WarmStandbyState()


@once_per_agent
def disk_readers(context: NodeContext) -> DiskReaders:
    """Return what reads the disks of this node's VMs."""
    return DiskReaders()
