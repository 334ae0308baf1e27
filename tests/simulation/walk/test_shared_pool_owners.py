"""Removals, joins, recoveries and restores never delete a shared disk, or give it to a second guest."""

import pytest

from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.customer_end.plan import RETRY_MS
from tests.simulation.walk import join
from tests.simulation.walk.pool_requests import (
    ask,
    connections,
    create_pool,
    create_vm,
    recover,
    refusal,
    servers,
    shown,
)
from tests.simulation.walk.restore import back_up, lose_cluster, restore
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_migrations import until
from tests.simulation.walk.test_restored_center import bring_back, confirm, guests, let_join, soak
from tests.simulation.walk.test_shared_pools import failed

both_kinds = pytest.mark.parametrize("kind", ["ceph", soak("nfs")])


def stored(run):
    return set(run.world.storage.section("volumes"))


async def create_vm_that_no_node_can_take(run, kind):
    """The VM "db" on h2 leaves the list with that node, since h1 gets no VMs. Returns the path of its disk."""
    path = await create_vm(run, kind)
    await step(run, "CordonNode", node="h1")
    return path


@both_kinds
def test_retained_disks_outlive_their_node(kind):
    async def sequence(run):
        await create_pool(run, kind)
        for name in ("one", "two"):
            await create_vm(run, kind, name)
            await step(run, "DestroyVm", vm=name, force=True)
        deleted, kept = run.cluster.list("ListDisks")
        await run.do("cut_power", node="h2", seconds=7)
        assert await run.do("DeleteDisk", disk=deleted.id) == ""
        await run.do("wait", seconds=3)
        assert stored(run) == {kept.path}
        await step(run, "RemoveMember", member="h2")
        assert shown(run, kind).booked_bytes == 10 * 2**30
        await step(run, "AttachDisk", vm="web", disk=kept.id)
        assert run.find_vm("web").disks[1].path == kept.path

    run_sequence(sequence)


@both_kinds
def test_orphan_is_deleted_only_by_an_administrator(kind):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm_that_no_node_can_take(run, kind)
        assert (await refusal(ask(run, "RetainOrphan", path=path))).code == "disk-taken"
        await run.do("cut_power", node="h2", seconds=7)
        assert await run.do("RemoveMember", member="h2", lost=True) == ""
        run.cluster.engine.run(REGISTRY.commands["ForgetDisk"](disk=run.cluster.list("ListDisks")[0].id))
        assert (await refusal(ask(run, "RetainOrphan", path=path))).code == "pool-has-clients"
        await run.do("wait", seconds=130)
        assert ([each.path for each in shown(run, kind).shared.orphans], stored(run)) == ([path], {path})
        assert (await refusal(ask(run, "RetainOrphan", path=f"{path}1"))).code == "disk-missing"
        disk = (await ask(run, "RetainOrphan", path=path))["disk"]
        assert await run.do("DeleteDisk", disk=disk) == ""
        await run.do("wait", seconds=3)
        assert (shown(run, kind).shared.orphans, stored(run)) == ([], set())

    run_sequence(sequence, settles=False)


@both_kinds
def test_end_of_a_customer_deletes_the_disks_of_a_vm_that_was_lost_with_its_node(kind):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm_that_no_node_can_take(run, kind)
        assert await run.do("CreateCustomer", name="acme", email="ops@acme.io") == ""
        await step(run, "ChangeVm", vm="db", project="acme")
        await run.do("cut_power", node="h2", seconds=7)
        assert await run.do("RemoveMember", member="h2", lost=True) == ""
        assert [(disk.path, disk.project) for disk in run.cluster.list("ListDisks")] == [(path, "acme")]
        assert shown(run, kind).booked_bytes == 10 * 2**30
        assert await run.do("EndCustomer", customer="acme") == ""
        await until(run, lambda: not run.cluster.list("ListCustomers"), RETRY_MS / 1000 + 120)  # NFS refuses at first
        assert stored(run) == set()

    run_sequence(sequence, settles=False)


