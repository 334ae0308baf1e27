"""A retained disk is copied through real DRBD to a disk that no guest has yet."""

import sys

import pytest
from msgspec.structs import replace

from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk
from tests.drivers.drbd_hosts import DrbdReplicaHosts
from tests.drivers.replica_hosts import DISK_BYTES
from tests.drivers.test_replica_disks import create_written, repeat_until_true, set_disks
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.lab_node import CHECKOUT

pytestmark = [pytest.mark.lab, pytest.mark.soak]

COPY = """import asyncio, sys
from girginosvm.hypervisor.storage.disk_reuse import DiskSpec, copy
asyncio.run(copy(DiskSpec(sys.argv[1], "raw", ""), DiskSpec(sys.argv[2], "raw", ""), int(sys.argv[3])))"""


async def test_former_backing_file_reaches_the_other_host_without_its_metadata() -> None:
    with KernelHosts(2) as machines:
        hosts = DrbdReplicaHosts(machines)
        specs, one, other = await create_written(hosts, "marker"), hosts.first, hosts.second
        vm, old = specs[0].vm, specs[0].disks[0]
        new = ReplicaDisk(1, old.minor + 100, f"{hosts.directory}/{vm}-1.raw", DISK_BYTES)
        for host in (one, other):
            await host.create_volume(new.backing, backing_bytes(DISK_BYTES))
        await set_disks(hosts, specs, old, replace(new, is_spare=True))
        await repeat_until_true(lambda: one.replicas.activate_disk(vm, 1))
        arguments = (old.backing, f"/dev/drbd{new.minor}", str(DISK_BYTES))
        one.machine.run("env", f"PYTHONPATH={CHECKOUT}", sys.executable, "-c", COPY, *arguments)
        assert await one.replicas.activate_disk(vm, 1)
        assert other.machine.run("head", "-c6", new.backing).stdout == "marker"
