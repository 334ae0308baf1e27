"""The copies of a running VM move to a replication network and back."""

import asyncio

import msgspec
import pytest

from tests.simulation.walk.sequences import run_sequence, step

ADDRESSES = {"h1": "10.20.0.1", "h2": "10.20.0.2"}


async def set_address(run, name, address, *, is_on_host=True):
    node = run.cluster.node(name)
    if address and is_on_host:
        node.host.state.section("facts")["addresses"] = (node.address, address)
    node.host.settings = msgspec.structs.replace(node.host.settings, replication_address=address)
    await run.do("crash_agent", node=name)
    await run.do("wait", seconds=15)
    await run.do("guests_write")


def drbd_addresses(run):
    specs = [spec for node in run.cluster.nodes for spec in node.host.state.section("replicas").values()]
    return {node["address"] for spec in specs for node in spec["nodes"]}


def protection_events(run):
    events = run.cluster.list("ListEvents", sort="index")
    return [event.kind for event in events if event.kind in ("vm.protected", "vm.unprotected", "vm.copies-separated")]


def slow_down(node, method, *, seconds):
    apply_faults = node.host.state.apply_faults

    async def delay(called):
        if called == method:
            await asyncio.sleep(seconds)
        await apply_faults(called)

    node.host.state.apply_faults = delay


async def protect(run):
    await step(run, "PrepareVm", vm="web")
    await step(run, "ArmHa")
    await step(run, "wait", seconds=10)


def test_copies_and_leases_use_the_network_when_both_nodes_have_an_address_there():
    async def sequence(run):
        await protect(run)
        await set_address(run, "h1", ADDRESSES["h1"])
        await set_address(run, "h2", "10.20.0.99", is_on_host=False)
        assert (drbd_addresses(run), protection_events(run)) == ({"192.0.2.1", "192.0.2.2"}, ["vm.protected"])

        await set_address(run, "h2", ADDRESSES["h2"])
        assert drbd_addresses(run) == set(ADDRESSES.values())
        kinds = protection_events(run)
        assert (kinds[1], kinds[-1], kinds.count("vm.protected")) == ("vm.unprotected", "vm.protected", 2)
        lease = run.cluster.node("h1").host.lease_files.spec(run.find_vm("web").id)
        assert lease.paths == (("192.0.2.1:1995", "192.0.2.2:1995"), ("10.20.0.1:1995", "10.20.0.2:1995"))
        assert {node.name: node.replication_address for node in run.cluster.list("ListNodes")} == ADDRESSES

        run.cluster.node("h1").host.state.section("facts").clear()  # its card is gone
        await run.do("wait", seconds=80)
        assert (drbd_addresses(run), protection_events(run)[-1]) == ({"192.0.2.1", "192.0.2.2"}, "vm.protected")

    run_sequence(sequence)


def test_vm_that_depends_on_its_other_copy_keeps_its_connection_until_it_has_caught_up():
    async def sequence(run):
        await step(run, "PrepareVm", vm="web")  # with failover on, the VM would migrate
        await run.do("break_disks", node="h1")
        for name, address in ADDRESSES.items():
            await set_address(run, name, address)
        assert (run.find_vm("web").state, drbd_addresses(run)) == ("running", {"192.0.2.1", "192.0.2.2"})
        await run.settle()
        await step(run, "wait", seconds=30)
        assert drbd_addresses(run) == set(ADDRESSES.values())

    run_sequence(sequence)


@pytest.mark.parametrize(("node", "slow_step"), [("h1", "set_fencing"), ("h1", "ensure"), ("h2", "ensure")])
def test_migration_succeeds_that_begins_before_a_node_has_connected_to_the_new_address(node, slow_step):
    async def sequence(run):
        await protect(run)
        await set_address(run, "h1", ADDRESSES["h1"])
        target = run.cluster.node("h2")
        wanted = [""]
        target.host.networking.replication_address = lambda: wanted[0]
        target.host.state.section("facts")["addresses"] = (target.address, ADDRESSES["h2"])
        await run.do("wait", seconds=80)
        for each in run.cluster.nodes:
            slow_down(each, "replicas.ensure", seconds=1.5)
        slow_down(run.cluster.node(node), f"replicas.{slow_step}", seconds=4)
        wanted[0] = ADDRESSES["h2"]
        async with asyncio.timeout(60):
            while protection_events(run)[-1] == "vm.protected":  # noqa: ASYNC110 - the time is simulated
                await asyncio.sleep(0.05)
        await asyncio.sleep(0.7)  # a node has begun its change, but the log still has the copies as connected
        assert await run.do("MigrateVm", vm="web", target="h2") == ""
        await run.do("wait", seconds=40)
        assert (run.find_vm("web").node, drbd_addresses(run)) == ("h2", set(ADDRESSES.values()))
        assert protection_events(run)[-1] == "vm.protected"

    run_sequence(sequence)
