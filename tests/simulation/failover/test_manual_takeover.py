"""An administrator brings a replicated VM to the other node that has its disks."""

from __future__ import annotations

import contextlib

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StopVm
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


def test_takeover_by_hand_does_not_resume_the_guest_of_a_failed_migration():
    """The cluster network fails at the very end of a migration. The replication network goes on working."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.on_step = lambda: cluster.steps[-1].endswith("confirm") and cluster.set_cuts({FIRST, "migration"})
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.is_cut("migration"))
        await cluster.run_for(2)
        in_paused_memory = cluster.acknowledged[vm]
        with contextlib.suppress(Problem):  # libvirt does this when the target's answer does not come
            await cluster.first.domains.start(vm, generation=cluster.value("SELECT generation FROM vm"), may_boot=False)
        await cluster.run_for(60)
        assert cluster.second.state.section("domains")[vm]["power"] == "paused"
        assert cluster.acknowledged[vm] > in_paused_memory

        cluster.first.lose_power()
        await cluster.run_for(10)
        reasons = []
        cluster.on_step = lambda: reasons.append((cluster.second.domain(vm) or {}).get("reason"))
        cluster.run(PromoteReplica(vm=vm))
        await cluster.run_for(30)
        assert set(reasons) - {None} == {"booted"}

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
