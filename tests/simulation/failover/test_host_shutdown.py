"""At the reboot or power-off of a host, its VMs with high availability move away, and return after the boot."""

from __future__ import annotations

import pytest

from girginosvm.features.cluster.node.commands import BeginMaintenance, CordonNode, EndMaintenance
from girginosvm.features.ha.failover.policy_commands import DisarmHa, PauseFailover
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.pause.commands import PauseVm
from tests.simulation.failover.faults import FAULTS, check_recovery
from tests.simulation.failover.planned_moves import Shutdown, node_of, simulate
from tests.support.member_records import FIRST, SECOND


def cordons(cluster):
    return [row["holder"] for row in cluster.engine.rows("SELECT holder FROM node_cordon ORDER BY holder")]


def migrations(cluster):
    return cluster.value("SELECT count(*) FROM operation WHERE kind = 'vm.migrate'")


def test_protected_vms_migrate_live_and_return_after_the_boot():
    async def scenario(cluster):
        vms = [await cluster.create_vm(name) for name in "abc"]
        plain = await cluster.create_vm("plain", replicated=False)
        shutdown = Shutdown(cluster.first)
        await shutdown.finish()
        assert shutdown.ended == [plain]
        assert [(cluster.answering(vm), cluster.is_protected(vm)) for vm in vms] == [([cluster.second], 0)] * 3
        await cluster.run_for(30)
        assert cordons(cluster) == ["shutdown"]
        cluster.first.start()
        await cluster.wait_until(lambda: all(cluster.answering(vm) == [cluster.first] for vm in (*vms, plain)), 60)
        await check_recovery(cluster, vms[0])
        assert (cordons(cluster), migrations(cluster), cluster.value("SELECT 1 FROM ha_decision")) == ([], 6, None)
        assert max(cluster.unanswered_s[vm] for vm in vms) < 5  # the simulated guest is paused for half of each move

    simulate(scenario)


@pytest.mark.parametrize("obstacle", ["slow", "failing"])
def test_vm_that_does_not_migrate_is_shut_down_and_starts_on_its_standby_node(obstacle):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        if obstacle == "slow":
            cluster.transfer_s = 25
        else:
            cluster.set_cuts({"migration"})
        shutdown = Shutdown(cluster.first, migration_timeout_s=20)
        await shutdown.finish()
        assert (shutdown.ended, node_of(cluster, vm)) == ([vm], SECOND)
        assert cluster.second.domain(vm)
        cluster.transfer_s = 0.5
        cluster.set_cuts(())
        await cluster.run_for(10)
        cluster.first.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 60)
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_vm_does_not_try_to_return_on_a_report_from_before_the_boot():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await Shutdown(cluster.first).finish()
        await cluster.run_for(10)
        cluster.first.state.broken = ("replicas.",)
        cluster.first.start()
        await cluster.run_for(10)
        assert (cordons(cluster), migrations(cluster)) == ([], 1)
        cluster.first.state.broken = ()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 60)

    simulate(scenario)


def test_slow_clean_up_after_a_failed_migration_does_not_use_up_the_attempts():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.set_cuts({"migration"})
        cluster.commit_delay_s = lambda command: 12 if type(command).__name__ == "ReportLeftover" else 0.01
        await Shutdown(cluster.first).finish()
        assert (node_of(cluster, vm), migrations(cluster)) == (SECOND, 4)

    simulate(scenario)


@pytest.mark.parametrize(
    "prepare",
    [
        lambda cluster, vm: cluster.run(DisarmHa()),
        lambda cluster, vm: cluster.run(PauseFailover(vm=vm)),
        lambda cluster, vm: cluster.run(CordonNode(node=SECOND)),
        lambda cluster, vm: cluster.second.lose_power(),
        lambda cluster, vm: FAULTS["no-leader"](cluster),
        lambda cluster, vm: cluster.first.kill("agent"),
    ],
    ids=["disarmed", "paused", "standby-cordoned", "standby-off", "no-quorum", "no-agent"],
)
def test_vm_shuts_down_in_place_without_a_long_wait(prepare):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        prepare(cluster, vm)
        await cluster.run_for(8)
        shutdown = Shutdown(cluster.first)
        assert await shutdown.finish() < 20
        assert (shutdown.ended, node_of(cluster, vm), migrations(cluster)) == ([vm], FIRST, 0)

    simulate(scenario)


