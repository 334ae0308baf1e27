"""What happens to a protected VM after one fault. The cluster checks the promises all the time."""

from __future__ import annotations

import msgspec
import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.administration.cluster.commands import RecordRecovery
from girginosvm.features.ha.failover import failover
from girginosvm.features.ha.failover.commands import PromoteReplica, RecoverReplicas
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa, EndHold, PauseFailover, ResumeFailover
from girginosvm.features.ha.failover.queries import DrillFailover, ListDecisions, ListFlaps, SummarizeHa
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.monitoring.diagnostics.cluster_checks import check_failover
from girginosvm.features.monitoring.diagnostics.facts import Facts, Situation
from girginosvm.features.replication.protection.commands import ReportProtected
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.faults import FAULTS, check_recovery, isolate, repair
from tests.simulation.failover.simulated_cluster import BrokenPromise, simulate
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import add_node

HOST_FAILURES = ("first-power", "first-isolated")


@pytest.mark.parametrize("fault", HOST_FAILURES)
def test_vm_of_failed_host_starts_on_standby_node(fault):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        assert DrillFailover(vm=vm).fetch(cluster.engine.reader).would_fail_over
        await cluster.run_for(3)
        FAULTS[fault](cluster)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 24)
        await check_recovery(cluster, vm)
        assert cluster.reasons(vm) == ["waiting", "failover"]
        assert cluster.answering(vm) == [cluster.second]
        last = ListDecisions().fetch(cluster.engine.reader).items[0]
        assert "" < last.contact_at < last.unreachable_at < last.at < min(last.promoted_at, last.running_at)

    simulate(scenario)


def test_killed_qemu_is_started_again_on_its_node():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        FAULTS["first-qemu-killed"](cluster)
        assert cluster.answering(vm) == []
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 24)
        await check_recovery(cluster, vm)
        assert (cluster.answering(vm), cluster.reasons(vm)) == ([cluster.first], [])

    simulate(scenario)


@pytest.mark.parametrize(
    "fault", sorted(FAULTS.keys() - {*HOST_FAILURES, "both-power", "all-links", "first-qemu-killed"})
)
def test_other_fault_neither_moves_nor_disconnects_vm(fault):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.steps.clear()
        FAULTS[fault](cluster)
        await cluster.run_for(600 if fault == "no-leader" else 30)
        before = cluster.acknowledged[vm]
        await cluster.run_for(1)
        assert cluster.acknowledged[vm] > before
        await check_recovery(cluster, vm)
        assert cluster.unanswered_s[vm] == 0
        assert not [step for step in cluster.steps if "domains." in step]

    simulate(scenario)


def test_vm_waits_during_outage_of_whole_network_and_continues():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.steps.clear()
        FAULTS["all-links"](cluster)
        await cluster.run_for(60)
        assert cluster.answering(vm) == []
        cluster.set_cuts(cluster.cuts - {SECOND})
        await cluster.run_for(2)
        await check_recovery(cluster, vm)
        assert not [step for step in cluster.steps if "domains." in step]

    simulate(scenario)


def test_failover_waits_for_quorum_and_a_user_after_loss_of_all_hosts():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for fault in ("witness-power", "first-power", "second-power"):
            FAULTS[fault](cluster)
        await cluster.run_for(1)
        cluster.second.start()
        await cluster.run_for(40)
        assert cluster.answering(vm) == []
        cluster.witness_is_on = True
        await cluster.run_for(20)
        assert (cluster.answering(vm), cluster.reasons(vm)[-1]) == ([], "standby-booted")
        cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 10)
        isolate(cluster.first)
        cluster.first.start()  # its database still has the VM there
        await cluster.run_for(60)
        assert not cluster.first.domain(vm)

    simulate(scenario)


async def fail_after_writing_alone(cluster):
    vm = await cluster.create_vm()
    FAULTS["drbd-link"](cluster)
    await cluster.run_for(5)
    cluster.first.lose_power()
    await cluster.run_for(40)
    assert (cluster.answering(vm), cluster.reasons(vm)) == ([], ["outdated"])
    with pytest.raises(Problem, match="outdated"):
        cluster.run(PromoteReplica(vm=vm))
    return vm


