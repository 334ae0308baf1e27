"""The target of a migration is DRBD's second primary. That role must not outlast the migration, or start a guest."""

from __future__ import annotations

import asyncio

import pytest

from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from tests.simulation.failover.lost_processes import lose, node_of, simulate, wait_for_service
from tests.simulation.failover.test_shared_faults import after_step
from tests.support.member_records import FIRST, SECOND


def accuse_source(cluster):
    """Its guest goes on writing to both copies."""
    lose(cluster.first, ["raft"])
    cluster.second.accuse(cluster.first)


def test_target_that_boots_with_a_migration_that_has_ended_does_not_allow_two_primaries():
    async def scenario(cluster, vm):
        def stall_log():
            cluster.second.write_database_back()
            cluster.set_cuts({f"{SECOND} log"})
            cluster.second.lose_power()
            cluster.run(CancelMigration(vm=vm))

        after_step(cluster, "copy", stall_log)
        cluster.run(MigrateVm(vm=vm))
        await cluster.run_for(20)
        assert not cluster.value("SELECT 1 FROM vm_migration")
        cluster.second.start()
        await cluster.run_for(10)
        copy = cluster.links[vm].read().copies[SECOND]
        assert (copy.up, copy.two_primaries, copy.connects) == (True, False, True)

    simulate("drbd", scenario)


def test_source_that_boots_with_a_migration_that_has_ended_does_not_allow_two_primaries():
    """DRBD would refuse the connection, and the VM would stay without its second copy."""

    async def scenario(cluster, vm):
        def stall_log():
            cluster.first.write_database_back()
            cluster.set_cuts({f"{FIRST} log"})
            cluster.first.lose_power()

        after_step(cluster, "copy", stall_log)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: cluster.second.domain(vm) and node_of(cluster, vm) is cluster.second, 60)
        await cluster.run_for(10)
        cluster.first.start()
        await cluster.run_for(10)
        copy = cluster.links[vm].read().copies[FIRST]
        assert (copy.up, copy.two_primaries) == (True, False)

    simulate("drbd", scenario)


@pytest.mark.parametrize("call", ["promote", "allow_two_primaries"])
def test_slow_promotion_for_a_migration_does_not_start_the_vm_beside_its_source_after_a_takeover(call):
    async def scenario(cluster, vm):
        async def slow(*arguments, **options):
            delattr(cluster.second.replicas, call)
            await asyncio.sleep(0.2)
            accuse_source(cluster)
            await asyncio.sleep(3)
            await getattr(cluster.second.replicas, call)(*arguments, **options)

        setattr(cluster.second.replicas, call, slow)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: cluster.second.domain(vm), 20)
        assert (cluster.reasons(vm), cluster.links[vm].read().connected) == (["failover"], [])
        assert await wait_for_service(cluster, vm) is cluster.second

    simulate("drbd", scenario)


def test_role_from_the_migration_does_not_count_as_the_end_of_the_takeover():
    """The node does not report that role, and the log ignores it in a report that was sent before the takeover."""

    async def scenario(cluster, vm):
        cluster.transfer_s, cluster.second.state.broken = 30, ("migrations.discard",)
        after_step(cluster, "copy", lambda: accuse_source(cluster))
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: node_of(cluster, vm) is cluster.second, 10)
        await cluster.run_for(1)
        cluster.steps.clear()
        await cluster.run_for(2)
        assert cluster.links[vm].read().copies[SECOND].primary
        assert [step for step in cluster.steps if step.endswith("ReportReplica")] == []
        assert not cluster.value("SELECT is_primary FROM replica_found WHERE node = ?", SECOND)
        late = ReportReplica(vm=vm, node=SECOND, is_primary=True, disk="up-to-date", connection="connected")
        cluster.run(late, SECOND)
        assert cluster.value("SELECT promoted_at_ms FROM ha_decision") == 0

    simulate("drbd", scenario)
