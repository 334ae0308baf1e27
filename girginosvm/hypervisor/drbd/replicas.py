"""The driver ``Replicas`` of a real host: one DRBD resource for each VM. The other modules here do its jobs."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path

from girginosvm.core.errors import HostError
from girginosvm.core.host.replica_types import ObservedReplica, ReplicaSpec
from girginosvm.hypervisor.drbd import (
    backing,
    connections,
    disks,
    kernel_module,
    lifecycle,
    observation,
    roles,
)
from girginosvm.hypervisor.drbd.resources import Resources
from girginosvm.hypervisor.drbd.shared_read import SharedRead


class DrbdReplicas:
    """The interface ``Replicas``. ``directory`` is created when it is needed."""

    def __init__(self, directory: Path) -> None:
        self._resources = Resources(directory)
        self._observe = SharedRead(partial(observation.describe_all, self._resources))

    async def problem(self) -> str:
        """See ``Replicas``."""
        problem = await kernel_module.find_problem()
        if not problem:
            try:
                await kernel_module.load()
            except HostError as error:
                return error.detail
        return problem

    async def version(self) -> int:
        """See ``Replicas``."""
        return kernel_module.loaded_version() or await kernel_module.installed_version()

    async def observe(self) -> tuple[ObservedReplica, ...]:
        """See ``Replicas``."""
        return await self._observe()

    def events(self) -> AsyncIterator[str]:
        """See ``Replicas``."""
        return observation.events(self._resources)

    async def erase_signature(self, path: str) -> None:
        """See ``Replicas``."""
        await asyncio.to_thread(backing.erase_superblock, path)

    async def ensure(self, spec: ReplicaSpec) -> None:
        """See ``Replicas``."""
        await lifecycle.ensure(self._resources, spec)

    async def remove(self, vm: str) -> None:
        """See ``Replicas``."""
        await lifecycle.remove(self._resources, vm)

    async def skip_first_sync(self, vm: str) -> None:
        """See ``Replicas``."""
        await disks.skip_first_sync(self._resources, vm)

    async def activate_disk(self, vm: str, number: int) -> bool:
        """See ``Replicas``."""
        return await disks.activate_disk(self._resources, vm, number)

    async def make_room(self, vm: str, number: int, size_bytes: int) -> None:
        """See ``Replicas``."""
        await disks.make_room(self._resources, vm, number, size_bytes)

    async def grow(self, vm: str, number: int, size_bytes: int) -> bool:
        """See ``Replicas``."""
        return await disks.grow(self._resources, vm, number, size_bytes)

    async def compare(self, vm: str, number: int, start_bytes: int, end_bytes: int) -> int:
        """See ``Replicas``."""
        return await disks.compare(self._resources, vm, number, start_bytes, end_bytes)

    async def promote(self, vm: str, *, force: bool = False) -> None:
        """See ``Replicas``."""
        await roles.promote(self._resources, vm, force=force)

    async def demote(self, vm: str) -> None:
        """See ``Replicas``."""
        await roles.demote(self._resources, vm)

    async def allow_two_primaries(self, vm: str, *, allowed: bool) -> None:
        """See ``Replicas``."""
        await roles.allow_two_primaries(self._resources, vm, allowed=allowed)

    async def set_fencing(self, vm: str, *, enabled: bool) -> None:
        """See ``Replicas``."""
        await roles.set_fencing(self._resources, vm, enabled=enabled)

    async def resume_writes(self, vm: str) -> None:
        """See ``Replicas``."""
        await roles.resume_writes(self._resources, vm)

    async def disconnect(self, vm: str) -> None:
        """See ``Replicas``."""
        await connections.disconnect(self._resources, vm)

    async def reconnect(self, vm: str, *, discard_own_data: bool = False) -> None:
        """See ``Replicas``."""
        await connections.reconnect(self._resources, vm, discard_own_data=discard_own_data)
