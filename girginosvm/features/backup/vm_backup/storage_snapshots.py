"""Decides which disks of this node keep a snapshot between backups, and has the host delete all others."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.storage.disks import is_drbd_device_sql
from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.replication.shared_disks.records import awaited_clients, waiting_vms
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vm_columns, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.state.reader import Reader
from girginosvm.state.versions import since

_WATCH_S: Final = 20.0
_KEPT_MS: Final = 8 * 24 * 3600 * 1000  # after a backup; enough for weekly ones
_DISKS: Final = f"""SELECT d.path, d.vm, d.n FROM vm JOIN vm_disk d ON d.vm = vm.id JOIN pool ON pool.id = d.pool
  WHERE vm.node = ?1 AND pool.path = ?2 AND NOT {is_drbd_device_sql("d.path")}"""
_RETAINED: Final = "SELECT d.path FROM disk_kept d JOIN pool ON pool.id = d.pool WHERE node = ?1 AND pool.path = ?2"
_DESTINATIONS: Final = """SELECT destination FROM (SELECT destination FROM backup_run WHERE vm = ?1
  UNION SELECT destination FROM vm_backup WHERE vm = ?1 AND taken_at_ms > ?3)
  WHERE NOT EXISTS (SELECT 1 FROM vm_excluded_disk WHERE vm = ?1 AND n = ?2)"""

Wanted = dict[str, frozenset[str]]


@since(level=5, before=lambda *_: [])
def disks_with_snapshots(reader: Reader, context: NodeContext, vm: str) -> list[int]:
    """Return the numbers of the disks of a VM whose storage tells their changes.

    Below this level a node can have a release that would not delete the snapshots."""
    if not context.settings.backup_snapshots or awaited_clients(reader, vm):
        return []
    disks = [disk for disk in disks_of(reader, vm) if disk.pool and not disk.is_replicated]
    return [disk.n for disk in disks if kind_of(get_pool(reader, disk.pool).path).compares_snapshots]


def _pools_without_snapshots(reader: Reader, _context: NodeContext) -> dict[str, Wanted]:
    """A host can bring snapshots from a cluster with a higher level."""
    kinds = {pool: kind_of(pool) for pool in reader.column("SELECT DISTINCT path FROM pool ORDER BY path")}
    return {pool: {} for pool, kind in kinds.items() if kind.compares_snapshots and kind.reach != "cluster"}


@since(level=5, before=_pools_without_snapshots)
def _load(reader: Reader, context: NodeContext) -> dict[str, Wanted]:
    """Return for each pool the destinations for which each disk of this node may have a snapshot.

    A shared disk is left out, and so left alone, until its former clients are fenced."""
    pools: dict[str, Wanted] = {}
    oldest_ms = context.log_clock.now_ms(reader.log_time_ms) - _KEPT_MS
    for pool in reader.column("SELECT DISTINCT path FROM pool ORDER BY path"):
        if kind_of(pool).compares_snapshots:
            wanted = pools[pool] = dict.fromkeys(reader.column(_RETAINED, (context.node, pool)), frozenset())
            waiting = waiting_vms(reader, "vm.node = ?", context.node) if kind_of(pool).reach == "cluster" else []
            for disk in (each for each in reader.all(_DISKS, (context.node, pool)) if each["vm"] not in waiting):
                destinations = reader.column(_DESTINATIONS, (disk["vm"], disk["n"], oldest_ms))
                wanted[disk["path"]] = frozenset(destinations if context.settings.backup_snapshots else ())
    return pools


class SnapshotReconciler:
    """Watches the space of a pool for as long as this node has snapshots in it."""

    name = "backup_snapshots"
    watched_tables = ("disk_kept", own_vm_columns("node"), *own_vms("backup_run"))
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._problems: dict[str, str] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. A pool that does not answer is asked again; the reconciler of its kind reports it."""
        context, has_snapshots = self._context, False
        for pool, wanted in (await context.read(lambda reader: _load(reader, context))).items():
            try:
                has_snapshots |= await queue.ask_pool(
                    pool, partial(context.host.disk_exports.trim_snapshots, pool, wanted)
                )
                self._problems.pop(pool, None)
            except HostError as error:
                if self._problems.get(pool) != error.code:
                    context.log.info("backup.snapshots-wait", pool=pool, code=error.code, detail=error.detail)
                self._problems[pool], has_snapshots = error.code, True
        return _WATCH_S if has_snapshots else None
