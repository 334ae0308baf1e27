"""After an error of a disk, DRBD detaches that copy. If it was on the VM's host, only the standby node has the data."""

from __future__ import annotations

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.commands import DrainMember
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.cluster.membership.removal_preview import removal_impact
from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.ha.failover.commands import PromoteReplica, RecoverReplicas, UnprepareVm
from girginosvm.features.ha.failover.handlers import check_node_down
from girginosvm.features.ha.failover.policy_commands import PauseFailover, ResumeFailover
from girginosvm.features.ha.failover.queries import DrillFailover, ListProtections, SummarizeHa
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.disk_faults import break_disk, fill_pool, repair_disk
from tests.simulation.failover.faults import FAULTS, check_recovery, refuses_migration_target, restart
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import FIRST, SECOND


async def check_writes(cluster, vm):
    before = cluster.acknowledged[vm]
    await cluster.wait_until(lambda: cluster.acknowledged[vm] > before, 100)


async def lose_own_disk(cluster, vm):
    break_disk(cluster.first)
    await cluster.run_for(10)
    await check_writes(cluster, vm)


async def become_target_of_resync(cluster, vm):
    await lose_own_disk(cluster, vm)
    cluster.links[vm].read().sync_percent = 40
    repair_disk(cluster.first)
    cluster.run(RecoverReplicas(vm=vm))
    await cluster.run_for(5)
    assert disks(cluster, vm) == ["inconsistent", "up-to-date"]


async def restart_agent(node):
    node.kill("agent")
    await node.cluster.run_for(1)
    node.start()
    await node.cluster.run_for(10)


def disks(cluster, vm):
    return [cluster.links[vm].read().copies[node].disk for node in (FIRST, SECOND)]


def events(cluster):
    rows = cluster.engine.rows("SELECT kind FROM event WHERE kind LIKE 'vm.copy-%' ORDER BY log_index")
    return [row["kind"] for row in rows]


def refusal(cluster, command):
    with pytest.raises(Problem) as raised:
        cluster.run(command)
    return raised.value.code


async def delete(cluster, vm, **options):
    """Returns the nodes that retain a disk, which are also those that still have its volume."""
    cluster.acknowledged.pop(vm)
    cluster.run(DestroyVm(vm=vm, force=True, **options))
    cluster.first.start()
    await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM replica"))
    retained = [row["node"] for row in cluster.engine.rows("SELECT node FROM disk_kept ORDER BY node")]
    assert retained == [node.id for node in cluster.nodes if any(vm in path for path in node.state.section("volumes"))]
    return retained


BEHIND = pytest.mark.parametrize("fall_behind", [lose_own_disk, become_target_of_resync])


@BEHIND
def test_deletion_without_purge_keeps_the_copy_that_has_the_data(fall_behind):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await fall_behind(cluster, vm)
        assert await delete(cluster, vm) == [FIRST, SECOND]
        assert cluster.value("SELECT 1 FROM event WHERE kind = 'vm.copies-retained'")

    simulate(scenario)


def test_deletion_keeps_the_copy_that_has_the_data_although_no_node_has_reported_the_error():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for node in cluster.nodes:
            node.kill("agent")
        await lose_own_disk(cluster, vm)
        cluster.commit_delay_s = lambda command: 2 if type(command).__name__ == "ReportReplica" else 0.01
        cluster.second.start()
        assert await delete(cluster, vm) == [FIRST, SECOND]

    simulate(scenario)


@pytest.mark.parametrize(("purge", "retained"), [(False, [FIRST]), (True, [])])
def test_deletion_of_vm_with_equal_copies_keeps_at_most_one(purge, retained):
    async def scenario(cluster):
        assert await delete(cluster, await cluster.create_vm(), purge=purge) == retained

    simulate(scenario)


@pytest.mark.parametrize("node", ["first", "second"])
def test_loss_and_return_of_a_copy_are_events(node):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        break_disk(getattr(cluster, node))
        await cluster.run_for(10)
        assert events(cluster) == ["vm.copy-failed"]
        await check_recovery(cluster, vm)
        await cluster.wait_until(lambda: events(cluster) == ["vm.copy-failed", "vm.copy-restored"], 10)

    simulate(scenario)


@BEHIND
def test_vm_without_own_disk_is_shown_as_degraded_and_would_still_fail_over(fall_behind):
    async def scenario(cluster):
        vm, reader = await cluster.create_vm(), cluster.engine.reader
        await fall_behind(cluster, vm)
        (status,) = ListProtections().fetch(reader).items
        assert (status.state, [warning.code for warning in status.warnings]) == ("degraded", ["ha.degraded"])
        assert SummarizeHa().fetch(reader).unprotected_vms == 1
        assert DrillFailover(vm=vm).fetch(reader).would_fail_over
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 30)

    simulate(scenario)