def test_outdated_copy_is_used_with_force_only_and_user_resolves_split_brain():
    async def scenario(cluster):
        vm = await fail_after_writing_alone(cluster)
        cluster.acknowledged[vm] = 0
        cluster.run(PromoteReplica(vm=vm, force=True))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        repair(cluster)
        await cluster.run_for(60)
        assert not cluster.links[vm].read().connected
        cluster.run(RecoverReplicas(vm=vm, discard=FIRST))
        await check_recovery(cluster, vm)
        assert cluster.value("SELECT discards FROM replica_set") == ""  # the choice is not used for the next one

    simulate(scenario)


def test_failed_disk_of_standby_node_ends_protection():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.links[vm].read().copies[SECOND].disk = "missing"
        await cluster.wait_until(lambda: not cluster.is_protected(vm), 2)
        cluster.first.lose_power()
        await cluster.run_for(40)
        assert cluster.reasons(vm) == ["outdated"]

    simulate(scenario)


def test_vm_stays_protected_after_error_of_its_own_disk_which_recover_attaches_again():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        copy = cluster.links[vm].read().copies[FIRST]
        copy.disk = "missing"
        await cluster.run_for(10)
        assert (cluster.is_protected(vm), cluster.value("SELECT sum(detached) FROM replica")) == (1, 1)
        cluster.run(RecoverReplicas())
        await cluster.run_for(3)
        assert (copy.disk, cluster.value("SELECT sum(detached) FROM replica")) == ("up-to-date", 0)

    simulate(scenario)


@pytest.mark.parametrize("is_protected", [True, False], ids=["failover", "promote"])
def test_takeover_during_migration_boots_vm_instead_of_resuming_its_old_memory(is_protected):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        if not is_protected:
            cluster.run(PauseFailover(vm=vm))
            await cluster.wait_until(lambda: not cluster.is_protected(vm))
        cluster.on_step = lambda: cluster.steps[-1].endswith("confirm") and cluster.first.lose_power()
        cluster.run(MigrateVm(vm=vm))
        await cluster.run_for(30)
        assert cluster.reasons(vm)[-1] == ("failover" if is_protected else "paused")
        if not is_protected:
            cluster.run(PromoteReplica(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm), 5)
        assert cluster.second.domain(vm)["reason"] == "booted"

    simulate(scenario)


def test_migration_ends_without_reboot_when_copies_lose_their_connection():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.transfer_s = 5
        cluster.on_step = lambda: cluster.steps[-1].endswith(" copy") and FAULTS["drbd-link"](cluster)
        cluster.run(MigrateVm(vm=vm))
        await cluster.run_for(20)
        await check_recovery(cluster, vm)
        assert (cluster.answering(vm), cluster.unanswered_s[vm]) == ([cluster.first], 0)
        assert not cluster.value("SELECT 1 FROM event WHERE kind = 'vm.copies-differ'")

    simulate(scenario)


async def deliver_report_late(cluster):
    vm = await cluster.create_vm()
    cluster.run(PauseFailover(vm=vm))
    await cluster.run_for(2)
    cluster.commit_delay_s = lambda command: 15 if isinstance(command, ReportProtected) else 0.01
    cluster.run(ResumeFailover(vm=vm))
    await cluster.run_for(5)
    FAULTS["drbd-link"](cluster)
    await cluster.run_for(6)
    cluster.first.lose_power()
    await cluster.run_for(40)
    return cluster.reasons(vm)


def test_late_report_does_not_protect_vm_that_has_written_alone():
    assert simulate(deliver_report_late) == ["outdated"]


@pytest.mark.parametrize(("command", "reason"), [(lambda vm: DisarmHa(), "disarmed"), (PauseFailover, "paused")])
def test_vm_without_failover_writes_and_answers_on_isolated_host(command, reason):
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.run(command(vm=vm))
        await cluster.run_for(2)
        isolate(cluster.first)
        before = cluster.acknowledged[vm]
        await cluster.run_for(40)
        assert (cluster.unanswered_s[vm], cluster.reasons(vm)) == (0, [reason])
        assert cluster.acknowledged[vm] > before

    simulate(scenario)


def test_vm_is_on_hold_after_three_failovers_until_unflap():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for _ in range(4):
            await check_recovery(cluster, vm)
            isolate(cluster.answering(vm)[0])
            await cluster.run_for(30)
        assert cluster.reasons(vm) == ["waiting", "failover"] * 3 + ["flapping"]
        assert [(row.state, row.failovers) for row in ListFlaps().fetch(cluster.engine.reader).items] == [("held", 3)]
        summary = SummarizeHa(window="1h").fetch(cluster.engine.reader)
        assert (summary.failovers, summary.vms_not_started, summary.unprotected_vms) == (3, 1, 1)
        cluster.run(EndHold(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm), 5)
        assert [row.failovers for row in ListFlaps().fetch(cluster.engine.reader).items] == [1]

    simulate(scenario)


