"""Tenants get their VMs in an offered pool on Ceph or NFS, within their quota and the space of the pool."""

import pytest

from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import NODE
from tests.support.shared_pools import CEPH, NFS, add_shared_pool, report_shared_pool


@pytest.fixture(params=[CEPH, NFS], ids=["ceph", "nfs"])
def pool(request, new_hosting):
    pool = add_shared_pool(new_hosting.engine, "hidden-pool", request.param)
    new_hosting.run(AddOffers(pools=(pool,), customer=new_hosting.acme))
    return pool


async def create(client, customer, name):
    """Ask for a VM with a disk of 2 GiB."""
    choices = {kind: f"{customer}-{kind}" for kind in ("plan", "image", "network")}
    return await client.send("POST", "/v1/vms", {"name": name, **choices})


def vms_in(hosting, pool):
    return hosting.engine.reader.column("SELECT name FROM vm JOIN vm_disk d ON d.vm = id WHERE pool = ?", (pool,))


async def test_offer_and_quota_apply_to_a_shared_pool_and_its_retained_disks(new_hosting, pool):
    hosting = new_hosting
    hosting.run(SetQuota(customer=hosting.acme, disk_gb=5))  # it already has a VM with 2 GiB
    await create(hosting.ada, "acme", "first")
    await create(hosting.bob, "beta", "other")
    assert hosting.id("vm", "other")
    assert vms_in(hosting, pool) == ["first"]
    assert (await create(hosting.ada, "acme", "second")).code == "quota-exceeded"
    hosting.run(DestroyVm(vm=hosting.id("vm", "first"), force=True))
    hosting.report(hosting.id("vm", "first"), "gone")
    assert (vms_in(hosting, pool), (await create(hosting.ada, "acme", "second")).code) == ([], "quota-exceeded")


async def test_full_or_lost_pool_is_refused_without_its_name(new_hosting, pool):
    for report, code in (({"free_gb": 1}, "capacity-short"), ({"problem": "hidden-pool is away"}, "request-failed")):
        report_shared_pool(new_hosting.engine, pool, NODE, **report)
        answer = await create(new_hosting.ada, "acme", "first")
        assert (answer.code, "hidden-pool" in repr(answer), vms_in(new_hosting, pool)) == (code, False, [])


@pytest.mark.parametrize("is_own_pool_offered", [False, True])
async def test_restore_as_a_new_vm_keeps_to_the_offered_pools(new_hosting, pool, is_own_pool_offered):
    hosting = new_hosting
    if is_own_pool_offered:
        hosting.run(AddOffers(pools=(hosting.id("pool", "default"),)))
    answer = await hosting.ada.send("POST", f"/v1/backups/{hosting.back_up(hosting.vm)}/restore", {"name": "copy"})
    assert (answer.code, vms_in(hosting, pool)) == ("", [] if is_own_pool_offered else ["copy"])