@BEHIND
def test_commands_that_would_give_up_the_only_current_copy_are_refused(fall_behind):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await fall_behind(cluster, vm)
        commands = (UnprepareVm(vm=vm), RecoverReplicas(vm=vm, discard=SECOND))
        if fall_behind is become_target_of_resync:  # without any disk of its own, it can migrate
            commands += (MigrateVm(vm=vm),)
        for command in (*commands, BeginMaintenance(node=SECOND), DrainMember(node=SECOND)):
            assert refusal(cluster, command) == "replica-needed"
        assert refusal(cluster, RemoveMember(member=SECOND)) == "node-has-machines"
        with pytest.raises(Problem, match="depends on its copy"):  # the check of --lost
            check_node_down(cluster.engine.reader, SECOND, isolated=False)
        assert [vm in path for path in removal_impact(cluster.engine.reader, SECOND).disks] == [True]
        cluster.run(BeginMaintenance(node=SECOND, keep_vms=True))

    simulate(scenario)


def test_evacuation_of_standby_node_lists_vm_whose_disk_fails_during_the_maintenance():
    async def scenario(cluster):
        vm, evacuation = await cluster.create_vm(), ShowEvacuation(node=SECOND)
        cluster.run(BeginMaintenance(node=SECOND))
        assert evacuation.fetch(cluster.engine.reader).running == 0
        await lose_own_disk(cluster, vm)
        answer = evacuation.fetch(cluster.engine.reader)
        assert (answer.running, [(item.id, item.code) for item in answer.items]) == (1, [(vm, "replica-needed")])

    simulate(scenario)


def test_only_copy_takes_the_vm_over_after_link_and_host_have_failed():
    """Fails if the guest stops writing when its own disk breaks, if it does not answer on the standby node within 40 s
    of its host's power loss, or if an acknowledged write is lost."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        await lose_own_disk(cluster, vm)
        FAULTS["drbd-link"](cluster)
        await cluster.run_for(5)
        cluster.first.lose_power()
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 40)

    simulate(scenario)


@pytest.mark.parametrize("fault", ["first-power", "first-isolated"])
@pytest.mark.parametrize("is_version_9", [True, False])
def test_disk_that_fails_between_a_takeover_and_the_first_write_loses_nothing(is_version_9, fault):
    """Fails if a write is lost, even when DRBD 9 lets the guest continue on the old node's copy, which is to be
    overwritten."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        resource = cluster.links[vm].read()
        resource.is_version_9 = is_version_9
        FAULTS[fault](cluster)
        break_disk(cluster.second)
        await cluster.wait_until(lambda: resource.copies[SECOND].primary and disks(cluster, vm)[1] == "missing")
        before = cluster.acknowledged[vm]
        cluster.set_cuts(())
        cluster.first.start()
        await cluster.run_for(40)
        assert (cluster.acknowledged[vm] > before) == (is_version_9 and fault == "first-power"), cluster.describe()
        cluster.second.lose_power()
        await cluster.run_for(2)
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_copy_that_has_failed_unnoticed_by_its_node_is_not_promoted_without_force():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.second.kill("agent")
        break_disk(cluster.second)
        await cluster.run_for(10)
        for node in cluster.nodes:
            node.lose_power()
        repair_disk(cluster.second)
        cluster.second.start()
        await cluster.run_for(40)
        assert refusal(cluster, PromoteReplica(vm=vm)) == "replica-outdated"

    simulate(scenario)


