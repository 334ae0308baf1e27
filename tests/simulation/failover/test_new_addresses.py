"""A protected VM gets a further routed address while it runs."""

import pytest

from girginosvm.features.vm.interface.commands import AddVmAddress
from tests.simulation.failover.faults import FAULTS, add_routed_network, isolate
from tests.simulation.failover.simulated_cluster import simulate

PRIMARY, SECONDARY = "203.0.113.10", "203.0.113.11"


@pytest.mark.parametrize("can_change_lease", [True, False])
def test_host_answers_for_a_new_address_only_under_the_lease(can_change_lease):
    async def scenario(cluster):
        vm = await cluster.create_vm(network=add_routed_network(cluster), address=PRIMARY)
        if not can_change_lease:
            FAULTS["first-drbd-programs-fail"](cluster)
            await cluster.run_for(2)
        cluster.run(AddVmAddress(vm=vm, address=SECONDARY))
        await cluster.run_for(3)
        assert cluster.first.open_taps(vm)
        assert cluster.first.answered_addresses() == ({PRIMARY, SECONDARY} if can_change_lease else {PRIMARY})
        isolate(cluster.first)
        await cluster.wait_until(lambda: cluster.second.answered_addresses() == {PRIMARY, SECONDARY})
        assert cluster.first.answered_addresses() == set()

    simulate(scenario)
