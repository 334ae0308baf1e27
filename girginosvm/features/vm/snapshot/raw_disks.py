"""Makes the thin snapshots and reflinks of raw disks on a host, for a replicated VM together with its standby node."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.snapshot.standby import AskStandbyForSnapshot, find_request
from girginosvm.features.vm.snapshot.volumes import InstantCopy
from girginosvm.features.vm.vm.on_host.task_executor import TaskContext

# How long a guest stays paused for a standby node that has not answered when its own node is done.
_STANDBY_WAIT_S: Final = 5.0
_POLL_S: Final = 0.05


async def observe_replica(node: NodeContext, vm: str) -> ObservedReplica | None:
    """Return the DRBD resource of a VM on this node, or None."""
    return next((replica for replica in await node.host.replicas.observe() if replica.vm == vm), None)


async def require_current_copy(node: NodeContext, vm: str, *, is_primary: bool) -> ObservedReplica:
    """Raise HostError unless the volumes below the replicated disks of a VM have all its writes on this node."""
    replica = await observe_replica(node, vm)
    if replica is None or replica.disk != "up-to-date" or not (replica.primary if is_primary else replica.is_in_sync):
        detail = phrase(
            "no snapshot was created: the copy of the disks on {node} is not up to date", node=node.node_name
        )
        raise HostError("replica-not-ready", detail)
    return replica


async def make_copies(node: NodeContext, copies: list[InstantCopy]) -> None:
    """Create the volumes. Existing ones are kept, so call ``remove_copies`` first."""
    for copy in copies:
        path, pool, origin = map(node.host_path, (copy.path, copy.pool.path, copy.origin))
        spec = VolumeSpec(path=path, format="raw", size_bytes=copy.size_bytes, pool=pool, origin=origin)
        await node.host.volumes.ensure(spec)


async def remove_copies(node: NodeContext, copies: list[InstantCopy]) -> None:
    """Delete those of the volumes that exist."""
    for copy in copies:
        await node.host.volumes.remove(node.host_path(copy.path))


class Capture:
    """Copies the raw disks of a VM at the moment of a snapshot. ``is_on_standby`` says if that node has, too."""

    def __init__(self, work: TaskContext, snapshot: str, copies: list[InstantCopy], *, asks_standby: bool) -> None:
        self._work, self._snapshot, self._copies, self._asks_standby = work, snapshot, copies, asks_standby
        self.is_on_standby = False

    async def __call__(self) -> None:
        """Make the copies. No guest may write until this returns."""
        node, vm = self._work.node, self._work.vm.id
        if not await node.read(partial(replicas.uses_replicas, vm=vm)):
            await make_copies(node, self._copies)
            return
        replica = await require_current_copy(node, vm, is_primary=True)
        has_asked = self._asks_standby and replica.is_in_sync and await self._ask_standby()
        await make_copies(node, self._copies)
        self.is_on_standby = has_asked and await self._wait_for_standby()

    async def _ask_standby(self) -> bool:
        work = self._work
        request = AskStandbyForSnapshot(vm=work.vm.id, node=work.node.node, task=work.index, snapshot=self._snapshot)
        with contextlib.suppress(Problem, TimeoutError):  # the guest does not wait for a quorum
            async with asyncio.timeout(_STANDBY_WAIT_S):
                await work.node.propose(request)
            return True
        return False

    async def _wait_for_standby(self) -> bool:
        for _ in range(round(_STANDBY_WAIT_S / _POLL_S)):
            request = await self._work.node.read(partial(find_request, vm=self._work.vm.id))
            if request is None or request.state != "asked":
                return request is not None and request.state == "taken"
            await asyncio.sleep(_POLL_S)
        return False
