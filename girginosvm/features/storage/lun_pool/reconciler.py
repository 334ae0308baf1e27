"""Watches the paths to the LUN of each pool, and ends the work on LUNs that have none."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.features.cluster.chore.working_node import working_node
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.restore_pause import is_rehearsal
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.lun_pool.commands import awaited_nodes
from girginosvm.features.storage.lun_pool.records import LunWork, all_work, lun_pools
from girginosvm.features.storage.shared_pool.records import SharedPool
from girginosvm.state.reader import Reader

_WORK_CHECK_S: Final = 5.0
_LONGEST_TRIAL_MS: Final = 600_000
_WATCH: Final = "paths "


@once_per_agent
def own_trials(context: NodeContext) -> dict[str, int | None]:
    """Return the trials that this agent runs, by ID. One that has passed has the time at which it is given up."""
    return {}


class LunPoolReconciler:
    """A round only reads the database. The modules that do the work are imported when there is a LUN."""

    name = "lun_pool"
    watched_tables = ("lun_work", "shared_pool")
    resync_s = 600.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Start and end the tasks. Returns the seconds until the work on LUNs is looked at again."""
        context, active = self._context, queue.active()
        pools, due, has_work = await context.read(self._load)
        running, now_ms = own_trials(context), context.clock.monotonic_ms()
        for trial in [trial for trial, end_ms in running.items() if end_ms is not None and end_ms <= now_ms]:
            del running[trial]
        watched = {f"{_WATCH}{pool.id} {pool.revision}": pool for pool in pools}
        for subject in active - watched.keys():
            if subject.startswith(_WATCH):
                queue.cancel(subject)
        for subject, pool in watched.items():
            queue.keep_running(subject, partial(_watch, context, pool))
        for work in due:
            if work.id not in running and f"release {work.id}" not in active:
                queue.keep_running(f"release {work.id}", partial(_release, context, work))
        return _WORK_CHECK_S if has_work else None

    def _load(self, reader: Reader) -> tuple[list[SharedPool], list[LunWork], bool]:
        node, pools, rows = self._context.node, lun_pools(reader), all_work(reader)
        if not (pools or rows) or is_rehearsal(reader):
            return [], [], False
        sql = "SELECT 1 FROM node WHERE id = ? AND id NOT IN (SELECT id FROM member WHERE witness)"
        watched = [pool for pool in pools if pool.is_claimed] if reader.one(sql, (node,)) else []
        now_ms = self._context.log_clock.now_ms(reader.log_time_ms)
        due = [work for work in rows if _worker(reader, work, now_ms) == node and not awaited_nodes(reader, work)]
        return watched, due, bool(rows)


def _worker(reader: Reader, work: LunWork, now_ms: int) -> str:
    """Only the node that has begun a trial knows whether that still runs. A witness ends none, so its trial expires."""
    is_witness = reader.one("SELECT 1 FROM member WHERE id = ? AND witness", (work.node,))
    if work.state == "trial" and is_witness and now_ms < work.since_ms + _LONGEST_TRIAL_MS:
        return ""
    return working_node(reader, work.node)


async def _watch(context: NodeContext, pool: SharedPool) -> None:
    from girginosvm.features.storage.lun_pool.path_watch import PathWatch

    await PathWatch(context, pool).keep_watching()


async def _release(context: NodeContext, work: LunWork) -> None:
    from girginosvm.features.storage.lun_pool.release import release

    await release(context, work.wwid, work.id)
