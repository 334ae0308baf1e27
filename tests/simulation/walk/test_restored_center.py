"""The center is restored from a backup that is older than its hosts. Nothing is deleted, reverted or started twice.

``settle`` compares each disk with what its guest wrote last, and each host with the cluster's lists.
"""

import pytest

from tests.simulation.walk import join
from tests.simulation.walk.restore import back_up, lose_cluster, restore
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_reprotection import protect_with_third_host, roles, state_of
from tests.simulation.walk.test_returning_copies import remove
from tests.support.fake_network import open_taps

SMALL = {"image": "linux", "memory_mb": 512, "disk_gb": 10}


def soak(value):
    return pytest.param(value, marks=pytest.mark.soak)


async def bring_back(run, backup, hosts, first, *others):
    await restore(run, backup, *hosts[first])
    await run.do("wait", seconds=20)
    for name in others:
        await let_join(run, hosts, name)


async def let_join(run, hosts, name):
    node, exported = hosts[name]
    await join.join(run.world, node, run.cluster, exported, imports=2)
    await run.do("wait", seconds=20)


async def confirm(run):
    assert await run.do("ConfirmRestore", confirm=True) == ""
    await run.do("wait", seconds=20)


def status(run):
    return run.cluster.query("ShowRestore")


def guests(run, vm):
    return [node.name for node in run.world.nodes if vm in node.host.running_vms()]


def stopped(run):
    return {vm.name: vm.at_confirmation for vm in status(run).stopped}


def test_changes_since_the_backup_stay_as_the_hosts_have_them():
    async def sequence(run):
        for name in ("deleted", "moved", "reverted"):
            await step(run, "CreateVm", name=name, node="h1", **SMALL)
        await step(run, "CreateSnapshot", vm="reverted", name="first")
        assert await run.do("RevertSnapshot", vm="reverted", snapshot="first") == ""
        backup = back_up(run)  # with the revert still to do
        await run.settle()
        await step(run, "DestroyVm", vm="deleted", purge=True, force=True)
        await step(run, "MigrateVm", vm="moved", target="h2")
        await step(run, "CreateVm", name="new", node="h2", **SMALL)
        await step(run, "CreateSnapshot", vm="web", name="later")
        before = {vm.name: (vm.id, vm.node, vm.nics[0].address) for vm in run.cluster.vms()}
        await bring_back(run, backup, lose_cluster(run), "h1", "h2")
        assert {vm.name: (vm.id, vm.node, vm.nics[0].address) for vm in run.cluster.vms()} == before
        assert [vm.name for vm in status(run).missing] == ["deleted"]
        changes = {vm.name: vm.changes for vm in status(run).changed}
        assert (changes["moved"], changes["new"]) == ("moved modified", "new")
        assert [each.name for each in run.cluster.list("ListSnapshots", vm=before["web"][0])] == ["later"]
        await confirm(run)

    run_sequence(sequence)


def test_deletions_that_waited_in_the_backup_and_were_taken_back_delete_nothing():
    async def sequence(run):
        await run.do("cut_power", node="h1", seconds=60)
        assert await run.do("DestroyVm", vm="web", purge=True, force=True) == ""
        backup = back_up(run)
        await step(run, "StartVm", vm="web")
        await bring_back(run, backup, lose_cluster(run), "h2", "h1")
        assert guests(run, run.find_vm("web").id) == ["h1"]

    run_sequence(sequence)


def test_vms_of_a_host_that_has_rebooted_start_only_at_the_confirmation():
    async def sequence(run):
        for name in ("off", "shut-down", "kept-off"):
            await step(run, "CreateVm", name=name, node="h1", **SMALL)
        await step(run, "StopVm", vm="off")
        await run.do("end_guest", vm="shut-down", reason="shutdown")
        await run.settle()
        backup, hosts = back_up(run), lose_cluster(run)
        hosts["h1"][0].lose_power()
        await bring_back(run, backup, hosts, "h1", "h2")
        await run.do("wait", seconds=120)
        assert hosts["h1"][0].host.running_vms() == []
        assert await run.do("StopVm", vm="kept-off") == ""
        assert stopped(run) == {"web": "starts"}
        await confirm(run)
        assert hosts["h1"][0].host.running_vms() == [run.find_vm("web").id]

    run_sequence(sequence)


