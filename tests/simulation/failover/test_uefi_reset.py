"""New UEFI variables for a replicated VM: no node brings the old ones back, unless the reset is undone."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.vm.repair.uefi_reset import ResetUefi
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.hypervisor.fake.guest_state import NEW_FILE
from tests.simulation.failover.simulated_cluster import simulate
from tests.simulation.failover.test_uefi_variables import create_vm, fail_over, files, run, write


@pytest.mark.parametrize(("undos", "expected"), [(0, NEW_FILE), (1, "second"), (2, "first")])
def test_standby_node_gets_the_variables_that_resets_and_undos_have_left(undos, expected):
    async def scenario(cluster):
        vm = await create_vm(cluster)
        with pytest.raises(Problem, match="it is not stopped"):
            cluster.run(ResetUefi(vm=vm))
        await run(cluster, StopVm(vm=vm, force=True))
        for variables in ("first", "second"):
            await write(cluster, cluster.first, vm, variables)
            await run(cluster, ResetUefi(vm=vm))
        await run(cluster, ResetUefi(vm=vm))  # it has none, so there is nothing to undo
        for _ in range(undos):
            await run(cluster, ResetUefi(vm=vm, undo=True))
        await run(cluster, StartVm(vm=vm))
        await cluster.wait_until(lambda: cluster.is_protected(vm))
        await cluster.run_for(3)
        assert files(cluster.first).get(vm) == expected
        await fail_over(cluster, vm, cluster.first)
        assert files(cluster.second).get(vm) == expected

    simulate(scenario)


def test_start_during_a_reset_waits_for_it():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        await write(cluster, cluster.first, vm, "entry")
        await run(cluster, StopVm(vm=vm, force=True))
        cluster.run(ResetUefi(vm=vm))
        await run(cluster, StartVm(vm=vm))
        assert cluster.value("SELECT state FROM vm_found") == "running"
        assert cluster.value("SELECT state FROM operation WHERE kind = 'vm.uefi-reset'") == "done"
        assert files(cluster.first) == {vm: NEW_FILE}

    simulate(scenario)
