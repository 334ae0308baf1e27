"""Records the volumes of a LUN that this node uses, and gives up those that it no longer needs."""

from __future__ import annotations

import contextlib
from collections import Counter
from collections.abc import AsyncIterator, Collection, Iterator, Sequence
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.lun_access import records, rules
from girginosvm.features.replication.lun_access.access import LunAccess, Signal, wait_for
from girginosvm.features.replication.lun_access.records import VolumeRow
from girginosvm.features.replication.lun_access.volume_commands import MAX_VOLUMES, RecordVolumes, ReportVolumesEnded
from girginosvm.features.replication.shared_disks.commands import may_have_guest
from girginosvm.features.shared import activity
from girginosvm.features.storage.shared_pool.known_disks import creator_of
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

# A volume that is not a disk of a VM stays active for so long, since a program is about to open it.
IDLE_MS: Final = 60_000
# Longer than the patience with a node that was asked, and its fence.
_WAIT_MS: Final = rules.GIVE_UP_PATIENCE_MS + 15_000
_ASK_AGAIN_MS: Final = 5000


class _Holder(NamedTuple):
    row: VolumeRow
    name: str
    pool_name: str


def unneeded_rows(reader: Reader, pool: str, node: str) -> dict[str, bool]:
    """Return the volumes that a node has and does not need for a VM, and whether each has to go at once."""
    found = {}
    for row in records.volumes_without_vm_there(reader, pool, node):
        vm = row.vm or creator_of(row.path)
        if not row.vm and row.asked_ms:
            found[row.path] = True
        elif not may_have_guest(reader, vm, node):
            found[row.path] = bool(row.vm)
        elif not row.vm and not activity.is_busy(reader, vm, *activity.ALL_WORK):
            found[row.path] = False
    return found


