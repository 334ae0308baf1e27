"""The part of the driver ``SharedPools`` for pools on a LUN, on a real or a fake host.

Nothing here registers a key or opens a gate. Only the admission does that (``features/replication/lun_access``).
"""

from __future__ import annotations

import os
from collections.abc import Collection
from typing import Protocol

from girginosvm.core.errors import HostError
from girginosvm.core.storage.kinds import LUN, kind_of
from girginosvm.core.storage.lun import LunLog, wwid_of
from girginosvm.core.storage.shared import SharedPoolSpec, SharedPoolState
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.lun.volumes import LunVolumes


class Connections(Protocol):
    """The ID of this node by the path of each connected pool. It outlasts the agent, but not a boot."""

    def load(self) -> dict[str, str]:
        """Return what was saved, or nothing."""

    def save(self, pools: dict[str, str]) -> None:
        """Replace what was saved."""


class LunPools:
    """An agent has one, since ``volumes`` knows the work that is in progress."""

    def __init__(self, luns: Luns, connections: Connections) -> None:
        self._luns, self._connections = luns, connections
        self._log: LunLog | None = None
        self.volumes = LunVolumes(luns, self)

    def set_log(self, log: LunLog) -> None:
        """See ``SharedPools.set_lun_log``."""
        self._log = log

    @property
    def log(self) -> LunLog:
        """The log of the cluster. Raises HostError until the agent has named it."""
        if self._log is None:
            raise HostError("pool-unavailable", phrase("this node cannot record its disks on a LUN yet; try again"))
        return self._log

    async def connect(self, spec: SharedPoolSpec) -> None:
        """Remember a pool whose LUN this host has. Its disks can be used after the admission."""
        await self._luns.find(wwid_of(spec.path))
        if (pools := self._connections.load()).get(spec.path) != spec.node:
            self._connections.save({**pools, spec.path: spec.node})

    async def disconnect(self, path: str) -> None:
        """Remove the devices of the volumes, and the gate. The node's key stays registered."""
        wwid = wwid_of(path)
        active = await self._luns.active_volumes(wwid)
        for volume in sorted(active, key=lambda each: not active[each]):  # one that is open first
            if not await self._luns.deactivate(volume):
                raise HostError("pool-in-use", phrase("a program on this node still uses {path}", path=volume))
        await self._luns.remove_gate(wwid)
        self._connections.save({pool: node for pool, node in self._connections.load().items() if pool != path})

    async def connected(self) -> tuple[str, ...]:
        """See ``SharedPools``."""
        return tuple(sorted(self._connections.load()))

    async def require_open(self, path: str) -> str:
        """Return the ID of this node. Raises HostError ``pool-unavailable`` unless it can use this pool now.

        It asks only the kernel. Without a path, a question to the array would wait in the queue of multipath."""
        node, wwid = await self._require_path(path), wwid_of(path)
        if (await self._luns.gate(wwid)).state != "open":
            detail = phrase(
                "this node is not admitted to LUN {wwid}; it asks the cluster for that after a boot or a fence",
                wwid=wwid,
            )
            raise HostError("pool-unavailable", detail)
        return node

    async def _require_path(self, path: str) -> str:
        wwid = wwid_of(path)
        if (node := self._connections.load().get(path)) is None:
            raise HostError("pool-unavailable", phrase("this node is not connected to LUN {wwid}", wwid=wwid))
        if not any(each.is_up for each in (await self._luns.find(wwid)).paths):
            detail = phrase("no path from this node to LUN {wwid} is up; multipath -ll shows the paths", wwid=wwid)
            raise HostError("pool-unavailable", detail)
        return node

    async def probe(self, path: str) -> SharedPoolState:
        """Raise HostError while no path is up, or the gate is not open. The array tells nothing about its health."""
        if self._log is not None:
            await self._require_path(path)
            await self._log.wait_for_admission(path)
        await self.require_open(path)
        return SharedPoolState(identity="", health="ok")

    async def serves_data(self, path: str) -> bool:
        """Return whether the gate is open, and the array answers a read."""
        try:
            await self.require_open(path)
            await self._luns.read_notes(wwid_of(path))
        except HostError:
            return False
        return True

    async def read_notes(self, path: str) -> dict[str, str]:
        """See ``SharedPools``. A node that is not admitted can read them, too."""
        await self._require_path(path)
        return await self._luns.read_notes(wwid_of(path))

    async def write_note(self, path: str, name: str, text: str | None) -> None:
        """See ``SharedPools``."""
        await self._require_path(path)
        await self._luns.write_note(wwid_of(path), name, text)

    async def open_disks(self, paths: Collection[str]) -> None:
        """See ``SharedPools``."""
        disks = sorted({path for path in paths if kind_of(path) is LUN})
        for pool in sorted({os.path.dirname(disk) for disk in disks}):
            await self.volumes.open(pool, [disk for disk in disks if os.path.dirname(disk) == pool])
