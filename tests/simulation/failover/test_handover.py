"""A replicated VM that is off, or cannot start on its node, moves to its standby node."""

from __future__ import annotations

import asyncio
from functools import partial

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.failover.policy_commands import DisarmHa, PauseFailover
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.faults import FAULTS, check_recovery
from tests.simulation.failover.interruption import Interruption
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.feature_engine import FACTS
from tests.support.member_records import FIRST, SECOND
from tests.support.seeds import FIRST_STEPS


def node_of(cluster, vm):
    return cluster.value("SELECT node FROM vm WHERE id = ?", vm)


def result_of(cluster, started):
    sql = "SELECT iif(state = 'failed', problem_code, state) FROM operation WHERE id = ?"
    return cluster.value(sql, started["operation"])


async def migrate(cluster, vm):
    """Return how the migration has ended."""
    started = cluster.run(MigrateVm(vm=vm))
    await cluster.wait_until(lambda: result_of(cluster, started) != "running", 60)
    return result_of(cluster, started)


async def create_written_vm(cluster):
    vm = await cluster.create_vm()
    await cluster.wait_until(lambda: cluster.acknowledged[vm] > 3)
    return vm


async def create_stopped_vm(cluster):
    vm = await create_written_vm(cluster)
    cluster.run(StopVm(vm=vm, force=True))
    await cluster.wait_until(cluster.is_idle)
    return vm


async def boot_without_drbd(cluster, vm):
    """Reboot the first host, so quickly that its VM does not fail over, into a kernel that DRBD does not fit."""
    cluster.first.lose_power()
    cluster.first.state.section("replication")["problem"] = "the module does not fit the kernel"
    cluster.first.start()
    await cluster.run_for(10)
    assert node_of(cluster, vm) == FIRST


def crash_for_good(node, vm):
    node.state.broken = ("domains.start",)
    node.domains.kill(vm, reason="crashed")


def test_stopped_vm_moves_stays_off_and_starts_there_with_all_writes():
    async def scenario(cluster):
        vm = await create_stopped_vm(cluster)
        assert await migrate(cluster, vm) == "done"
        await cluster.wait_until(cluster.is_idle)
        assert (node_of(cluster, vm), cluster.answering(vm)) == (SECOND, [])
        assert vm not in cluster.first.state.section("domains")
        cluster.run(StartVm(vm=vm))
        await check_recovery(cluster, vm)
        assert cluster.answering(vm) == [cluster.second]

    simulate(scenario)


def test_guest_that_has_shut_itself_down_stays_off():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        cluster.first.domains.kill(vm, reason="shutdown")
        await cluster.wait_until(lambda: cluster.value("SELECT state FROM vm_found") == "stopped")
        assert await migrate(cluster, vm) == "done"
        await cluster.run_for(30)
        assert (node_of(cluster, vm), cluster.answering(vm)) == (SECOND, [])

    simulate(scenario)


