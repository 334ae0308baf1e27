"""Backups of running VMs that learn their changes from real Ceph. Each is compared with its disk."""

from __future__ import annotations

import pytest

from tests.drivers.ceph_hosts import CephDisk
from tests.support.backed_up_disk import WITH_GUEST, mib, removed_afterwards
from tests.support.lab.ceph import in_network_of
from tests.support.lab.ceph_guests import POOL, ceph_lab, connected

pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture(scope="module")
def lab():
    with ceph_lab(2) as lab, in_network_of(lab.hosts[0].pid):
        for host in lab.hosts:
            host.root.chmod(0o711)
        yield lab


@pytest.fixture
async def disk(lab):
    async with connected(lab.ceph, lab.hosts[0]) as drivers:
        disk = CephDisk(drivers, lab.ceph, lab.hosts[0].root)
        await disk.create()
        yield disk


@pytest.mark.parametrize("scenario", WITH_GUEST)
async def test_running_vm(disk, scenario):
    """Fails if the scenario does."""
    async with removed_afterwards(disk):
        await scenario(disk)


async def test_changes_outlast_a_failover_during_a_backup(lab, disk):
    await disk.start()
    await disk.back_up()
    await disk.as_guest("write -P 1 4M 4k", "flush")
    await disk.begin("interrupted", None)
    await disk.as_guest("write -P 2 8M 4k", "flush")
    failed = disk.drivers
    async with connected(lab.ceph, lab.hosts[1]) as disk.drivers:
        await disk.drivers.shared_pools.fence(POOL, failed.recorded, [disk.path])
        disk.folder = lab.hosts[1].root
        await disk.start()
        await disk.as_guest("write -P 3 12M 4k")
        assert await disk.back_up() == mib(4, 8, 12), disk.problem
        await disk.trim("near")
        assert len(await disk.snapshots()) == 1