@pytest.mark.parametrize("order", [("h2", "h3", "h1"), soak(("h1", "h2", "h3")), soak(("h3", "h2", "h1"))])
def test_protected_vm_keeps_running_and_gets_both_copies_back(order):
    async def sequence(run):
        backup = back_up(run)  # the VM is not replicated yet
        await protect_with_third_host(run)
        await step(run, "SetPriority", vm="web", priority=7)
        vm, hosts = run.find_vm("web"), lose_cluster(run)
        owner = hosts["h1"][0].host
        await bring_back(run, backup, hosts, order[0])
        for name in order[1:]:
            owner.write(vm.disks[0].path, owner.read(vm.disks[0].path))  # raises if DRBD has suspended the writes
            assert open_taps(owner.state, owner.frame_filter, vm.id)
            await let_join(run, hosts, name)
        await run.settle()
        assert (roles(run), guests(run, vm.id)) == ({"h1": "primary", "h2": "secondary"}, ["h1"])
        assert run.cluster.list("ListDisks") == []
        assert run.cluster.engine.rows("SELECT priority FROM ha_vm") == [{"priority": 7}]
        await confirm(run)
        await step(run, "ArmHa")
        await step(run, "wait", seconds=10)
        assert state_of(run) == "protected"
        await step(run, "cause_failover", vm="web")
        assert guests(run, vm.id) == ["h2"]

    run_sequence(sequence)


async def fail_over_after_backup(run, *, old_guest_runs):
    """Returns the backup and the hosts. The database of h1 still has the VM, which runs on h2."""
    await protect_with_third_host(run, replace_after="off")
    backup, old = back_up(run), run.cluster.node("h1")
    exported = join.detach(old)
    if old_guest_runs:
        old._guard.kill()  # its programs hang
        old._guard, old.off_since_s = None, run.world.now_s
    else:
        old.lose_power()
    await run.do("wait", seconds=60)
    assert run.find_vm("web").node == "h2"
    run.markers._write_disks(run.cluster.node("h2").host, run.find_vm("web"))
    return backup, lose_cluster(run, {"h1": exported})


@pytest.mark.parametrize("old_guest_runs", [True, soak(False)])
@pytest.mark.parametrize("order", [("h1", "h2", "h3"), ("h2", "h1", "h3")])
def test_vm_that_two_hosts_bring_stays_where_it_was_taken_over(order, old_guest_runs):
    async def sequence(run):
        backup, hosts = await fail_over_after_backup(run, old_guest_runs=old_guest_runs)
        await bring_back(run, backup, hosts, *order)
        await confirm(run)
        vm = run.find_vm("web")
        assert (vm.node, guests(run, vm.id)) == ("h2", ["h2"])
        assert [(each.changes, each.other_node) for each in status(run).changed] == [("moved modified twice", "h1")]
        if any(copy.connection != "connected" for copy in run.cluster.list("ListReplicas")):
            assert await run.do("RecoverReplicas", vm="web", discard="h1") == ""
        await run.settle()
        assert roles(run) == {"h1": "secondary", "h2": "primary"}
        await step(run, "MigrateVm", vm="web", target="h1")

    run_sequence(sequence)


def test_old_copy_is_neither_used_nor_started_while_the_other_host_is_absent():
    async def sequence(run):
        backup, hosts = await fail_over_after_backup(run, old_guest_runs=False)
        await bring_back(run, backup, hosts, "h1", "h3")
        await confirm(run)
        await run.do("wait", seconds=200)
        assert (stopped(run), guests(run, run.find_vm("web").id)) == ({"web": "copy-absent"}, ["h2"])
        assert run.cluster.engine.rows("SELECT is_primary FROM replica_found") == [{"is_primary": 0}]
        await let_join(run, hosts, "h2")
        assert run.find_vm("web").node == "h2"

    run_sequence(sequence)


