"""The copies of a running VM move to a replication network and back."""

import msgspec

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