def test_host_stops_waiting_when_the_quorum_is_lost_during_a_migration():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.transfer_s = 200
        shutdown = Shutdown(cluster.first)
        await cluster.run_for(5)
        FAULTS["no-leader"](cluster)
        assert await shutdown.finish() < 40
        cluster.transfer_s = 0.5
        await check_recovery(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("delay_s", [0.8, *(pytest.param(each, marks=pytest.mark.soak) for each in (0, 1.5, 3))])
def test_both_hosts_go_off_as_with_a_ups_and_the_vm_returns_with_all_writes(delay_s):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        first = Shutdown(cluster.first)
        await cluster.run_for(delay_s)
        second = Shutdown(cluster.second)
        assert max(await first.finish(), await second.finish()) < 45
        assert vm in first.ended + second.ended
        await check_recovery(cluster, vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first] and not cordons(cluster), 60)

    simulate(scenario)


def test_standby_node_goes_off_after_the_end_of_the_protection_and_cancels_an_arrival():
    async def scenario(cluster):
        stays, arrives = [await cluster.create_vm(name) for name in "ab"]
        cluster.transfer_s = 2
        cluster.run(MigrateVm(vm=arrives))
        await Shutdown(cluster.second).finish()
        assert not any(cluster.links[vm].read().copies[FIRST].fencing for vm in (stays, arrives))
        assert [cluster.answering(vm) for vm in (stays, arrives)] == [[cluster.first]] * 2
        assert (cluster.unanswered_s[stays], cluster.engine.event_texts("vm.migrated")) == (0, [])

    simulate(scenario)


def test_restart_of_the_services_moves_nothing():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for process in ("agent", "guard"):
            cluster.first.kill(process)
            cluster.first.start()
            await cluster.run_for(5)
        cluster.first.shutdown.begin()  # as `systemctl stop girginosvm-guests` does
        await cluster.run_for(20)
        assert (node_of(cluster, vm), migrations(cluster), cordons(cluster)) == (FIRST, 0, [])

    simulate(scenario)


def test_maintenance_that_begins_while_the_host_is_off_outlasts_its_boot():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await Shutdown(cluster.first).finish()
        cluster.run(BeginMaintenance(node=FIRST))
        cluster.first.start()
        await cluster.run_for(30)
        assert (node_of(cluster, vm), cordons(cluster)) == (SECOND, ["maintenance"])
        cluster.run(EndMaintenance(node=FIRST))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 30)

    simulate(scenario)


def run_with_fault(fault, after_steps):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        at = len(cluster.steps) + after_steps
        cluster.on_step = lambda: len(cluster.steps) == at and FAULTS[fault](cluster)
        shutdown = Shutdown(cluster.first, migration_timeout_s=30)
        await cluster.wait_until(lambda: shutdown.task.done() or not cluster.first.is_on, 300)
        shutdown.task.cancel()
        cluster.first.lose_power()
        await check_recovery(cluster, vm)
        await cluster.wait_until(lambda: not cordons(cluster), 30)

    simulate(scenario, seed=after_steps)


_FAULTS = ("first-power", "second-power", "first-agent-killed", "second-agent-killed", "pair-link", "no-leader")


@pytest.mark.soak
@pytest.mark.parametrize("fault", _FAULTS)
def test_fault_during_the_shutdown_keeps_promises(fault):
    """Fails if the shutdown does not end within 300 s, two hosts ever answer for the VM, or a write is lost. It also
    fails if the VM is not protected and writing again after the repair, or a node stays cordoned."""
    for after_steps in range(1, 26, 2):
        run_with_fault(fault, after_steps)


@pytest.mark.parametrize("can_migrate", [True, False])
def test_paused_vm_moves_paused_or_stays_off(can_migrate):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(PauseVm(vm=vm))
        await cluster.run_for(10)
        cluster.set_cuts(() if can_migrate else {"migration"})
        await Shutdown(cluster.first).finish()
        cluster.set_cuts(())

        async def outcome():
            await cluster.run_for(60)
            return node_of(cluster, vm), cluster.value("SELECT state FROM vm_found WHERE vm = ?", vm)

        assert await outcome() == ((SECOND, "paused") if can_migrate else (FIRST, "stopped"))
        cluster.first.start()
        assert await outcome() == (FIRST, "paused" if can_migrate else "stopped")
        assert (cluster.answering(vm), len(cluster.engine.event_texts("vm.left-off"))) == ([], int(not can_migrate))

    simulate(scenario)