def test_vm_does_not_start_from_its_old_copy_after_a_boot_unless_that_is_forced():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.first.kill("agent")  # only the standby node can report the error
        await lose_own_disk(cluster, vm)
        for node in cluster.nodes:
            node.lose_power()
        repair_disk(cluster.first)
        cluster.first.start()
        await cluster.run_for(60)
        assert not cluster.answering(vm)
        assert "--force" in cluster.value("SELECT problem FROM replica_found WHERE node = ?", FIRST)
        cluster.acknowledged[vm] = 0
        cluster.run(RecoverReplicas(vm=vm, force=True))
        await check_writes(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("is_protected", [False, True], ids=["restart", "failover"])
def test_vm_without_a_disk_whose_migration_is_cut_off_runs_with_every_write_after_a_restart(is_protected):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        if not is_protected:
            cluster.run(PauseFailover(vm=vm))
            await cluster.wait_until(lambda: not cluster.is_protected(vm))
        last_step = "n2 replicas.allow_two_primaries"  # before the target's promotion
        cluster.on_step = lambda: cluster.steps[-1].endswith(last_step) and FAULTS["pair-link"](cluster)
        await lose_own_disk(cluster, vm)
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.run_for(40)
        cluster.on_step = lambda: None
        cluster.set_cuts(())
        repair_disk(cluster.first)
        await cluster.run_for(30)
        if is_protected:
            assert cluster.answering(vm) == [cluster.second]
        else:
            assert refuses_migration_target(cluster, vm)
            await restart(cluster, vm)
            cluster.run(ResumeFailover(vm=vm))
        await check_writes(cluster, vm)
        await check_recovery(cluster, vm)

    simulate(scenario)


def test_vm_whose_only_current_copy_is_lost_can_be_forced_to_use_the_old_one_when_it_is_off():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        await lose_own_disk(cluster, vm)
        cluster.second.lose_power()
        repair_disk(cluster.first)
        await cluster.run_for(30)
        assert refusal(cluster, RecoverReplicas(vm=vm, force=True)) == "replica-in-use"
        cluster.run(RemoveMember(member=SECOND, lost=True))
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        cluster.acknowledged[vm] = 0
        cluster.run(RecoverReplicas(vm=vm, force=True))
        cluster.run(StartVm(vm=vm))
        await check_writes(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("order", [("first", "second"), ("second", "first")])
@pytest.mark.parametrize("is_version_9", [True, False])
def test_guest_continues_by_itself_when_full_pools_have_space_again(is_version_9, order):
    async def scenario(cluster):
        vm, nodes = await cluster.create_vm(), [getattr(cluster, name) for name in order]
        cluster.links[vm].read().is_version_9 = is_version_9
        for node in nodes:
            fill_pool(node)
            await cluster.run_for(5)
        assert (disks(cluster, vm), cluster.answering(vm)) == (["missing", "missing"], [])
        assert "ha repair" in cluster.value("SELECT problem FROM vm_found")
        for node in nodes:  # the older copy first, and by an agent that has not seen the pool full
            node.kill("agent")
            repair_disk(node)
            await restart_agent(node)
        await check_writes(cluster, vm)
        await cluster.wait_until(lambda: disks(cluster, vm) == ["up-to-date"] * 2 and cluster.is_protected(vm), 100)

    simulate(scenario)


@pytest.mark.parametrize("own_fault", [break_disk, fill_pool])
def test_guest_without_own_disk_continues_each_time_that_the_other_pool_has_space_again(own_fault):
    """DRBD 9 gives up the connection, although the copies do not differ."""

    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.links[vm].read().is_version_9 = True
        own_fault(cluster.first)
        await cluster.run_for(5)
        for _ in range(2):
            fill_pool(cluster.second)
            await cluster.run_for(5)
            assert (disks(cluster, vm), cluster.answering(vm)) == (["missing", "missing"], [])
            repair_disk(cluster.second)
            await check_writes(cluster, vm)
        assert not cluster.value("SELECT 1 FROM event WHERE kind = 'vm.copies-differ'")

    simulate(scenario)


@pytest.mark.parametrize("is_version_9", [False, True])
def test_standby_copy_that_has_missed_writes_of_a_protected_vm_takes_nothing_over(is_version_9):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.links[vm].read().is_version_9 = is_version_9
        cluster.first.kill("agent")  # so the VM stays protected
        fill_pool(cluster.second)
        await cluster.run_for(3)
        cluster.first.lose_power()
        repair_disk(cluster.second)
        await cluster.run_for(30)
        # DRBD 8.4 knows that it is old, but only until a boot.
        assert (disks(cluster, vm)[1], cluster.answering(vm)) == ("up-to-date" if is_version_9 else "missing", [])
        cluster.second.lose_power()
        cluster.second.start()
        await cluster.run_for(40)
        assert (disks(cluster, vm)[1], cluster.answering(vm)) == ("up-to-date", [])
        assert refusal(cluster, PromoteReplica(vm=vm)) == "replica-outdated"

    simulate(scenario)


@pytest.mark.parametrize("name", ["first", "second"])
def test_copy_with_another_error_is_attached_only_at_the_request_of_a_user(name):
    async def scenario(cluster):
        vm, node = await cluster.create_vm(), getattr(cluster, name)
        cluster.run(RecoverReplicas())  # an earlier request does not count
        await cluster.run_for(1)
        break_disk(node)
        await cluster.run_for(5)
        fill_pool(node)  # nor does a pool that fills up afterwards
        await cluster.run_for(5)
        repair_disk(node)
        await restart_agent(node)
        assert cluster.links[vm].read().copies[node.id].disk == "missing"
        assert "ha repair" in cluster.value("SELECT problem FROM replica_found WHERE node = ?", node.id)
        node.kill("agent")
        cluster.run(RecoverReplicas(vm=vm))
        await restart_agent(node)
        assert disks(cluster, vm) == ["up-to-date"] * 2

    simulate(scenario)


def test_migration_during_which_the_own_disk_fails_never_discards_the_other_copy():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.transfer_s = 5
        cluster.on_step = lambda: cluster.steps[-1].endswith(" copy") and break_disk(cluster.first)
        cluster.run(MigrateVm(vm=vm))
        cluster.set_cuts({"migration"})
        await cluster.wait_until(cluster.is_idle)
        FAULTS["drbd-link"](cluster)
        await cluster.run_for(10)
        assert not cluster.links[vm].read().copies[SECOND].discards
        await check_recovery(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("fields", [{"force": True}, {"discard": SECOND}, {"force": True, "discard": SECOND}])
def test_recovery_leaves_healthy_copies_as_they_are(fields):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(RecoverReplicas(vm=vm, **fields))
        await cluster.run_for(10)
        assert disks(cluster, vm) == ["up-to-date", "up-to-date"]
        assert (
            cluster.value("SELECT forced FROM replica_set"),
            cluster.value("SELECT protected FROM replica_set"),
        ) == ("", 1)
        await check_writes(cluster, vm)

    simulate(scenario)
