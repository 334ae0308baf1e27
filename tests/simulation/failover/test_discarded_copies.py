"""A permission to destroy the data of a copy ends with its occasion, and is used only after a fresh entry."""

from __future__ import annotations

import pytest

from girginosvm.features.ha.failover.commands import RecoverReplicas
from girginosvm.features.ha.failover.policy_commands import PauseFailover, ResumeFailover
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.commands import CancelMigration, MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.state import sqlite
from girginosvm.state.state_machine import SqliteStateMachine
from tests.simulation.failover.disk_faults import break_disk, lose_all_power, repair_disk
from tests.simulation.failover.faults import check_recovery, isolate
from tests.simulation.failover.planned_moves import node_of
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.feature_engine import copy_new_database
from tests.support.member_records import FIRST, SECOND


def cut_database_back(node, applied_index):
    """Do what a power failure does to the commits of the last seconds."""
    node.close()
    path = node._root / "state.db"
    for file in node._root.glob("state.db*"):
        file.unlink()
    copy_new_database(path)
    node._database = SqliteStateMachine(path, REGISTRY, node._log, incarnation="test")
    node._reader = sqlite.open_reader(path)
    for entry in node.cluster.engine.log[node._database.applied_index() : applied_index]:
        node._database.apply(entry)


def permitted(cluster):
    return cluster.value("SELECT discards FROM replica_set")


def cancel_migration(cluster, vm):
    cluster.run(MigrateVm(vm=vm, target=SECOND))
    cluster.run(CancelMigration(vm=vm))


@pytest.mark.parametrize("database", ["from before the failover", "with the permission"])
def test_copy_with_the_last_writes_is_not_discarded_after_two_power_failures(database):
    """The two hosts lose their power one after the other, as when their batteries run out, and boot in the opposite
    order. Fails if a write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cancel_migration(cluster, vm)
        await cluster.run_for(60)
        assert (cluster.is_protected(vm), node_of(cluster, vm)) == (True, FIRST)
        flushed_index = len(cluster.engine.log)
        if database == "with the permission":
            cluster.run(RecoverReplicas(vm=vm, discard=SECOND))
            flushed_index = len(cluster.engine.log)
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        await cluster.run_for(2)
        lose_all_power(cluster)
        cluster.witness_is_on = False
        cut_database_back(cluster.second, flushed_index)

        cluster.second.start()
        await cluster.run_for(20)
        cluster.set_cuts({FIRST})  # its DRBD connects a moment before there is a leader
        cluster.first.start()
        await cluster.run_for(2)
        await check_recovery(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("occasion", ["cancelled migration", "handover", "request"])
def test_permission_ends_when_the_copies_are_equal(occasion):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        if occasion == "handover":
            cluster.run(StopVm(vm=vm, force=True))
            await cluster.wait_until(cluster.is_idle)
            cluster.run(MigrateVm(vm=vm, target=SECOND))
        elif occasion == "request":
            cluster.run(RecoverReplicas(vm=vm, discard=SECOND))
        else:
            cancel_migration(cluster, vm)
        await cluster.wait_until(cluster.is_idle)
        await cluster.run_for(5)
        assert (cluster.value("SELECT attempt FROM replica_set"), permitted(cluster)) == (1, "")

    simulate(scenario)


def test_node_of_the_vm_ends_the_permission_while_the_other_agent_is_down():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.second.kill("agent")
        cluster.run(RecoverReplicas(vm=vm, discard=SECOND))
        await cluster.run_for(5)
        assert permitted(cluster) == ""

    simulate(scenario)


def test_new_agent_ends_a_permission_that_it_finds():
    """So it is after an upgrade. Below feature level 4, the node of the VM cannot end it."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        for node in cluster.nodes:
            node.kill("agent")
        cluster.run(RecoverReplicas(vm=vm, discard=SECOND))
        await cluster.run_for(1)
        cluster.second.start()
        await cluster.run_for(3)
        assert permitted(cluster) == ""

    simulate(scenario)


def test_option_is_taken_back_when_the_copy_has_become_the_only_current_one():
    """DRBD 9 keeps `--discard-my-data` through a connection to a primary without a disk. Fails if a write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.set_cuts({"drbd", FIRST})  # its writes are suspended, so the copies stay equal
        last_report = ReportReplica(vm=vm, node=FIRST, is_primary=True, disk="up-to-date", connection="connecting")
        cluster.run(last_report, FIRST)
        cluster.run(RecoverReplicas(vm=vm, discard=SECOND))
        await cluster.wait_until(lambda: cluster.links[vm].read().copies[SECOND].discards)
        cluster.run(PauseFailover(vm=vm))
        with cluster.links[vm].edit() as resource:
            resource.detach(FIRST)
        break_disk(cluster.first)
        cluster.set_cuts(())
        before = cluster.acknowledged[vm]
        await cluster.wait_until(lambda: cluster.acknowledged[vm] > before + 4)
        cluster.first.lose_power()
        await cluster.run_for(5)
        repair_disk(cluster.first)
        cluster.run(ResumeFailover(vm=vm))
        await check_recovery(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("keeps_trying", [FIRST, SECOND])
def test_old_copy_is_overwritten_if_only_one_host_gives_up(keeps_trying):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.links[vm].read().keep_trying = [keeps_trying]
        isolate(cluster.first)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        await check_recovery(cluster, vm)
        assert permitted(cluster) == ""

    simulate(scenario)


def test_permission_to_use_an_old_copy_ends_if_it_is_not_needed():
    """The stopped VM reaches the other copy, so `--force` changes nothing that its node would report."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        break_disk(cluster.first)
        await cluster.wait_until(lambda: cluster.value("SELECT 1 FROM replica WHERE detached"))
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.run_for(10)
        cluster.run(RecoverReplicas(vm=vm, force=True, discard=SECOND))
        assert cluster.value("SELECT forced FROM replica_set") == FIRST
        await cluster.run_for(5)
        assert cluster.value("SELECT forced FROM replica_set") == ""

    simulate(scenario)


def test_node_with_an_old_database_does_not_start_from_a_copy_that_has_failed_since():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(PauseFailover(vm=vm))
        await cluster.run_for(2)
        flushed_index = len(cluster.engine.log)
        break_disk(cluster.first)
        await cluster.run_for(5)
        lose_all_power(cluster)
        cut_database_back(cluster.first, flushed_index)
        repair_disk(cluster.first)
        cluster.set_cuts({f"{FIRST} log", f"{FIRST} proposals"})
        cluster.first.start()
        await cluster.run_for(150)  # longer than it waits for the other copy
        cluster.on_step = lambda: cluster.steps[-1].endswith("ReportUnprotected") and cluster.set_cuts(())
        cluster.set_cuts({f"{FIRST} log"})  # it learns of the error only with the answer to its entry
        await cluster.run_for(10)
        assert not cluster.links[vm].read().copies[FIRST].primary
        cluster.run(ResumeFailover(vm=vm))
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_node_deletes_no_copy_before_the_log_has_answered():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.set_cuts({f"{SECOND} proposals"})
        cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        del cluster.acknowledged[vm]
        await cluster.run_for(20)
        assert len(cluster.second.state.section("volumes")) == 1
        cluster.set_cuts(())
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM replica"))
        assert not cluster.second.state.section("volumes")

    simulate(scenario)