@pytest.mark.parametrize("order", [("h1", "h2"), ("h2", "h1")])
def test_vm_that_the_source_of_its_migration_still_has_stays_on_the_target(order):
    async def sequence(run):
        backup, source = back_up(run), run.cluster.node("h1")
        exported = join.detach(source)
        source.start()
        await step(run, "MigrateVm", vm="web", target="h2")
        vm, hosts = run.find_vm("web"), lose_cluster(run, {"h1": exported})
        content = hosts["h2"][0].host.read(vm.disks[0].path)
        await bring_back(run, backup, hosts, *order)
        await confirm(run)
        assert (run.find_vm("web").node, guests(run, vm.id)) == ("h2", ["h2"])
        assert hosts["h2"][0].host.read(vm.disks[0].path) == content
        assert vm.id not in source.host.state.section("domains")

    run_sequence(sequence, settles=False)


def test_copy_that_was_replaced_is_retained_and_never_overwritten():
    async def sequence(run):
        await protect_with_third_host(run, replace_after="off")
        backup, old, lost = back_up(run), run.cluster.node("h2"), run.cluster.node("h3")
        exported = join.detach(old)
        await run.do("cut_power", node="h2", seconds=60)
        assert await run.do("PrepareVm", vm="web", target="h3") == ""
        await run.do("wait", seconds=60)
        await bring_back(run, backup, lose_cluster(run, {"h2": exported}), "h2", "h1")
        remove(run, lost, lost=True)
        assert (roles(run), [disk.node for disk in run.cluster.list("ListDisks")]) == ({"h1": "primary"}, ["h2"])
        assert await run.do("PrepareVm", vm="web", target="h2") == "replica-leftover"
        await step(run, "DeleteDisk", disk=run.cluster.list("ListDisks")[0].id)
        await step(run, "PrepareVm", vm="web", target="h2")
        assert roles(run) == {"h1": "primary", "h2": "secondary"}

    run_sequence(sequence, settles=False)


def test_networks_pools_plans_and_groups_from_after_the_backup_come_with_their_vms():
    async def sequence(run):
        rules = [{"protocol": "tcp", "ports": "22"}]
        await step(run, "AddNetwork", name="lan", bridge="br0", cidr="10.1.0.0/24")
        await step(run, "SetGroup", name="old", rules=rules)
        backup = back_up(run)
        await step(run, "RemoveNetwork", network="lan")
        await step(run, "AddNetwork", name="lan", bridge="br0", cidr="10.2.0.0/24")
        await step(run, "AddPool", name="fast", path="/srv/fast")
        await step(run, "AddPlan", name="small", vcpu=1, memory_mb=512)
        await step(run, "SetGroup", name="old", rules=[])
        await step(run, "SetGroup", name="admins", rules=[])
        await step(run, "SetGroup", name="new", rules=[{**rules[0], "source": "group:admins"}])
        await step(run, "CreateVm", name="db", node="h1", image="linux", plan="small", network="lan", pool="fast")
        await step(run, "SetFirewall", vm="db", groups=["old", "new"])
        await bring_back(run, backup, lose_cluster(run), "h1", "h2")
        groups = {group.name: (group.vms, len(group.rules)) for group in run.cluster.list("ListGroups")}
        assert groups == {"old": (["db"], 1), "new": (["db"], 1), "admins": ([], 0)}
        assert run.find_vm("db").nics[0].address.startswith("10.2.")
        assert "small" in [plan.name for plan in run.cluster.list("ListPlans")]
        settings = [(each.kind, each.name) for each in status(run).settings]
        assert settings == [("network", "lan"), ("security-group", "old")]

    run_sequence(sequence)
