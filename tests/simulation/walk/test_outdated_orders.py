"""A database that lacks later entries deletes nothing, and takes no host for another one of the same name."""

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.simulation.walk import join
from tests.simulation.walk.pool_requests import ask, create_pool, create_vm, recover, servers
from tests.simulation.walk.restore import back_up, install_host, lose_cluster, restore, restore_without_h2
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_backups import back_up as back_up_vm
from tests.simulation.walk.test_restored_center import confirm, guests, soak
from tests.simulation.walk.test_shared_pool_owners import both_kinds, stored


@both_kinds
def test_restored_center_keeps_a_disk_whose_deletion_was_taken_back_after_the_archive(kind):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm(run, kind, "mistake")
        await step(run, "DestroyVm", vm="mistake", force=True, purge_after="10m")
        archive = back_up(run)
        await create_vm(run, kind, "db")
        await step(run, "AttachDisk", vm="db", disk=run.cluster.list("ListDisks")[0].id)
        await run.do("wait", seconds=660)
        run.cluster.node("h2").host.shared_pools.write(run.find_vm("db").id, path, "today's orders")
        await restore_without_h2(run, archive, kind)
        await confirm(run)
        await run.do("wait", seconds=120)
        assert path in stored(run), "the disk of VM db was deleted"

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_restored_center_does_not_repeat_a_deletion_that_has_failed_after_the_archive():
    async def sequence(run):
        await create_pool(run, "nfs")
        path = await create_vm(run, "nfs", "mistake")
        await step(run, "DestroyVm", vm="mistake", force=True)
        with servers(run) as fake:
            reader = fake.open("198.51.100.9", "guest", path)
            fake.lock_file(reader)
        assert await run.do("DeleteDisk", disk=path) == ""
        archive = back_up(run)
        await run.do("wait", seconds=3)
        with servers(run) as fake:
            fake.close(reader, is_clean=True)
        await create_vm(run, "nfs", "db")
        await step(run, "AttachDisk", vm="db", disk=run.cluster.list("ListDisks")[0].id)
        await restore_without_h2(run, archive, "nfs")
        await confirm(run)
        assert (path in stored(run), [disk.state for disk in run.cluster.list("ListDisks")]) == (True, ["retained"])

    run_sequence(sequence, settles=False)


def test_recovered_cluster_ends_the_time_limits_of_retained_disks():
    """The entry that gave the disk to a VM may be among those that the surviving node lacks."""

    async def sequence(run):
        await create_pool(run, "ceph")
        path = await create_vm(run, "ceph", "mistake", "h1")
        await step(run, "DestroyVm", vm="mistake", force=True, purge_after="1m")
        recover(run, run.cluster.node("h1"))
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=130)
        assert path in stored(run)
        assert run.cluster.engine.rows("SELECT 1 FROM event WHERE kind = 'disk.deletions-withdrawn'")

    run_sequence(sequence, settles=False, node_count=1)


@pytest.mark.parametrize("purge", [True, soak(False)])
def test_recovered_cluster_does_not_carry_out_a_deletion_that_may_have_been_taken_back(purge):
    async def sequence(run):
        await run.do("stop_agent", node="h1", seconds=1)
        disks, h1 = run.find_vm("web").disks, run.cluster.node("h1")
        assert await run.do("DestroyVm", vm="web", force=True, purge=purge) == ""
        recover(run, h1)
        await run.do("start_agent", node="h1")
        await run.do("wait", seconds=30)
        assert (run.find_vm("web").state, run.find_vm("web").disks) == ("stopped", disks)
        assert run.cluster.engine.rows("SELECT state FROM operation WHERE kind = 'vm.destroy'") == [{"state": "failed"}]
        assert run.cluster.engine.event_texts("vm.deletion-withdrawn")
        assert await run.do("StartVm", vm="web") == ""
        await run.do("wait", seconds=5)
        assert run.find_vm("web").state == "running"
        assert await run.do("DestroyVm", vm="web", force=True, purge=purge) == ""
        await run.do("wait", seconds=5)
        assert run.find_vm("web") is None

    run_sequence(sequence, settles=False, node_count=1)


@pytest.mark.soak
def test_vm_of_a_lost_node_keeps_its_shared_disk_although_the_recovered_cluster_had_its_deletion():
    async def sequence(run):
        await create_pool(run, "ceph")
        path = await create_vm(run, "ceph")
        await run.do("cut_power", node="h2", seconds=7)
        assert await run.do("DestroyVm", vm="db", force=True, purge=True) == ""
        recover(run, run.cluster.node("h1"))
        await run.do("wait", seconds=35)
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=8)
        run.cluster.engine.run(RemoveMember(member=run.cluster.node("h2").id, lost=True))
        await run.do("wait", seconds=30)
        assert ([disk.path for disk in run.find_vm("db").disks], stored(run)) == ([path], {path})

    run_sequence(sequence, settles=False)


