"""As a program in a virtual host: creates an encrypted and a plain pool with a volume each, or unlocks the first."""

from __future__ import annotations

import asyncio
import sys

from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.pool_disks import DiskOrder, path_of
from girginosvm.core.storage.pool_keys import ClusterKeys, new_key
from girginosvm.hypervisor.pool_disks.driver import HostPoolDisks
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes

VOLUMES = {pool: f"/dev/gvm-{pool}/0194a1b2-7c3d-7e4f-8a5b-6c7d8e9f0a1b-0" for pool in ("safe", "plain")}


async def create() -> None:
    for pool, disk, keys in (("safe", "data1", ClusterKeys(pool="safe", keys=(new_key(),))), ("plain", "data2", None)):
        await HostPoolDisks().build(DiskOrder(pool, (disk,), "one", keys), {})
        await LvmVolumes().ensure(VolumeSpec(path=VOLUMES[pool], format="raw", size_bytes=MIB, pool=path_of(pool)))


async def unlock() -> None:
    state = await HostPoolDisks().unlock(ClusterKeys(pool="safe"))
    print(state.host_key, state.is_ready)


if __name__ == "__main__":
    asyncio.run({"create": create, "unlock": unlock}[sys.argv[1]]())
