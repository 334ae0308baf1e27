"""Watches the space for what a guest overwrites during its backup. When that runs out, the guest's writes fail."""

from __future__ import annotations

import asyncio
from typing import Final, NoReturn

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import Pool, find_pool_by_name
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.defaults.resolver import cluster_defaults
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.state.reader import Reader

INTERVAL_S: Final = 1.0
# Stays free also in a pool without a reserve.
MIN_FREE_BYTES: Final = 256 * MIB
# Noticing a shortage and ending the export may take so many intervals, in which the guest continues to write.
_INTERVALS_TO_STOP: Final = 5


def scratch_pool(reader: Reader, vm: str) -> Pool:
    """Return the first directory among the pools of a VM's disks, the default pool, and all others.

    Local ones come first: a node that fails would leave its files in a shared pool.
    """
    pools = [get_pool(reader, disk.pool) for disk in disks_of(reader, vm)]
    pools += filter(None, [find_pool_by_name(reader, cluster_defaults(reader).pool)])
    pools += reader.load(Pool, "SELECT * FROM pool ORDER BY name")
    for pool in sorted(pools, key=lambda each: each.kind.reach != "node"):
        if pool.kind.holds_files:
            return pool
    raise HostError("pool-missing", phrase("a backup needs a storage pool that is a directory"))


def is_short_of_space(facts: PoolFacts, reserve_percent: int, growth_bytes: int, first_free_bytes: int) -> bool:
    """Whether scratch files that have grown by so much in one interval would soon use the reserve of their pool.

    Half of what was free at the beginning may always be used, so that the VMs of a full pool still get backups."""
    reserve_bytes = min(facts.capacity_bytes * reserve_percent // 100, first_free_bytes // 2)
    return facts.free_bytes - _INTERVALS_TO_STOP * growth_bytes < max(reserve_bytes, MIN_FREE_BYTES)


async def watch_scratch(context: NodeContext, vm: str, pool: Pool) -> NoReturn:
    """Raise HostError when the pool gets too full for the export of a running VM, or if the export was interrupted."""
    used_bytes = first_free_bytes = 0
    while True:
        before = used_bytes
        try:
            used_bytes = await context.host.disk_exports.scratch_bytes(vm)
        except HostError as error:
            if error.code == "disk-export-failed":  # after others, such as a restart of libvirt, it continues
                raise
        facts = await context.host.volumes.facts(context.host_path(pool.path))
        first_free_bytes, growth_bytes = first_free_bytes or facts.free_bytes, max(0, used_bytes - before)
        if facts.capacity_bytes and is_short_of_space(facts, pool.reserve_percent, growth_bytes, first_free_bytes):
            detail = phrase(
                "the backup was stopped: pool {pool} has too little free space for what the guest overwrites meanwhile",
                pool=pool.name,
            )
            raise HostError("backup-scratch-full", detail)
        await asyncio.sleep(INTERVAL_S)
