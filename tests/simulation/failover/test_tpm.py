"""The TPM of a replicated VM follows it to its standby node."""

from __future__ import annotations

import pytest

from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.failover.queries import protection_of
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.simulated_cluster import simulate
from tests.simulation.failover.test_uefi_variables import fail_over, kept_files, report_nodes, run, warnings
from tests.support.member_records import FIRST, SECOND


def tpms(node):
    return node.state.section("tpms")


async def create_vm(cluster, **options):
    report_nodes(cluster)
    vm = await cluster.create_vm(tpm=True, **options)
    await write(cluster, cluster.first, vm, "key")
    return vm


async def write(cluster, node, vm, state):
    tpms(node)[vm] = state
    await cluster.run_for(1)


def test_change_that_is_a_second_old_survives_a_failover_and_the_old_host_keeps_a_later_one():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        tpms(cluster.second)[vm] = "from an earlier stay"
        tpms(cluster.first)[vm] = "too late"
        await fail_over(cluster, vm, cluster.first)
        assert (tpms(cluster.second), tpms(cluster.first)) == ({vm: "key"}, {})
        assert kept_files(cluster.first, vm)[".permall"] == "too late"
        await write(cluster, cluster.second, vm, "new key")
        await fail_over(cluster, vm, cluster.second)
        assert tpms(cluster.first) == {vm: "new key"}

    simulate(scenario)


@pytest.mark.parametrize("is_running", [True, False])
def test_guest_cannot_fill_the_log_and_a_planned_move_loses_nothing(is_running, monkeypatch):
    monkeypatch.setattr("girginosvm.features.replication.firmware.tpm_reconciler._MIN_COST_MS", 200_000)

    async def scenario(cluster):
        vm = await create_vm(cluster)
        for number in range(12):
            await write(cluster, cluster.first, vm, str(number))
        assert sum(step.endswith("ReportTpm") for step in cluster.steps) <= 5
        assert warnings(cluster, vm) == ["ha.tpm-postponed"]
        move = MigrateVm(vm=vm)
        for command in [move] if is_running else [StopVm(vm=vm, force=True), move, StartVm(vm=vm)]:
            await run(cluster, command)
        await cluster.run_for(2)
        assert (tpms(cluster.second), tpms(cluster.first), warnings(cluster, vm)) == ({vm: "11"}, {}, [])

    simulate(scenario)


def test_vm_whose_tpm_cannot_be_read_is_neither_taken_over_nor_handed_over():
    async def scenario(cluster):
        vm = await create_vm(cluster, replicated=False)
        cluster.first.state.broken = ("firmware.read_tpm",)
        del cluster.acknowledged[vm]  # the simulator does not copy the counter to the replicated disk
        await run(cluster, CreateReplicas(vm=vm, target=SECOND, secret="secret"))
        await cluster.run_for(5)
        assert "ha.tpm-missing" in [reason.code for reason in protection_of(cluster.engine.reader, vm).messages]
        await run(cluster, StopVm(vm=vm, force=True))
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(cluster.is_idle, 200)
        assert (cluster.value("SELECT node FROM vm"), tpms(cluster.first)) == (FIRST, {vm: "key"})

    simulate(scenario)


def test_state_leaves_the_database_with_the_replication():
    async def scenario(cluster):
        vm = await create_vm(cluster)
        del cluster.acknowledged[vm]
        await run(cluster, UnprepareVm(vm=vm))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM vm_tpm"))
        assert tpms(cluster.first) == {vm: "key"}

    simulate(scenario)


def test_former_node_with_an_old_database_keeps_the_tpm_of_a_vm_that_was_lost_with_its_new_node():
    async def scenario(cluster):
        vm = await create_vm(cluster, replicated=False)
        cluster.first.state.broken = ("migrations.discard",)
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        await cluster.run_for(2)
        cluster.set_cuts({f"{FIRST} log"})
        cluster.second.lose_power()
        await cluster.run_for(10)
        cluster.run(RemoveMember(member=SECOND, lost=True))
        cluster.first.state.broken = ()
        await cluster.run_for(20)
        cluster.set_cuts(())
        await cluster.wait_until(cluster.is_idle)
        assert (vm in cluster.first.state.section("domains"), tpms(cluster.first)) == (False, {vm: "key"})

    simulate(scenario)
