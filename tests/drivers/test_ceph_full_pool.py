"""A real QEMU and a full pool on real Ceph."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator

import pytest

from girginosvm.core.errors import HostError
from tests.drivers.domain_drivers import wait_until
from tests.support.lab.ceph import Ceph, in_network_of
from tests.support.lab.ceph_guests import POOL, CephHost, CephLab, connected, wait_for_writes
from tests.support.lab.cluster import LabCluster

pytestmark = [pytest.mark.lab, pytest.mark.soak]


@pytest.fixture
def lab() -> Iterator[CephLab]:
    """Only a Ceph with a manager enforces quotas."""
    with LabCluster(1) as cluster, Ceph(cluster.switch) as ceph:
        lab = CephLab(ceph, list(cluster.hosts.values()))
        with in_network_of(lab.hosts[0].pid):
            yield lab


@pytest.fixture
async def host(lab: CephLab) -> AsyncIterator[CephHost]:
    async with connected(lab.ceph, lab.hosts[0]) as host:
        yield host


async def test_start_in_a_full_pool_is_refused_before_qemu_waits_for_it(lab: CephLab, host: CephHost) -> None:
    spec = host.spec(disk := await host.new_disk(counts=True))
    await host.domains.define(spec)

    async def set_quota(objects: int) -> None:
        async def has_effect() -> bool:
            return (await host.shared_pools.probe(POOL)).is_full == bool(objects)

        lab.ceph.command("osd pool set-quota", pool="vms", field="max_objects", val=str(objects))
        await wait_until(has_effect, "the quota", seconds=90)

    try:
        await set_quota(1)
        with pytest.raises(HostError, match="storage pool ceph is full"):
            await host.domains.start(spec.id, generation=1)
        assert (host.lab_host.qemu_pids(), await host.addresses(disk)) == ([], set())
    finally:
        await set_quota(0)
    await host.domains.start(spec.id, generation=1)
    await wait_for_writes(spec)
