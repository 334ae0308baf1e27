"""An address becomes free only when its host has stopped answering for it, even if the agent ends at that moment."""

import pytest

from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.hardware.interfaces import RemoveInterface
from girginosvm.features.vm.interface.commands import AddVmAddress, ChangeInterface, RemoveVmAddress
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.simulation.failover.faults import add_routed_network
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.fake_network import open_taps

PRIMARY, SECONDARY = "203.0.113.10", "203.0.113.11"


def add_bridge(cluster, name="lan", cidr="203.0.113.0/24"):
    return cluster.run(AddNetwork(name=name, bridge="br-lan", kind="bridge", cidr=cidr))["network"]


def move_to(add_network):
    return lambda cluster, vm: ChangeInterface(vm=vm, network=add_network(cluster))


def add_other_bridge(cluster):
    return cluster.run(AddNetwork(name="far", bridge="br-far", kind="bridge", cidr="198.51.100.0/24"))["network"]


# Each way to free an address, and one of the addresses that it frees.
WAYS = {
    "address rm": (lambda cluster, vm: RemoveVmAddress(vm=vm, address=SECONDARY), SECONDARY),
    "nic set --address": (lambda cluster, vm: ChangeInterface(vm=vm, address="auto"), PRIMARY),
    "nic set --address SECONDARY": (lambda cluster, vm: ChangeInterface(vm=vm, address=SECONDARY), PRIMARY),
    "nic set --network": (move_to(add_other_bridge), PRIMARY),
    "nic set --network, on one bridge": (move_to(lambda each: add_bridge(each, "more", "198.51.100.0/24")), PRIMARY),
    "nic rm": (lambda cluster, vm: RemoveInterface(vm=vm, number=0), SECONDARY),
    "delete": (lambda cluster, vm: DestroyVm(vm=vm, force=True), SECONDARY),
}


def usable_addresses(node, vm):
    """Return the addresses for which the host answers, or which its filter lets the guest use."""
    taps = open_taps(node.state, node.frame_filter, vm)
    filters = [each for each in node.state.section("guards")["in_force"] if each["tap"] in taps]
    passed = {text for each in filters for text in each["addresses"] or (PRIMARY, SECONDARY)}
    return node.answered_addresses() | passed


async def create_vm(cluster, add_network, **fields):
    vm = await cluster.create_vm(network=add_network(cluster), address=PRIMARY, **fields)
    cluster.run(AddVmAddress(vm=vm, address=SECONDARY))
    await cluster.wait_until(cluster.is_idle)
    await cluster.run_for(1)
    assert usable_addresses(cluster.first, vm) == {PRIMARY, SECONDARY}
    return vm


def is_leased(cluster, address):
    return bool(cluster.value("SELECT 1 FROM lease WHERE text = ?", address))


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize(("add_network", "replicated"), [(add_routed_network, False), (add_bridge, True)])
def test_free_address_is_not_used_by_its_former_host(way, add_network, replicated):
    async def scenario(cluster):
        vm = await create_vm(cluster, add_network, replicated=replicated)
        command, address = WAYS[way]

        def end_agent_when_free():
            if not is_leased(cluster, address):
                cluster.on_step = lambda: None
                cluster.first.kill("agent")

        cluster.on_step = end_agent_when_free
        cluster.run(command(cluster, vm))
        await cluster.wait_until(lambda: not is_leased(cluster, address))
        await cluster.run_for(2)
        assert address not in usable_addresses(cluster.first, vm)

    simulate(scenario)


@pytest.mark.soak
@pytest.mark.parametrize("driver", ["routing.apply", "filter.apply"])
def test_address_stays_with_its_vm_if_the_host_cannot_give_it_up(driver):
    async def scenario(cluster):
        vm = await create_vm(cluster, add_routed_network, replicated=False)
        cluster.first.state.broken = (driver,)
        operation = cluster.run(RemoveVmAddress(vm=vm, address=SECONDARY))["operation"]
        await cluster.run_for(70)
        assert cluster.value("SELECT problem_code FROM operation WHERE id = ?", operation) == "bridge-failed"
        assert is_leased(cluster, SECONDARY)
        cluster.first.state.broken = ()
        await cluster.run_for(70)
        assert SECONDARY in cluster.first.answered_addresses()
        assert SECONDARY in cluster.first.state.section("guards")["in_force"][0]["addresses"]

    simulate(scenario)