class NodeVolumes:
    """A volume is never recorded and given up at the same time, and is not given up while a block uses it."""

    def __init__(self, access: LunAccess) -> None:
        self._access = access
        self._users: Counter[str] = Counter()
        self._used_ms: dict[str, int] = {}  # when the last block has ended, or a program had it open
        self._started_ms = access.context.clock.monotonic_ms()
        self._recorded: dict[str, str] = {}  # the admission under which this agent has got each row
        self._changing: set[str] = set()
        self._changed = Signal()

    @contextlib.asynccontextmanager
    async def use(self, paths: Collection[str], *, alone: bool, wait: bool) -> AsyncIterator[None]:
        """See ``LunLog.use_volumes``."""
        ordered = sorted(set(paths))
        async with self._access.block() as admission:
            with self._using(ordered):
                for start in range(0, len(ordered), MAX_VOLUMES):
                    await self._record(ordered[start : start + MAX_VOLUMES], admission, alone=alone, wait=wait)
                yield

    @contextlib.contextmanager
    def _using(self, paths: Sequence[str]) -> Iterator[None]:
        self._users.update(paths)
        try:
            yield
        finally:
            self._users -= Counter(paths)
            self._used_ms |= dict.fromkeys(paths, self._access.context.clock.monotonic_ms())

    @contextlib.asynccontextmanager
    async def _change_of(self, paths: Collection[str]) -> AsyncIterator[None]:
        while not self._changing.isdisjoint(paths):
            await self._changed.next.wait()
        self._changing.update(paths)
        try:
            yield
        finally:
            self._changing.difference_update(paths)
            self._changed.send()

    async def _record(self, paths: Sequence[str], admission: str, *, alone: bool, wait: bool) -> None:
        access, clock = self._access, self._access.context.clock
        deadline_ms, ask_ms = clock.monotonic_ms() + _WAIT_MS, 0
        while True:
            change = access.changes.next
            async with self._change_of(paths):
                pool, has_rows, holder = await access.read(partial(self._load, paths=paths, alone=alone))
                # An old database cannot mislead here: only this agent ends the rows, or a fence that stops the node.
                if has_rows and all(self._recorded.get(path) == admission for path in paths):
                    return
                if holder is None or (wait and clock.monotonic_ms() >= ask_ms):
                    command = RecordVolumes(
                        node=access.context.node,
                        pool=pool,
                        admission=admission,
                        paths=tuple(paths),
                        alone=alone,
                        asks=wait,
                    )
                    if (await access.propose(command))["accepted"]:
                        self._recorded |= dict.fromkeys(paths, admission)
                        return
                    ask_ms = clock.monotonic_ms() + _ASK_AGAIN_MS
                    continue
            if not wait or clock.monotonic_ms() >= deadline_ms:
                raise _still_held(holder)
            await wait_for(change)

    def _load(
        self, reader: Reader, pool: SharedPool, paths: Sequence[str], *, alone: bool
    ) -> tuple[str, bool, _Holder | None]:
        node = self._access.context.node
        blocking = rules.blocking_rows(reader, pool.id, node, paths, alone=alone)
        holder = _Holder(blocking[0], nodes.node_name(reader, blocking[0].node), pool.name) if blocking else None
        own = [row for row in records.rows_for(reader, paths) if row.node == node and not row.asked_ms]
        is_settled = not (rules.other_rows(reader, node, paths, alone=alone) or rules.foreign_vm(reader, node, paths))
        return pool.id, len(own) == len(paths) and is_settled, holder

    def due_in_ms(self, unneeded: dict[str, bool]) -> dict[str, int]:
        """Return after which time each of the volumes of ``unneeded_rows`` is to be given up."""
        now_ms = self._access.context.clock.monotonic_ms()
        self._used_ms = {path: ms for path, ms in self._used_ms.items() if now_ms - ms < IDLE_MS}
        return {
            path: 0 if is_urgent else self._used_ms.get(path, self._started_ms) + IDLE_MS - now_ms
            for path, is_urgent in unneeded.items()
        }

    async def give_up_unneeded(self) -> bool:
        """Give up the volumes that are due. Returns whether one of them has to stay for now."""
        node, before_ms = self._access.context.node, self._access.context.clock.monotonic_ms()
        unneeded = await self._access.read(lambda reader, pool: unneeded_rows(reader, pool.id, node))
        due = [path for path, left_ms in self.due_in_ms(unneeded).items() if left_ms <= 0]
        # A block that has ended since may have had newer rows.
        staying = set(due) - await self.give_up([path for path in due if self._used_ms.get(path, -1) < before_ms])
        self._used_ms |= {path: before_ms for path in staying if not unneeded[path]}
        return bool(staying)

    async def give_up(self, paths: Collection[str]) -> set[str]:
        """Remove the devices of volumes that nothing uses, and then end their rows. Returns their paths."""
        access, node = self._access, self._access.context.node
        idle = sorted(path for path in paths if path not in self._users and path not in self._changing)
        if not idle:
            return set()
        async with self._change_of(idle):
            pool, rows = await access.read(lambda reader, pool: (pool.id, records.rows_for(reader, idle)))
            for path in idle:
                self._recorded.pop(path, None)
            await access.luns.wait_for_commands(access.wwid)  # an activation may have outlasted its agent
            removed = {path for path in idle if await access.luns.deactivate(path)}
            ended = [(row.path, row.number) for row in rows if row.node == node and row.path in removed]
            for start in range(0, len(ended), MAX_VOLUMES):
                volumes = tuple(ended[start : start + MAX_VOLUMES])
                await access.propose(ReportVolumesEnded(node=node, pool=pool, volumes=volumes))
        return removed


def _still_held(holder: _Holder) -> HostError:
    detail = phrase(
        "node {node} still has {path} active; if that node is away or hangs, run: "
        "girginosvm storage pool fence {pool} {node}",
        node=holder.name,
        path=holder.row.path,
        pool=holder.pool_name,
    )
    return HostError("lun-held", detail)