@pytest.mark.soak
@pytest.mark.parametrize("kind", ["ceph", "nfs"])
def test_host_that_was_declared_lost_takes_its_retained_disk_back_when_it_joins(kind):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm_that_no_node_can_take(run, kind)
        node = run.cluster.node("h2")
        exported = join.detach(node)
        run.cluster.engine.run(REGISTRY.commands["RemoveMember"](member=node.id, lost=True))
        run.cluster.nodes.remove(node)
        assert [disk.path for disk in run.cluster.list("ListDisks")] == [path]
        await let_join(run, {"h2": (node, exported)}, "h2")
        assert (run.find_vm("db").disks[0].path, run.cluster.list("ListDisks")) == (path, [])
        assert shown(run, kind).booked_bytes == 10 * 2**30

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_retained_disk_on_nfs_is_not_deleted_while_a_host_has_it_open():
    async def sequence(run):
        await create_pool(run, "nfs")
        path = await create_vm(run, "nfs")
        await step(run, "DestroyVm", vm="db", force=True)
        with servers(run) as fake:
            fake.lock_file(fake.open("198.51.100.9", "guest", path))
        assert await run.do("DeleteDisk", disk=path) == ""
        await run.do("wait", seconds=3)
        assert (stored(run), failed(run)) == ({path}, [("disk.delete", "disk-locked")])

    run_sequence(sequence, settles=False)


@pytest.mark.soak
def test_only_a_client_that_is_not_recorded_is_reported():
    async def sequence(run):
        await create_pool(run, "ceph")
        path = await create_vm(run, "ceph")
        with servers(run) as fake:
            address = fake.open("198.51.100.9", "stranger", path)
        await run.do("wait", seconds=130)
        assert [vars(each) for each in shown(run, "ceph").shared.unknown_clients] == [
            {"path": path, "address": address}
        ]

    run_sequence(sequence, settles=False)


@pytest.mark.parametrize("kind", [soak("ceph"), "nfs"])
def test_after_a_recovery_nothing_starts_or_is_deleted_before_the_claim(kind):
    async def sequence(run):
        await create_pool(run, kind)
        paths = {name: await create_vm(run, kind, name, "h1") for name in ("runs", "off", "doomed", "retained")}
        await step(run, "CreateSnapshot", vm="runs", name="first")
        await step(run, "StopVm", vm="off", force=True)
        await step(run, "DestroyVm", vm="retained", force=True)
        node, off = run.cluster.nodes[0], run.find_vm("off").id
        node.stop_agent()
        assert await run.do("DeleteDisk", disk=paths["retained"]) == ""
        assert await run.do("DestroyVm", vm="doomed", purge=True, force=True) == ""
        assert await run.do("DeleteSnapshot", vm="runs", snapshot="first") == ""
        assert await run.do("StartVm", vm="off") == ""
        recover(run, node)
        node.start()
        await run.do("wait", seconds=20)
        assert (stored(run), guests(run, off)) == (set(paths.values()), [])
        assert [each.name for each in run.cluster.list("ListSnapshots", vm=run.find_vm("runs").id)] == ["first"]
        assert (run.find_vm("off").problem.code, run.find_vm("runs").state) == ("pool-unclaimed", "running")
        await ask(run, "ClaimPool", kind)
        await run.do("wait", seconds=40)
        # The recovery has withdrawn the deletion of the VM, so the user repeats it.
        assert (stored(run), guests(run, off)) == ({paths["runs"], paths["off"], paths["doomed"]}, ["h1"])
        assert await run.do("DestroyVm", vm="doomed", purge=True, force=True) == ""
        await run.do("wait", seconds=5)
        assert stored(run) == {paths["runs"], paths["off"]}
        assert run.cluster.list("ListSnapshots", vm=run.find_vm("runs").id) == []

    run_sequence(sequence, settles=False, node_count=1)


@both_kinds
def test_restored_center_gets_the_pool_only_when_all_guests_are_back(kind):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm(run, kind)
        backup = back_up(run)
        later = await create_vm(run, kind, "later")
        hosts = lose_cluster(run)
        await bring_back(run, backup, hosts, "h1")
        problem = await refusal(ask(run, "ClaimPool", kind))
        assert (problem.code, path in problem.detail, later in problem.detail) == ("pool-has-clients", True, True)
        assert (await refusal(ask(run, "RetainOrphan", path=path))).code == "pool-unclaimed"
        await let_join(run, hosts, "h2")
        await ask(run, "ClaimPool", kind)
        await confirm(run)
        assert [guests(run, run.find_vm(name).id) for name in ("db", "later")] == [["h2"], ["h2"]]

    run_sequence(sequence)


