"""Starts the work of this node for one LUN: its watch, fences, and the end of unused volumes and turns."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.features.replication.lun_access import fencing, records, rules
from girginosvm.features.replication.lun_access.access import ADMISSION_WAIT_MS, LunAccess, wait_for
from girginosvm.features.replication.lun_access.turns import Turns
from girginosvm.features.replication.lun_access.volumes import NodeVolumes, unneeded_rows
from girginosvm.features.replication.lun_access.watch import LunWatch
from girginosvm.features.replication.shared_disks.node_keys import NodeKey, node_keys
from girginosvm.features.shared import activity
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# Other nodes leave a fence to the node that needs it for so long.
_HELP_AFTER_MS: Final = 3000
_RETRY_S: Final = 1.0
# The disks that node ?1 has in pool ?2, with their VMs.
_DISKS_OF: Final = """FROM lun_volume v CROSS JOIN vm_disk d ON d.path = v.path CROSS JOIN vm ON vm.id = d.vm
  WHERE v.node = ?1 AND v.pool = ?2"""
_NEW_NODES: Final = f"SELECT DISTINCT vm.node {_DISKS_OF} AND vm.node <> ?1 ORDER BY vm.node"
_TAKEN_DISKS: Final = f"""SELECT v.path {_DISKS_OF} AND vm.node = ?3 AND vm.power = 'on' AND vm.doomed = ''
  AND NOT {activity.has_work("vm.id", *activity.CHANGES)} ORDER BY v.path"""


class Rows(NamedTuple):
    """What a round has read about one LUN."""

    standing: object  # all that decides whether this node needs a claim or an admission
    is_claimed: bool
    awaited: frozenset[str]  # the admissions of other nodes whose fence has not ended
    fences: dict[str, bool]  # those that this node may fence now, and whether this node goes first
    unneeded: dict[str, bool]
    has_turn: bool


def load_rows(reader: Reader, pool: SharedPool, context: NodeContext) -> Rows:
    """Read what a round needs."""
    node, keys, state = context.node, node_keys(reader, pool.id), records.find_state(reader, pool.id)
    others = [row for row in keys if row.state == "fencing" and row.node != node]
    now_ms, turn = context.log_clock.now_ms(reader.log_time_ms), records.find_turn(reader, pool.id)
    if others and rules.other_fencer(reader, pool.id, node, now_ms):
        fences = {}
    else:
        fences = {row.address: node in _first_fencers(reader, row) for row in others}
    own = [row.state for row in keys if row.node == node and row.state != "open"]
    may_end_fence = "fencing" in own and rules.may_end_own_fence(reader, pool.id, node, now_ms)
    claim = state and (state.claimer, state.is_claim_done)
    return Rows(
        (pool.is_claimed, records.is_claim_due(reader, pool), claim, own, may_end_fence),
        pool.is_claimed,
        frozenset(row.address for row in others),
        fences,
        unneeded_rows(reader, pool.id, node),
        turn is not None and turn.node == node,
    )


def _first_fencers(reader: Reader, row: NodeKey) -> list[str]:
    """Return the nodes that have got VMs of the node, or else one node for all."""
    able = rules.able_nodes(reader, row.pool)
    return [node for node in reader.column(_NEW_NODES, (row.node, row.pool)) if node in able] or able[:1]


class PoolWork:
    """All that an agent keeps for one LUN."""

    def __init__(self, context: NodeContext, path: str) -> None:
        self.access = LunAccess(context, path)
        self.volumes, self.turns = NodeVolumes(self.access), Turns(self.access)
        self._last: Rows | None = None
        self._seen_ms: dict[str, int] = {}  # since when each admission is being fenced

    def start(self, rows: Rows, queue: WorkQueue) -> float | None:
        """Start the tasks that are due. Returns the seconds until the next one is."""
        access, last, self._last = self.access, self._last, rows
        now_ms = access.context.clock.monotonic_ms()
        access.changes.send()
        if last and last.standing != rows.standing:
            if rows.is_claimed and not last.is_claimed:
                access.expect_admission()
            access.look.send()
        if last and last.awaited - rows.awaited:  # another node may have reported it, and the row names no VM
            access.context.hurry("vm")
            self._start_opening(queue)
        queue.keep_running(f"{access.path} watch", LunWatch(access).run)
        self._seen_ms = {address: self._seen_ms.get(address, now_ms) for address in rows.fences}
        fences_ms = [
            0 if is_first else self._seen_ms[address] + _HELP_AFTER_MS - now_ms
            for address, is_first in rows.fences.items()
            if access.is_admitted
        ]
        if rows.awaited and not rows.fences:  # no row changes when the node that fences has taken too long
            fences_ms.append(_HELP_AFTER_MS)
        volumes_ms = list(self.volumes.due_in_ms(rows.unneeded).values())
        if any(ms <= 0 for ms in fences_ms):
            queue.keep_running(f"{access.path} fence", partial(self._fence, queue))
        if any(ms <= 0 for ms in volumes_ms):
            queue.keep_running(f"{access.path} volumes", self._give_up_volumes)
        if rows.has_turn and not self.turns.is_in_use:
            queue.keep_running(f"{access.path} turn", self._end_turn)
        return min((ms / 1000 for ms in (*fences_ms, *volumes_ms) if ms > 0), default=None)

    async def _fence(self, queue: WorkQueue) -> None:
        """The pause after a failure does not grow, since guests wait."""
        with contextlib.suppress(HostError):
            if await fencing.fence_nodes(self.access):
                self._start_opening(queue)
                return
        await asyncio.sleep(_RETRY_S)

    def _start_opening(self, queue: WorkQueue) -> None:
        queue.keep_running(f"{self.access.path} open", self._open_taken_disks)

    async def _open_taken_disks(self) -> None:
        """Activate the disks of all VMs that waited for a fence with one entry and one command, while they prepare."""
        context = self.access.context

        def load(reader: Reader, pool: SharedPool) -> list[str]:
            nodes = sorted({row.node for row in node_keys(reader, pool.id) if row.state == "fenced"} - {context.node})
            return [path for node in nodes for path in reader.column(_TAKEN_DISKS, (node, pool.id, context.node))]

        with contextlib.suppress(HostError):  # the start of each VM tries again, and reports the error
            await context.host.shared_pools.open_disks(await self.access.read(load))

    async def _give_up_volumes(self) -> None:
        with contextlib.suppress(HostError):
            if not await self.volumes.give_up_unneeded():
                return
        await asyncio.sleep(_RETRY_S)

    async def _end_turn(self) -> None:
        try:
            await self.turns.end_unused()
        except HostError:
            await asyncio.sleep(_RETRY_S)

    async def confirm_resume(self) -> None:
        """Return when each path has taken a write since this call, or the node was admitted again. Raises HostError."""
        access, clock = self.access, self.access.context.clock
        access.wanted_checks += 1
        number, deadline_ms = access.wanted_checks, clock.monotonic_ms() + ADMISSION_WAIT_MS
        access.look.send()
        while access.done_checks < number:
            await wait_for(access.changes.next, access.time_left_s(deadline_ms))
        await access.wait_for_admission()
