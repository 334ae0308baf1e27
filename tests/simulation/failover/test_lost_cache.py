"""DRBD acknowledges a flush before the standby node has completed it, so a boot of that host can cost a write."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.queries import ExplainFailover
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.disk_faults import lose_all_power
from tests.simulation.failover.faults import check_recovery
from tests.simulation.failover.simulated_cluster import BrokenPromise, simulate
from tests.support.member_records import SECOND


async def boot_standby_node_first(cluster):
    vm = await cluster.create_vm()
    await cluster.run_for(2)
    lose_all_power(cluster)
    await cluster.run_for(1)
    cluster.second.start()
    await cluster.run_for(60)
    assert (cluster.answering(vm), cluster.reasons(vm)[-1]) == ([], "standby-booted")
    return vm


def test_failover_waits_for_a_promotion_after_both_hosts_have_lost_power():
    async def scenario(cluster):
        vm = await boot_standby_node_first(cluster)
        assert "vm recover --from-replica" in ExplainFailover(vm=vm).fetch(cluster.engine.reader).decision
        cluster.acknowledged[vm] -= 1  # the user accepts that
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_stopped_vm_that_is_promoted_and_started_at_once_does_not_wait():
    """Fails if the VM does not answer on the standby node within 30 s."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.run_for(10)
        lose_all_power(cluster)
        await cluster.run_for(1)
        cluster.second.start()
        await cluster.run_for(60)
        cluster.acknowledged[vm] -= 1  # the user accepts that
        cluster.run(PromoteReplica(vm=vm))
        cluster.run(StartVm(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


def test_vm_runs_on_its_own_node_with_every_write_when_that_boots_later():
    async def scenario(cluster):
        vm = await boot_standby_node_first(cluster)
        await check_recovery(cluster, vm)
        assert cluster.answering(vm) == [cluster.first]

    simulate(scenario)


@pytest.mark.parametrize("event", ["agent", "boot"])
def test_standby_node_takes_over_after_a_restart_of_its_agent_or_after_a_boot_and_a_new_connection(event):
    """Fails if the VM does not answer on the standby node within 30 s after its agent has started again, although the
    VM's host is off, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        if event == "boot":
            cluster.second.lose_power()
            await cluster.run_for(10)
            await check_recovery(cluster, vm)
        cluster.first.lose_power()
        await cluster.run_for(1)
        cluster.second.kill("agent")
        await cluster.run_for(1)
        cluster.second.start()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


def test_old_node_keeps_the_last_write_for_a_standby_node_that_loses_power_at_the_decision():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await cluster.run_for(2)
        cluster.commit_delay_s = lambda command: 2 if isinstance(command, DecideFailover) else 1.5
        cluster.second.accuse(cluster.first)
        await cluster.run_for(1)
        cluster.second.lose_power()
        await cluster.run_for(40)
        assert cluster.reasons(vm)[0] == "failover"
        assert len({copy.content for copy in cluster.links[vm].read().copies.values()}) == 2
        await check_recovery(cluster, vm)

    simulate(scenario)


async def migrate_with_fault_before_completion(cluster, vm, fault, delay_s):
    """Cause the fault when the source has sent the entry that gives the VM away. That entry takes ``delay_s``."""
    completions = []

    def commit_delay_s(command):
        if not isinstance(command, CompleteMigration):
            return 0.01
        completions.append(command)
        fault()
        cluster.set_cuts({"drbd"})  # second, since a copy that loses its connection completes its flush
        return delay_s

    await cluster.run_for(2)
    cluster.commit_delay_s = commit_delay_s
    cluster.run(MigrateVm(vm=vm, target=SECOND))
    await cluster.wait_until(lambda: completions, 30)


@pytest.mark.parametrize("is_stopped", [False, True])
@pytest.mark.parametrize(("delay_s", "off_s"), [(0, 20), (2, 0.5), (2, 20)])
def test_target_that_loses_power_at_the_end_of_a_migration_waits_for_the_other_copy(delay_s, off_s, is_stopped):
    """Fails if the target starts the VM from its own copy, which lacks the last write. With a delay, the source has
    reported before that it is the primary alone."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        if is_stopped:
            await cluster.run_for(2)
            cluster.run(StopVm(vm=vm, force=True))
        await migrate_with_fault_before_completion(cluster, vm, cluster.second.lose_power, delay_s)
        await cluster.run_for(off_s)
        cluster.second.start()
        await cluster.run_for(60)
        assert cluster.value("SELECT node FROM vm") == SECOND
        copy = cluster.links[vm].read().copies[SECOND]
        assert not copy.primary
        assert is_stopped or int(copy.content) < cluster.acknowledged[vm]
        cluster.set_cuts(())
        await cluster.run_for(30)
        if is_stopped:
            cluster.run(StartVm(vm=vm))
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_source_needs_force_after_the_target_has_written_alone():
    """Only the source's report of the lost connection reaches the log in time."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await migrate_with_fault_before_completion(cluster, vm, lambda: None, 2)
        cluster.commit_delay_s = lambda command: 600 * (isinstance(command, ReportReplica) and command.node == SECOND)
        await cluster.run_for(20)
        assert cluster.answering(vm) == [cluster.second]
        cluster.second.lose_power()
        await cluster.run_for(60)
        with pytest.raises(SafetyCheckFailed, match="outdated"):
            cluster.run(PromoteReplica(vm=vm))

    simulate(scenario)


def test_version_that_trusts_the_copy_after_a_boot_is_caught(monkeypatch):
    monkeypatch.setattr(ObservedReplica, "known_disk", property(lambda replica: replica.disk))
    with pytest.raises(BrokenPromise, match="lost writes"):
        simulate(boot_standby_node_first)