async def recover_without_h2(run):
    """The rack of h2 is cut off, and its guest keeps running. Returns the host with what its database has."""
    old = run.cluster.node("h2")
    exported = join.detach(old)
    old.off_since_s = run.world.now_s
    recover(run, run.cluster.node("h1"))
    await run.do("wait", seconds=35)
    await ask(run, "ClaimPool", "ceph")
    await run.do("wait", seconds=8)
    return old, exported


async def take_db_from_h2(run):
    await create_pool(run, "ceph")
    path = await create_vm(run, "ceph")
    run.cluster.node("h2").host.shared_pools.cut()
    old, exported = await recover_without_h2(run)
    assert await run.do("RecoverVm", vm="db") == ""
    await run.do("wait", seconds=20)
    run.cluster.node("h1").host.shared_pools.write(run.find_vm("db").id, path, "acknowledged on h1")
    run.cluster.nodes.remove(old)
    return old, exported, path


def test_new_host_with_the_name_of_a_lost_one_does_not_lift_its_fence():
    async def sequence(run):
        old, _, path = await take_db_from_h2(run)
        node, exported = await install_host(run, "h2")
        await join.join(run.world, node, run.cluster, exported)
        await run.do("wait", seconds=400)
        old.host.shared_pools.cut(is_cut=False)
        with pytest.raises(OSError):
            old.host.shared_pools.write(run.find_vm("db").id, path, "from the old guest")

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_fence_ends_when_the_lost_host_itself_has_returned_without_its_guest():
    async def sequence(run):
        old, exported, _ = await take_db_from_h2(run)
        old.off_since_s = None
        old.lose_power()
        old.host.shared_pools.cut(is_cut=False)
        await join.join(run.world, old, run.cluster, exported)
        await run.do("wait", seconds=400)
        assert not run.cluster.engine.rows("SELECT 1 FROM disk_client WHERE vm <> '' AND state <> 'open'")

    run_sequence(sequence, settles=False)


@pytest.mark.parametrize("interruptions", [1, soak(0)])
def test_guests_of_a_host_that_returns_after_the_claim_keep_their_disks(interruptions):
    async def sequence(run):
        await create_pool(run, "ceph")
        path, vm = await create_vm(run, "ceph"), run.find_vm("db").id
        old, exported = await recover_without_h2(run)
        for _ in range(interruptions):
            await join.admit(run.world, old, run.cluster, exported)
            await run.do("wait", seconds=40)
        await join.join(run.world, old, run.cluster, exported)
        await run.do("wait", seconds=40)
        old.host.shared_pools.write(vm, path, "still writes")
        assert guests(run, vm) == ["h2"]

    run_sequence(sequence, settles=False)


def test_new_host_that_restores_under_the_name_of_a_lost_one_fences_its_guests():
    """This guest has not written yet, so Ceph knows nothing of it once its host is cut off."""

    async def sequence(run):
        await create_pool(run, "ceph")
        assert await run.do("CreateVm", name="db", image="linux", node="h2", pool="ceph", memory_mb=512) == ""
        await run.do("wait", seconds=10)
        vm, old, archive = run.find_vm("db"), run.cluster.node("h2"), back_up(run)
        await run.do("cut_storage", node="h2", seconds=40)
        lose_cluster(run)
        await restore(run, archive, *await install_host(run, "h2"))
        await run.do("wait", seconds=10)
        await ask(run, "ClaimPool", "ceph")
        await run.do("wait", seconds=400)
        old.host.shared_pools.cut(is_cut=False)
        with pytest.raises(OSError) as caught:
            old.host.shared_pools.write(vm.id, vm.disks[0].path, "from the old guest")
        assert not isinstance(caught.value, BlockingIOError)

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_new_host_does_not_get_the_backups_on_the_disk_of_a_lost_one_with_its_name():
    async def sequence(run):
        await step(run, "add_destination", name="nas", shared=False)
        await back_up_vm(run, "web")
        lost, archive = run.cluster.node("h1").id, back_up(run)
        lose_cluster(run)
        await restore(run, archive, *await install_host(run, "h1"))
        assert run.cluster.engine.rows("SELECT node FROM vm_backup") == [{"node": lost}]

    run_sequence(sequence, settles=False)


def test_earlier_host_of_a_name_does_not_replace_the_vms_of_the_later_one():
    async def sequence(run):
        await step(run, "CreateVm", name="db", image="linux", node="h2", memory_mb=512)
        first = run.cluster.node("h2")
        exported = join.detach(first)
        first.start()
        await step(run, "MigrateVm", vm="db", target="h1")
        await step(run, "RemoveMember", member="h2")
        second, empty = await install_host(run, "h2")
        await join.join(run.world, second, run.cluster, empty)
        await run.do("wait", seconds=10)
        assert await run.do("MigrateVm", vm="db", target="h2") == ""
        await run.do("wait", seconds=30)
        second.lose_power()
        recover(run, run.cluster.node("h1"))
        with pytest.raises(Conflict, match="still has VMs on the lost node h2"):
            await join.join(run.world, first, run.cluster, exported)

    run_sequence(sequence, settles=False)