@both_kinds
@pytest.mark.parametrize("order", [("h1", "h2"), soak(("h2", "h1"))])
def test_vm_that_two_hosts_bring_keeps_its_disk_and_none_is_retained(kind, order):
    async def sequence(run):
        await create_pool(run, kind)
        path = await create_vm(run, kind)
        backup, old = back_up(run), join.detach(run.cluster.node("h2"))
        run.cluster.node("h2").start()
        await run.settle()
        await step(run, "MigrateVm", vm="db", target="h1")
        run.cluster.node("h2").stop_agent()
        await bring_back(run, backup, lose_cluster(run, {"h2": old}), *order)
        await ask(run, "ClaimPool", kind)
        await confirm(run)
        assert (guests(run, run.find_vm("db").id), stored(run), run.cluster.list("ListDisks")) == (["h1"], {path}, [])

    run_sequence(sequence)


@pytest.mark.parametrize("kind", ["ceph", soak("nfs"), soak("lun")])
def test_joining_host_brings_its_pool_and_reaches_those_of_the_cluster(kind):
    async def sequence(run):
        await create_pool(run, "ceph", name="ours", ceph_pool="ours")
        await run.do("set_up_host")
        await step(run, "upload_image", node="h3", name="linux")
        await create_pool(run, kind)
        await until(run, lambda: shown(run, kind).reached_by == ["h3"])  # a LUN has to be claimed first
        await create_vm(run, kind, node="h3")
        await run.do("join_host")
        await run.do("wait", seconds=7)
        assert (shown(run, kind).health, shown(run, "ours").reached_by) == ("unclaimed", ["h1", "h2", "h3"])
        await ask(run, "ClaimPool", kind)
        await run.settle()
        await step(run, "MigrateVm", vm="db", target="h2")
        assert guests(run, run.find_vm("db").id) == ["h2"]

    run_sequence(sequence)


def test_claim_fences_the_unknown_guest_of_a_host_that_is_cut_off():
    async def sequence(run):
        await create_pool(run, "ceph")
        backup = back_up(run)
        path = await create_vm(run, "ceph")
        vm, driver = run.find_vm("db").id, run.cluster.node("h2").host.shared_pools
        driver.write(vm, path, "acknowledged")
        await run.do("cut_storage", node="h2", seconds=20)
        await bring_back(run, backup, lose_cluster(run), "h1")
        await ask(run, "ClaimPool", "ceph")
        driver.cut(is_cut=False)
        with pytest.raises(OSError) as caught:
            driver.write(vm, path, "late")
        assert not isinstance(caught.value, BlockingIOError)

    run_sequence(sequence, settles=False)


def test_rehearsal_never_connects():
    async def sequence(run):
        await create_pool(run, "ceph")
        backup, (node, exported) = back_up(run), lose_cluster(run)["h1"]
        await node.host.shared_pools.disconnect("rbd:ceph")
        await restore(run, backup, node, exported)
        await node.propose(REGISTRY.commands["RecordOrigin"](line_s=0, rehearsal=True))
        await run.do("wait", seconds=7)
        for request in (ask(run, "ClaimPool", "ceph"), ask(run, "CheckPool", "ceph"), create_pool(run, "nfs")):
            assert (await refusal(request)).code == "pool-rehearsal"
        assert await connections(run) == set()

    run_sequence(sequence, settles=False)


def test_restored_center_changes_nothing_on_a_lun_before_its_claim():
    async def sequence(run):
        await create_pool(run, "lun")
        await run.do("wait", seconds=6)
        await create_vm(run, "lun")
        backup, lun = back_up(run), run.cluster.node("h2").host.luns.link
        await create_vm(run, "lun", "later")
        hosts, before = lose_cluster(run), lun.read()
        await bring_back(run, backup, hosts, "h1", "h2")
        checked = await ask(run, "CheckPool", "lun")
        assert (checked.fence, checked.lun.paths, shown(run, "lun").health) == ("untried", [], "unclaimed")
        assert (lun.read().reservations, lun.read().notes) == (before.reservations, before.notes)
        await ask(run, "ClaimPool", "lun")
        await confirm(run)
        assert [guests(run, run.find_vm(name).id) for name in ("db", "later")] == [["h2"], ["h2"]]
        assert (shown(run, "lun").reached_by, lun.read().notes != before.notes) == (["h1", "h2"], True)

    run_sequence(sequence)