@pytest.mark.parametrize("chosen", [0, 1])
def test_vm_with_higher_priority_gets_the_memory(chosen):
    async def scenario(cluster):
        vms = [await cluster.create_vm(name, memory_mb=4096) for name in ("a", "b")]
        high, low = vms[chosen], vms[1 - chosen]
        cluster.run(ChangeHaSettings(vm=high, priority=5))
        add_node(cluster.engine, SECOND, memory_gb=6)
        assert [DrillFailover(vm=vm).fetch(cluster.engine.reader).would_fail_over for vm in (high, low)] == [
            True,
            False,
        ]
        cluster.first.lose_power()
        await cluster.run_for(30)
        assert (cluster.reasons(high)[-1], cluster.reasons(low)[-1]) == ("failover", "memory")

    simulate(scenario)


def test_guest_that_has_shut_itself_down_stays_off():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        cluster.first.domains.kill(vm, reason="shutdown")
        await cluster.run_for(2)
        cluster.first.lose_power()
        await cluster.run_for(30)
        assert cluster.reasons(vm) == ["stopped"]

    simulate(scenario)


@pytest.mark.parametrize("survivor", ["first", "second"])
def test_recovery_of_cluster_starts_no_vm_and_lets_running_ones_continue(survivor):
    async def scenario(cluster):
        vm, node = await cluster.create_vm(), getattr(cluster, survivor)
        cluster.witness_is_on = False
        cluster.other(node).lose_power()
        await cluster.run_for(30)
        before = cluster.acknowledged[vm]
        cluster.run(
            RecordRecovery(member=node.id, recovery="r", gone=(), last_index=1, last_term=1, proof="off"), node.id
        )
        cluster.witness_is_on = True  # in this model, that gives the node its quorum
        await cluster.run_for(30)
        assert not SummarizeHa().fetch(cluster.engine.reader).armed
        assert (cluster.acknowledged[vm] > before) == (survivor == "first")

    simulate(scenario)


def test_guest_that_a_full_pool_has_paused_continues_on_its_node():
    async def scenario(cluster):
        vm = await cluster.create_vm()
        for fault in ("first-pool-full", "second-pool-full"):
            FAULTS[fault](cluster)
        await cluster.run_for(10)
        assert cluster.answering(vm) == []
        await check_recovery(cluster, vm)
        assert (cluster.answering(vm), cluster.reasons(vm)) == ([cluster.first], [])

    simulate(scenario)


def test_drill_and_doctor_name_a_node_that_cannot_protect_its_vm():
    async def scenario(cluster):
        vm, reader = await cluster.create_vm(), cluster.engine.reader
        (result,) = check_failover(Situation(reader, "", 0))
        assert (result.code, result.values["count"]) == ("failover.ok", 1)
        cluster.run(DisarmHa())
        await cluster.run_for(2)
        cluster.first.state.broken = ("replicas.set_fencing",)
        cluster.run(ArmHa())
        await cluster.run_for(10)
        assert DrillFailover(vm=vm).fetch(reader).obstacles[0].endswith("replicas.set_fencing has failed")
        results = check_failover(Situation(reader, "", 0, Facts(system_uuid=vm)))
        assert [result.code for result in results] == ["failover.nested", "failover.unprotected"]

    simulate(scenario)


def test_version_that_accepts_outdated_copy_is_caught(monkeypatch):
    load = failover.load_facts
    monkeypatch.setattr(failover, "load_facts", lambda *rest: msgspec.structs.replace(load(*rest), protected=True))
    with pytest.raises(BrokenPromise, match="lost writes"):
        simulate(fail_after_writing_alone)


def test_version_that_ignores_epoch_is_caught(monkeypatch):
    def apply(command, tx, original=ReportProtected.apply):
        return original(msgspec.structs.replace(command, **tx.one("SELECT epoch FROM replica_set")), tx)

    monkeypatch.setattr(ReportProtected, "apply", apply)
    with pytest.raises(BrokenPromise, match="lost writes"):
        simulate(deliver_report_late)