def test_vm_stays_if_the_copies_are_separated_before_or_after_the_request():
    async def scenario(cluster):
        vm = await create_stopped_vm(cluster)
        FAULTS["drbd-link"](cluster)
        assert await migrate(cluster, vm) == "replica-not-ready"  # the nodes had not reported it yet
        await cluster.wait_until(cluster.is_idle)
        with pytest.raises(Problem, match="other copy"):
            cluster.run(MigrateVm(vm=vm))
        cluster.run(StartVm(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 30)

    simulate(scenario)


def test_vm_leaves_a_node_whose_libvirt_is_broken():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        FAULTS["first-libvirt-dead"](cluster)
        cluster.first.domains.kill(vm, reason="crashed")
        cluster.run(StopVm(vm=vm, force=True))
        assert await migrate(cluster, vm) == "done"
        cluster.run(StartVm(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


def test_vm_stays_while_a_guest_that_libvirt_does_not_show_has_its_disks():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        FAULTS["first-libvirt-dead"](cluster)
        cluster.run(StopVm(vm=vm, force=True))
        assert await migrate(cluster, vm) == "replica-in-use"
        assert (node_of(cluster, vm), cluster.answering(vm)) == (FIRST, [cluster.first])

    simulate(scenario)


def test_handover_can_be_cancelled():
    async def scenario(cluster):
        vm = await create_stopped_vm(cluster)
        started = cluster.run(MigrateVm(vm=vm))
        cluster.run(CancelMigration(vm=vm))
        await cluster.wait_until(cluster.is_idle)
        assert (result_of(cluster, started), node_of(cluster, vm)) == ("migration-cancelled", FIRST)

    simulate(scenario)


def test_protected_vm_leaves_a_host_that_has_booted_without_drbd():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        await boot_without_drbd(cluster, vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 60)
        assert cluster.reasons(vm) == ["failover"]  # by the slow rule

    simulate(scenario)


def test_unprotected_vm_of_a_host_without_drbd_needs_a_promotion():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        cluster.run(DisarmHa())
        await cluster.wait_until(lambda: not cluster.is_protected(vm))
        await boot_without_drbd(cluster, vm)
        with pytest.raises(Problem) as refusal:
            cluster.run(MigrateVm(vm=vm))
        assert "vm recover --from-replica web" in refusal.value.hint
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


def test_vm_that_does_not_start_moves_without_a_user():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        crash_for_good(cluster.first, vm)
        await cluster.run_for(20)
        assert node_of(cluster, vm) == FIRST
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 60)
        (event,) = cluster.engine.event_texts("vm.start-failed")
        assert "domains.start has failed" in event

    simulate(scenario)


@pytest.mark.parametrize("switch_off", [lambda vm: DisarmHa(), lambda vm: PauseFailover(vm=vm)], ids=["ha", "vm"])
def test_vm_that_does_not_start_waits_for_a_user_without_automatic_failover(switch_off):
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        cluster.run(switch_off(vm))
        crash_for_good(cluster.first, vm)
        await cluster.run_for(90)
        assert node_of(cluster, vm) == FIRST
        assert await migrate(cluster, vm) == "done"
        assert cluster.answering(vm) == [cluster.second]

    simulate(scenario)


def test_vm_that_starts_nowhere_moves_twice_until_it_has_run_again():
    async def scenario(cluster):
        vm = await create_written_vm(cluster)
        cluster.second.state.broken = ("domains.start",)
        crash_for_good(cluster.first, vm)
        for _ in range(5):
            await cluster.run_for(60)
            for node, name in ((FIRST, "first"), (SECOND, "second")):
                cluster.run(ReportNode(node=node, name=name, facts=FACTS), node)  # its heartbeat
        assert (node_of(cluster, vm), cluster.reasons(vm)) == (FIRST, ["start-failed"] * 2)
        await check_recovery(cluster, vm)
        await cluster.wait_until(lambda: cluster.value("SELECT state FROM vm_found") == "running")
        crash_for_good(cluster.first, vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 90)

    simulate(scenario)


@pytest.mark.parametrize("delay_ms", range(0, 400, 20))
def test_start_that_races_with_a_handover_and_a_cut_link_runs_one_guest(delay_ms):
    async def scenario(cluster):
        vm = await create_stopped_vm(cluster)
        cluster.run(StartVm(vm=vm))
        cluster.first.catch_up()
        await asyncio.sleep(delay_ms / 1000)
        cluster.run(MigrateVm(vm=vm))
        cluster.on_step = lambda: cluster.steps[-1].endswith("CompleteMigration") and FAULTS["pair-link"](cluster)
        await cluster.wait_until(lambda: all(node.domain(vm) for node in cluster.nodes) or cluster.is_idle(), 100)
        assert len([node for node in cluster.nodes if node.domain(vm)]) == 1
        await check_recovery(cluster, vm)

    simulate(scenario)


async def interrupt_handover(interruption, cluster):
    """Cause the fault after a step, while the VM could start on either node. Returns the number of steps."""
    vm = await create_written_vm(cluster)
    crash_for_good(cluster.first, vm)
    await cluster.wait_until(lambda: cluster.value("SELECT problem FROM vm_found"))
    cluster.run(MigrateVm(vm=vm))
    cluster.first.state.broken = ()
    cluster.steps.clear()
    cluster.on_step = partial(interruption.after_step, cluster)
    await cluster.run_for(35)
    count = len(cluster.steps)
    await check_recovery(cluster, vm)
    return count


def run_handover(interruption):
    return simulate(partial(interrupt_handover, interruption))


@pytest.mark.parametrize("first", FIRST_STEPS)
def test_one_fault_after_each_step_of_a_handover_keeps_promises(first):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM is not protected and
    writing again within 300 s of the repair."""
    for step in range(first, run_handover(Interruption()) + 1, len(FIRST_STEPS)):
        Interruption(list(FAULTS)[step % len(FAULTS)], step).check(run_handover)


@pytest.mark.soak
@pytest.mark.parametrize("fault", FAULTS)
def test_each_fault_after_each_step_of_a_handover_keeps_promises(fault):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM is not protected and
    writing again within 300 s of the repair."""
    Interruption(fault, run_handover(Interruption())).check_with_earlier_steps(run_handover)
