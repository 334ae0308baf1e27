"""An administrator brings a replicated VM to the other node that has its disks."""

from __future__ import annotations

import contextlib

from girginosvm.core.errors import Problem
from girginosvm.features.ha.commands import PromoteReplica
from girginosvm.features.migration.commands import MigrateVm
from girginosvm.features.vm.power import StopVm
from tests.simulation.failover.faults import FAULTS
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node


def test_vm_that_cannot_start_after_failover_can_return_to_its_repaired_host():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.second.state.broken = ("domains.start",)
        cluster.first.lose_power()
        await cluster.run_for(60)
        cluster.first.start()
        await cluster.run_for(120)
        refusals = []
        for command in (MigrateVm(vm=vm, target=FIRST), PromoteReplica(vm=vm), PromoteReplica(vm=vm, force=True)):
            if cluster.answering(vm):
                break
            add_node(cluster.engine, FIRST)  # its heartbeat
            try:
                cluster.run(command)
            except Problem as problem:
                refusals.append(problem.code)
            await cluster.run_for(30)
        assert cluster.answering(vm) == [cluster.first], refusals

    simulate(scenario)


def test_promotion_does_not_stop_vm_that_its_standby_node_sees_running():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        FAULTS["first-raft-link"](cluster)
        await cluster.run_for(30)
        assert cluster.reasons(vm) == ["connected"]
        with contextlib.suppress(Problem):
            cluster.run(PromoteReplica(vm=vm))
        await cluster.run_for(60)
        assert cluster.answering(vm) == [cluster.first]

    simulate(scenario)


def test_stopped_vm_of_lost_host_stays_off_when_it_is_taken_over():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.run_for(5)
        cluster.first.lose_power()
        await cluster.run_for(30)
        cluster.run(PromoteReplica(vm=vm))
        await cluster.run_for(10)
        assert cluster.value("SELECT node FROM vm WHERE id = ?", vm) == SECOND
        assert not cluster.second.domain(vm)

    simulate(scenario)
