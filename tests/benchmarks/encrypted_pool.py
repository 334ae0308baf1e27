"""Writes to a volume in an encrypted pool, beside one in a thin pool on LUKS that was set up by hand with the defaults.

Both are in one emulated host, whose processor limits them. So only their ratio says something.
"""

from __future__ import annotations

import asyncio
import re
import subprocess
import sys
from itertools import cycle, islice
from statistics import median

from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.core.storage.pool_disks import DiskOrder, path_of
from girginosvm.core.storage.pool_keys import ClusterKeys, new_key
from girginosvm.hypervisor.pool_disks import inventory
from girginosvm.hypervisor.pool_disks.driver import HostPoolDisks
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes
from tests.benchmarks.result_table import format_range, print_row, ratio
from tests.support.lab.kernel_host import DATA_DISKS, KernelHosts
from tests.support.lab.lab_node import CHECKOUT

RUNS = 9
VOLUME_MIB = 16
# The size of a write, how many are sent at once, and how many in a run.
WRITES = ((4096, 1, 1000), (4096, 16, 2000), (MIB, 4, 32))
OURS, BY_HAND = "/dev/gvm-safe/0194a1b2-7c3d-7e4f-8a5b-6c7d8e9f0a1b-0", "/dev/hand/disk"
# The derivation of the key costs time only when the disk is unlocked.
_SET_UP_BY_HAND = f"""
head -c 32 /dev/urandom >/run/key
cryptsetup luksFormat -q --pbkdf pbkdf2 --pbkdf-force-iterations 1000 {DATA_DISKS[1]} /run/key
cryptsetup open --key-file /run/key {DATA_DISKS[1]} hand
vgcreate hand /dev/mapper/hand
lvcreate --thin --extents 90%FREE --virtualsize {VOLUME_MIB}m --name disk hand/thin
for volume in {OURS} {BY_HAND}; do dd if=/dev/zero of=$volume bs=1M count={VOLUME_MIB} oflag=direct; done"""


def measure() -> None:
    subprocess.run([CHECKOUT / "build/target/run.sh", "python", "-m", __name__], cwd=CHECKOUT, check=True)


def _measure_in_target_system() -> None:
    """QEMU's block layer writes with the options of a guest's disk."""
    with KernelHosts(1, data_gib=1) as hosts:
        (host,) = hosts.hosts
        host.run("env", f"PYTHONPATH={CHECKOUT}", sys.executable, "-m", __spec__.name, "create", timeout=300)
        host.run("sh", "-ec", _SET_UP_BY_HAND, timeout=300)
        for size, depth, count in WRITES:
            rates: dict[str, list[float]] = {OURS: [], BY_HAND: []}
            options = f"-w -f raw -t none -i native -s {size} -d {depth} -c {count}".split()
            for path in islice(cycle((OURS, BY_HAND, BY_HAND, OURS)), 2 * RUNS):  # neither is always the first
                seconds = re.findall(r"in ([\d.]+) seconds", host.run("qemu-img", "bench", *options, path).stdout)[0]
                rates[path].append(count * size / MIB / float(seconds))
            ours, by_hand = rates.values()
            comparison = f"LUKS by hand: {format_range(by_hand, 'MiB/s')}; {ratio(median(ours), median(by_hand))}"
            label = f"encrypted pool: writes of {size // 1024} KiB, {depth} at once"
            print_row(label, format_range(ours, "MiB/s"), comparison)


async def _create_pool() -> None:
    (disk,) = (each.id for each in inventory.list_devices() if each.serial == "data1")
    await HostPoolDisks().build(DiskOrder("safe", (disk,), "one", ClusterKeys(pool="safe", keys=(new_key(),))), {})
    await LvmVolumes().ensure(VolumeSpec(path=OURS, format="raw", size_bytes=VOLUME_MIB * MIB, pool=path_of("safe")))


if __name__ == "__main__":
    if sys.argv[1:] == ["create"]:
        asyncio.run(_create_pool())
    else:
        _measure_in_target_system()
