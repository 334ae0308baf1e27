"""A host with replicated disks joins its cluster again, after it was removed. It has unmanaged VMs or volumes then."""

from girginosvm.features.cluster.membership.removal import RemoveMember
from tests.simulation.walk import join
from tests.simulation.walk.sequences import run_sequence, step
from tests.simulation.walk.test_reprotection import protect_with_third_host
from tests.support.fake_network import open_taps


def remove(run, node, **fields):
    """Remove a node from the cluster, and leave its host on."""
    request = run.audit.new_request("RemoveMember")
    run.cluster.engine.run(RemoveMember(member=node.id, **fields), actor=request.user, reason=request.reason)


def leftovers(node, vm):
    return (vm in node.host.state.section("replicas"), node.host.lease_files.spec(vm) is not None)


def test_old_guest_stays_without_network_and_its_copy_goes_when_it_has_ended():
    async def sequence(run):
        await protect_with_third_host(run)
        vm, node = run.find_vm("web").id, run.cluster.node("h1")
        exported = join.detach(node)
        node._guard.kill()  # its programs hang, and its guest goes on
        node._guard, node.off_since_s = None, run.world.now_s
        await run.do("wait", seconds=60)
        assert run.find_vm("web").node == "h2"
        remove(run, node, lost=True)
        await join.join(run.world, node, run.cluster, exported)
        await run.do("wait", seconds=10)
        host = node.host
        assert host.state.section("domains")[vm]["power"] == "running"
        assert not open_taps(host.state, host.frame_filter, vm)
        assert leftovers(node, vm) == (True, True)
        host.state.section("domains").pop(vm)
        await run.do("wait", seconds=70)
        assert leftovers(node, vm) == (False, False)

    run_sequence(sequence, settles=False)


def test_vm_has_its_network_on_a_former_standby_node_that_has_learnt_of_its_removal():
    async def sequence(run):
        await protect_with_third_host(run)
        vm, node = run.find_vm("web").id, run.cluster.node("h2")
        node.stop_agent()
        remove(run, node)
        await run.do("wait", seconds=10)
        assert await run.do("UnprepareVm", vm="web") == ""
        await run.do("wait", seconds=20)
        await join.join(run.world, node, run.cluster, join.detach(node))
        await run.do("wait", seconds=10)
        assert await run.do("MigrateVm", vm="web", target="h2") == ""
        await run.do("wait", seconds=20)
        assert run.find_vm("web").node == "h2"
        assert open_taps(node.host.state, node.host.frame_filter, vm)
        assert leftovers(node, vm) == (False, False)

    run_sequence(sequence, settles=False)


def test_vm_does_not_take_the_device_number_of_a_disk_that_is_being_added():
    async def sequence(run):
        await protect_with_third_host(run)
        await step(run, "DisarmHa")
        await step(run, "CreateVm", name="db", image="linux", node="h3", memory_mb=512, disk_gb=10)
        await step(run, "PrepareVm", vm="db", target="h2")
        node = run.cluster.node("h3")
        exported = join.detach(node)
        remove(run, node, lost=True)
        await run.do("wait", seconds=20)
        run.cluster.node("h2").stop_agent()
        assert await run.do("AddDisk", vm="web", size_gb=1) == ""
        await join.join(run.world, node, run.cluster, exported)
        run.cluster.node("h2").start()
        await run.do("wait", seconds=30)
        assert [each.problem for each in run.cluster.list("ListOperations", filter="state=failed")] == []
        assert (len(run.find_vm("web").disks), run.find_vm("db")) == (2, None)
        assert "has the device number 1001" in run.world.output.getvalue()

    run_sequence(sequence, settles=False)
