"""Gives each shared pool tasks of its own, so that one which hangs delays no other, and ends unwanted connections."""

from __future__ import annotations

import contextlib
from functools import partial
from typing import TYPE_CHECKING, Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PowerState
from girginosvm.core.storage.kinds import kind_of
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.shared_pool import marker
from girginosvm.features.storage.shared_pool.last_probes import last_probes
from girginosvm.features.storage.shared_pool.records import SharedPool, shared_pools
from girginosvm.features.storage.shared_pool.trial_leftovers import trial_deadlines

if TYPE_CHECKING:
    from girginosvm.features.storage.shared_pool.watch import PoolWatch

_TRIAL_CHECK_S: Final = 30.0


class SharedPoolReconciler:
    """Connects this node to the shared pools that its cluster has claimed, and to no others."""

    name = "shared_pool"
    watched_tables = ("shared_pool",)
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._watches: dict[str, PoolWatch] = {}
        self._removed: dict[str, str] = {}  # the IDs of the pools whose removal this agent has seen, by path

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start and end the tasks. This never waits for a storage."""
        context = self._context
        pools = {pool.id: pool for pool in await context.read(shared_pools)}
        for old in [watch.pool for watch in self._watches.values()]:
            if old.id not in pools or pools[old.id].revision != old.revision:
                del self._watches[old.id]
                queue.cancel(f"probe {old.path}")
                queue.cancel(f"survey {old.path}")
            if old.id not in pools:
                self._removed[old.path] = old.id
                last_probes(context).forget(old.path)
        for pool in pools.values():
            self._watch(pool, queue)
        connected = await context.host.shared_pools.connected()
        trials, now_ms = trial_deadlines(context), context.clock.monotonic_ms()
        for path in [path for path, deadline_ms in trials.items() if deadline_ms <= now_ms]:
            del trials[path]
        wanted = {pool.path for pool in pools.values() if self._is_wanted(pool)} | trials.keys()
        for path in connected:
            if path not in wanted:
                queue.keep_running(f"disconnect {path}", partial(self._disconnect, path))
        return _TRIAL_CHECK_S if trials else None

    def _is_wanted(self, pool: SharedPool) -> bool:
        watch = self._watches.get(pool.id)
        return pool.is_claimed and not (watch and watch.is_foreign)

    def _watch(self, pool: SharedPool, queue: WorkQueue) -> None:
        from girginosvm.features.storage.shared_pool.watch import PoolWatch  # most nodes have no shared pool

        if self._is_wanted(pool) and f"disconnect {pool.path}" in queue.active():
            queue.cancel(f"disconnect {pool.path}")
            return
        watch = self._watches.setdefault(pool.id, PoolWatch(self._context, pool))
        queue.keep_running(f"probe {pool.path}", watch.keep_probing)
        queue.keep_running(f"survey {pool.path}", watch.keep_surveying)

    async def _disconnect(self, path: str) -> None:
        """A guest keeps its pool: the database of a node that joins gets the pool later than the agent starts."""
        driver = self._context.host.shared_pools
        for domain in await self._context.host.domains.observe():
            if domain.power is not PowerState.STOPPED and any(
                disk.path.startswith(f"{path}/") for disk in domain.disks
            ):
                raise HostError("pool-in-use", phrase("VM {name} still uses {path}", name=domain.name, path=path))
        pool = self._removed.pop(path, "")
        if pool and kind_of(path).fence != "reservation":  # the release of a LUN needs its marker, and then deletes it
            own = await self._context.read(partial(marker.marker_of, pool=pool))
            with contextlib.suppress(HostError):  # a storage that is gone for good can be removed, too
                if (await driver.read_notes(path)).get(marker.NOTE) == own:
                    await driver.write_note(path, marker.NOTE, None)
        await driver.disconnect(path)
