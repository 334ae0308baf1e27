"""Gets the turn to change LVM's metadata on a LUN for one task of this node after the other."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.chore.working_node import absent_nodes
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.lun_access.access import LunAccess, wait_for
from girginosvm.features.replication.lun_access.records import Turn, find_turn
from girginosvm.features.replication.lun_access.volume_commands import EndTurn, TakeTurn
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# Work fails when one turn of another node has lasted so long, and is tried again later. That never ends the turn.
_WAIT_MS: Final = 120_000
_WAIT_FOR_ABSENT_MS: Final = 30_000
# The head start of another node that has asked for the turn.
_GIVE_WAY_S: Final = 0.1


class _View(NamedTuple):
    pool: SharedPool
    turn: Turn | None
    holder: str  # its name
    is_absent: bool


class Turns:
    """The reconciler ends a turn that a block could not end, and one of an earlier agent."""

    def __init__(self, access: LunAccess) -> None:
        self._access = access
        self._lock = asyncio.Lock()
        self._gives_way = False
        self._seen = (0, 0)  # the number of another node's turn, and since when this node waits for it

    @property
    def is_in_use(self) -> bool:
        """Whether a task has the turn, waits for it, or ends it."""
        return self._lock.locked()

    @contextlib.asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """See ``LunLog.turn``."""
        try:
            async with self._access.block() as admission, self._lock:
                pool, number = await self._take(admission)
                yield
                with contextlib.suppress(HostError):
                    await self._end(pool, number)
        finally:
            self._access.context.trigger("lun_access")

    async def end_unused(self) -> None:
        """End the turn of this node, if it has one that no task uses."""
        async with self._lock:
            view = await self._access.read(_load)
            if view.turn and view.turn.node == self._access.context.node:
                await self._end(view.pool.id, view.turn.number)

    async def _end(self, pool: str, number: int) -> None:
        access = self._access
        await access.luns.wait_for_commands(access.wwid)  # one that has run out of time can still write
        answer = await access.propose(EndTurn(node=access.context.node, pool=pool, number=number))
        self._gives_way = answer["is_wanted"]

    async def _take(self, admission: str) -> tuple[str, int]:
        access, node = self._access, self._access.context.node
        if self._gives_way:
            self._gives_way = False
            await asyncio.sleep(_GIVE_WAY_S)
        while True:
            change = access.changes.next
            view = await access.read(_load)
            if view.turn and view.turn.node == node:  # a command of that turn may still run
                await access.luns.wait_for_commands(access.wwid)
            elif view.turn and view.turn.is_wanted:
                self._require_patience(view, view.turn)
                await wait_for(change)
                continue
            answer = await access.propose(TakeTurn(node=node, pool=view.pool.id, admission=admission))
            if answer["number"]:
                return view.pool.id, answer["number"]

    def _require_patience(self, view: _View, turn: Turn) -> None:
        now_ms = self._access.context.clock.monotonic_ms()
        if self._seen[0] != turn.number:
            self._seen = (turn.number, now_ms)
        if now_ms - self._seen[1] >= (_WAIT_FOR_ABSENT_MS if view.is_absent else _WAIT_MS):
            detail = phrase(
                "node {node} has the turn to change the disks of storage pool {pool}; if that node is away or hangs, "
                "run: girginosvm storage pool fence {pool} {node}",
                node=view.holder,
                pool=view.pool.name,
            )
            raise HostError("lun-held", detail)


def _load(reader: Reader, pool: SharedPool) -> _View:
    if (turn := find_turn(reader, pool.id)) is None:
        return _View(pool, None, "", False)
    return _View(pool, turn, nodes.node_name(reader, turn.node), turn.node in absent_nodes(reader))
