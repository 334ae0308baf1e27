"""A VM starts at once after a takeover, and only its network waits. The cluster checks the promises all the time."""

from __future__ import annotations

import asyncio
from functools import partial

import msgspec
import pytest

from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa, PauseFailover, ReportHaSettings
from girginosvm.features.ha.failover.queries import ListDecisions
from girginosvm.features.ha.failover.settings_commands import ChangeHaSettings
from girginosvm.features.replication.protection import plan
from girginosvm.features.replication.protection.failover_policy import Policy
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.migration import source
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from tests.simulation.failover.faults import FAULTS, add_routed_network, check_recovery, isolate, repair
from tests.simulation.failover.simulated_cluster import BrokenPromise, simulate
from tests.simulation.failover.simulated_node import CLOCK_ERROR
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.node_records import add_node

MANY = [3, pytest.param(50, marks=pytest.mark.soak)]


async def create_vms(cluster, count=1):
    """Return protected VMs in the worst case: the old host's clock is slow, the new one's fast, and DRBD is late."""
    cluster.first.clock_rate, cluster.second.clock_rate = 1 - CLOCK_ERROR, 1 + CLOCK_ERROR
    vms = [await cluster.create_vm(f"vm{number}", memory_mb=64) for number in range(count)]
    await cluster.run_for(3)
    cluster.notice_losses_late(1.5, 1.5)
    cluster.steps.clear()
    cluster.unanswered_s.clear()
    return vms


async def take_over(cluster, vm, node=None):
    """Return as soon as the guest runs on the standby node of a host that has just failed."""
    node = node or cluster.second
    await cluster.run_for(0.75)
    node.accuse(cluster.other(node))
    await cluster.wait_until(lambda: node.domain(vm), 2)


def steps(cluster, node):
    return [step.split()[2] for step in cluster.steps if step.split()[1] == f"n{node.id[0]}"]


def last_decision(cluster):
    return ListDecisions().fetch(cluster.engine.reader).items[0]


async def fail_host(fault, count, cluster):
    vms = await create_vms(cluster, count)
    FAULTS[fault](cluster)
    await take_over(cluster, vms[0])
    await cluster.wait_until(lambda: all(map(cluster.second.domain, vms)), 1)
    await cluster.run_for(1)
    return vms


@pytest.mark.parametrize("count", MANY)
@pytest.mark.parametrize("fault", ["first-power", "first-isolated"])
def test_vms_start_with_one_entry_each_and_get_their_network_after_the_lease(fault, count):
    async def scenario(cluster):
        vms = await fail_host(fault, count, cluster)
        done = steps(cluster, cluster.second)
        assert [cluster.second.open_taps(vm) for vm in vms] == [set()] * count
        assert not cluster.second.announced
        assert (done[0], done.count("DecideFailover")) == ("DecideFailover", count)
        # No proposal has waited for another one: the simulator commits each within 50 ms.
        decided_s = [float(step.split()[0]) for step in cluster.steps if step.endswith("DecideFailover")]
        assert round(max(decided_s) - min(decided_s), 2) <= 0.05
        assert ("ReportUnprotected" in done, done.count("replicas.disconnect")) == (False, count)
        assert cluster.value("SELECT sum(wrote_alone) FROM replica_set") == count
        # A delayed request can be granted until the takeover, which was a second ago.
        await cluster.wait_until(lambda: all(cluster.answering(vm) == [cluster.second] for vm in vms), 5)
        await cluster.run_for(1)
        assert len(cluster.second.announced) == count
        last = last_decision(cluster)
        assert "" < last.contact_at < last.at < last.promoted_at < last.network_open_at
        assert last.at < last.running_at < last.network_open_at
        assert last.facts.rule == "fast"
        await check_recovery(cluster, vms[0])

    simulate(scenario)


def test_slow_drbd_is_read_once_before_and_once_after_the_steps_of_a_takeover():
    async def scenario(cluster):
        (vm,), calls = await create_vms(cluster), []

        async def delay(method):
            if method.startswith("replicas."):
                calls.append(method.removeprefix("replicas."))
                await asyncio.sleep(0.04)

        cluster.first.lose_power()
        await cluster.run_for(0.75)
        cluster.second.state.apply_faults = delay
        cluster.second.accuse(cluster.first)
        await cluster.wait_until(lambda: cluster.second.domain(vm), 2)
        # The first read is that for the decision.
        assert calls[:5] == ["observe", "observe", "disconnect", "promote", "observe"]

    simulate(scenario)


@pytest.mark.parametrize("chosen", [0, 1])
def test_vm_with_higher_priority_gets_the_memory_although_its_entry_is_slower(chosen):
    async def scenario(cluster):
        vms = [await cluster.create_vm(name, memory_mb=4096) for name in ("a", "b")]
        high, low = vms[chosen], vms[1 - chosen]
        cluster.run(ChangeHaSettings(vm=high, priority=5))
        add_node(cluster.engine, SECOND, memory_gb=6)
        cluster.commit_delay_s = lambda command: 0.1 if getattr(command, "vm", "") == high else 0.01
        cluster.first.lose_power()
        await take_over(cluster, high)
        await cluster.run_for(8)
        assert (cluster.reasons(high), cluster.reasons(low)) == (["failover"], ["memory"])

    simulate(scenario)


def test_false_alarm_only_restarts_the_vm():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        await take_over(cluster, vm)
        await check_recovery(cluster, vm)
        assert (cluster.answering(vm), cluster.reasons(vm)) == ([cluster.second], ["failover"])

    simulate(scenario)


def test_interfaces_open_on_a_host_that_cannot_protect_the_vm():
    """Such is a host with a DRBD 9 that is not safe for failover."""

    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        cluster.second.state.broken = ("replicas.set_fencing",)
        await take_over(cluster, vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 8)
        assert not cluster.is_protected(vm)

    simulate(scenario)


def test_interfaces_open_without_a_look_at_drbd(monkeypatch):
    async def scenario(cluster):
        (vm,) = await fail_host("first-isolated", 1, cluster)
        observe = FakeReplicas.observe

        async def observe_slowly(self):
            await asyncio.sleep(30)
            return await observe(self)

        await cluster.run_for(2.5)
        monkeypatch.setattr(FakeReplicas, "observe", observe_slowly)
        assert not cluster.second.open_taps(vm)
        await cluster.wait_until(lambda: last_decision(cluster).network_open_at, 3)
        assert cluster.answering(vm) == [cluster.second]

    simulate(scenario)


def test_interfaces_open_while_drbd_takes_long_to_reconnect(monkeypatch):
    calls = []

    async def reconnect_slowly(self, vm, **_):
        calls.append(vm)
        await asyncio.sleep(30)

    async def scenario(cluster):
        monkeypatch.setattr(FakeReplicas, "reconnect", reconnect_slowly)
        (vm,) = await fail_host("first-power", 1, cluster)
        assert (calls, cluster.second.open_taps(vm)) == ([vm], set())
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 5)

    simulate(scenario)


def test_fast_rule_records_no_hold():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        FAULTS["first-agent-killed"](cluster)  # so the VM stays protected
        cluster.run(PauseFailover(vm=vm))
        cluster.second.accuse(cluster.first, 4)
        await cluster.run_for(5)
        assert (cluster.reasons(vm), steps(cluster, cluster.second).count("DecideFailover")) == ([], 1)

    simulate(scenario)


async def return_with_dead_libvirt(cluster):
    """The old guest cannot be ended, and still has its lease when its node learns of the takeover."""
    (vm,) = await create_vms(cluster)
    FAULTS["first-libvirt-dead"](cluster)
    isolate(cluster.first)
    await take_over(cluster, vm)
    cluster.set_cuts(())
    await cluster.run_for(10)
    assert cluster.first.domain(vm)
    await check_recovery(cluster, vm)
    return cluster.answering(vm) == [cluster.second]


def test_old_node_closes_the_interfaces_before_it_completes_writes():
    assert simulate(return_with_dead_libvirt)


def test_old_guest_gets_no_network_through_an_interface_that_was_removed_since():
    async def scenario(cluster):
        network, (vm,) = add_routed_network(cluster), await create_vms(cluster)
        cluster.run(AddInterface(vm=vm, network=network))
        await cluster.wait_until(lambda: cluster.is_idle() and len(cluster.first.open_taps(vm)) == 2)
        FAULTS["first-libvirt-dead"](cluster)
        isolate(cluster.first)
        await take_over(cluster, vm)
        await cluster.run_for(8)
        cluster.run(RemoveInterface(vm=vm, number=1))
        cluster.set_cuts(())
        await cluster.run_for(10)
        assert (bool(cluster.first.domain(vm)), cluster.answering(vm)) == (True, [cluster.second])

    simulate(scenario)


def stop_programs(cluster):
    """The kernel of the first host goes on, and with it DRBD and the answers to probes."""
    for fault in ("first-agent-hangs", "first-guard-killed", "first-raft-link"):
        FAULTS[fault](cluster)


@pytest.mark.parametrize(("seconds", "has_gap"), [(2.5, False), (10, True)])
def test_host_whose_programs_stop_for_a_while_keeps_its_vm(seconds, has_gap):
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        stop_programs(cluster)
        await cluster.run_for(seconds)
        await check_recovery(cluster, vm)
        await cluster.run_for(30)
        assert (cluster.answering(vm), cluster.unanswered_s[vm] > 0) == ([cluster.first], has_gap)
        assert "failover" not in cluster.reasons(vm)

    simulate(scenario)


@pytest.mark.parametrize("raft_hangs", [True, False])
def test_hung_host_is_taken_over_by_the_slow_rule(raft_hangs):
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        stop_programs(cluster)
        cluster.set_cuts(cluster.cuts if raft_hangs else ())
        await cluster.run_for(17)
        assert not cluster.second.domain(vm)
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 4)
        assert (last_decision(cluster).facts.rule, last_decision(cluster).facts.connected) == ("slow", True)
        assert cluster.links[vm].read().copies[FIRST].primary
        await check_recovery(cluster, vm)

    simulate(scenario)


@pytest.mark.parametrize("count", MANY)
@pytest.mark.parametrize(
    "fault", ["second-power", "second-guard-killed", "first-guard-killed", "lease-link", "pair-link"]
)
def test_vms_lose_their_protection_and_no_frame_without_their_standby_node(fault, count):
    async def scenario(cluster):
        vms = await create_vms(cluster, count)
        FAULTS[fault](cluster)
        await cluster.wait_until(lambda: not any(map(cluster.is_protected, vms)), 3.25)
        await cluster.run_for(1)
        before = dict(cluster.acknowledged)
        await cluster.run_for(5)
        assert [(cluster.unanswered_s[vm], cluster.acknowledged[vm] > before[vm]) for vm in vms] == [(0, True)] * count

    simulate(scenario)


@pytest.mark.parametrize(("gap_s", "node"), [(1, SECOND), (2.5, FIRST)])
def test_late_entry_takes_the_vm_by_force_or_fails_by_its_epoch(gap_s, node):
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        cluster.commit_delay_s = lambda command: 10 if isinstance(command, DecideFailover) else 0.01
        isolate(cluster.first)
        await cluster.run_for(0.75)
        cluster.second.accuse(cluster.first)
        await cluster.run_for(gap_s - 0.75)
        cluster.set_cuts(cluster.cuts - {FIRST} if node == FIRST else ())
        await cluster.run_for(2)
        cluster.set_cuts(())
        await cluster.run_for(15)
        await check_recovery(cluster, vm)
        assert [each.id for each in cluster.answering(vm)] == [node]

    simulate(scenario)


async def interrupt_standby(fault, step, cluster):
    """Returns whether the takeover has had that many steps on the standby node."""
    (vm,) = await create_vms(cluster)
    was_reached = []

    def interrupt():
        if len(steps(cluster, cluster.second)) == step and not was_reached:
            was_reached.append(True)
            FAULTS[fault](cluster)

    cluster.on_step = interrupt
    isolate(cluster.first)
    await cluster.run_for(0.75)
    cluster.second.accuse(cluster.first)
    for _ in range(8):
        await cluster.run_for(1)
        cluster.second.start()
    await check_recovery(cluster, vm)
    assert cluster.answering(vm) == [cluster.second]
    starts = [name for name in steps(cluster, cluster.second) if name in ("domains.start", "warm_standbys.activate")]
    assert fault == "second-power" or len(starts) == 1
    return bool(was_reached)


@pytest.mark.parametrize("stride", [7, 1])
@pytest.mark.parametrize("fault", ["second-agent-killed", "second-power"])
def test_standby_node_that_fails_after_any_step_does_not_open_early(fault, stride):
    step = 1
    while simulate(partial(interrupt_standby, fault, step)):
        step += stride
    assert step > 8


def test_standby_node_that_boots_before_it_has_disconnected_waits_for_the_last_writes():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        cluster.on_step = lambda: cluster.steps[-1].endswith("DecideFailover") and cluster.second.lose_power()
        FAULTS["first-raft-link"](cluster)
        cluster.second.accuse(cluster.first)
        await cluster.wait_until(lambda: not cluster.second.is_on, 2)
        cluster.set_cuts(())
        await cluster.run_for(10)
        assert cluster.reasons(vm) == ["failover", "outdated"]
        isolate(cluster.first)
        cluster.on_step = lambda: None
        cluster.second.start()
        await cluster.run_for(60)
        assert not cluster.second.domain(vm)
        await check_recovery(cluster, vm)
        assert cluster.value("SELECT promoted_at_ms FROM ha_decision WHERE action = 'failover'")

    simulate(scenario)


def test_copy_that_is_behind_at_the_takeover_catches_up_first():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        resource = cluster.links[vm].read()

        def begin_resync():
            if cluster.steps[-1].endswith("DecideFailover"):
                resource.sync_percent, resource.copies[SECOND].disk = 50, "inconsistent"

        cluster.on_step = begin_resync
        FAULTS["first-raft-link"](cluster)
        cluster.second.accuse(cluster.first)
        await cluster.run_for(10)
        assert (bool(resource.connected), cluster.second.domain(vm)) == (True, None)
        with cluster.links[vm].edit():
            resource.sync_percent = 100
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 3)

    simulate(scenario)


def test_interfaces_open_after_the_longer_lease_of_a_node_that_applies_no_entries():
    """Such is a node with release 0.2.0 after the feature level was raised."""

    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        cluster.run(ArmHa(dead_after="off"))
        await cluster.run_for(5)
        FAULTS["first-log-stalled"](cluster)
        cluster.run(ArmHa(dead_after="800ms"))
        await cluster.run_for(5)
        isolate(cluster.first)
        await take_over(cluster, vm)
        await cluster.run_for(8)
        assert cluster.answering(vm) == [cluster.first]
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second], 12)

    simulate(scenario)


async def request_after_takeover(request, cluster):
    network, (vm,) = add_routed_network(cluster), await create_vms(cluster)
    cluster.transfer_s = 0.1
    isolate(cluster.first)
    await take_over(cluster, vm)
    await cluster.wait_until(lambda: last_decision(cluster).running_at, 1)
    cluster.run(request(vm, network))
    await cluster.run_for(10)
    return cluster.answering(vm) == [cluster.second]


def unprepare(vm, network):
    return UnprepareVm(vm=vm)


@pytest.mark.parametrize(
    "request_",
    [
        unprepare,
        lambda vm, _: PauseFailover(vm=vm),
        lambda *_: DisarmHa(),
        lambda vm, network: AddInterface(vm=vm, network=network),
    ],
    ids=["unprepare", "pause", "disarm", "interface"],
)
def test_no_request_opens_the_interfaces_early(request_):
    assert simulate(partial(request_after_takeover, request_))


def test_deletion_frees_no_address_that_the_old_guest_still_uses():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        isolate(cluster.first)
        await take_over(cluster, vm)
        cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        await cluster.wait_until(lambda: not cluster.addresses(vm), 10)
        assert cluster.answering(vm) == []

    simulate(scenario)


def destroy(vm):
    return DestroyVm(vm=vm, force=True, purge=True)


async def free_address(cluster, vm, request):
    cluster.run(request)
    await cluster.wait_until(lambda: not cluster.addresses(vm), 90)
    assert cluster.first not in cluster.answering(vm)


def test_removal_of_an_interface_frees_no_address_that_the_old_guest_still_uses():
    """Fails if the address is freed while the guest on the isolated host still answers, or is not freed within 90 s."""

    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        isolate(cluster.first)
        await take_over(cluster, vm)
        await cluster.wait_until(lambda: last_decision(cluster).running_at, 1)
        await free_address(cluster, vm, RemoveInterface(vm=vm, number=0))

    simulate(scenario)


def test_deletion_waits_for_leases_that_are_granted_after_it_has_begun():
    async def scenario(cluster):
        (vm,) = await create_vms(cluster)

        def break_drbd():  # so the standby node goes on granting
            if cluster.steps[-1].endswith("DecideFailover"):
                cluster.second.state.broken = ("replicas.observe",)

        cluster.on_step = break_drbd
        FAULTS["first-raft-link"](cluster)
        cluster.second.accuse(cluster.first)
        await cluster.wait_until(lambda: cluster.reasons(vm), 2)
        cluster.run(destroy(vm))
        await cluster.run_for(3)
        cluster.second.state.broken = ()
        await cluster.run_for(0.25)
        await cluster.wait_until(lambda: not cluster.addresses(vm), 90)
        assert cluster.answering(vm) == []

    simulate(scenario)


@pytest.mark.parametrize("broken", [(), ("replicas.ensure",)], ids=["closed", "no-lease"])
def test_deletion_after_a_boot_waits_as_long_as_the_policy_of_the_cluster_says(broken):
    """Fails if the deleted VM's address is freed while the guest on the isolated host still answers under its long
    lease, or is not freed within 90 s."""

    async def scenario(cluster):
        (vm,) = await create_vms(cluster)
        cluster.run(ReportHaSettings(node=THIRD, policy=Policy(stale_after_s=60)))
        await cluster.run_for(10)
        FAULTS["first-log-stalled"](cluster)  # so it keeps its long lease
        cluster.run(ArmHa(dead_after="800ms"))
        await cluster.run_for(2)
        isolate(cluster.first)
        await take_over(cluster, vm)
        cluster.second.lose_power()
        cluster.second.state.broken = broken
        cluster.second.start()
        await cluster.run_for(2)
        await free_address(cluster, vm, destroy(vm))

    simulate(scenario)


async def fail_after_migration(cluster):
    """The standby node may still have a lease from the time when it had the VM."""
    (vm,) = await create_vms(cluster)
    cluster.transfer_s = 0.1
    cluster.run(ArmHa(dead_after="off"))  # a long lease
    await cluster.run_for(5)
    cluster.run(MigrateVm(vm=vm))
    await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second] and cluster.is_protected(vm))
    isolate(cluster.second)
    await take_over(cluster, vm, cluster.first)
    await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.first], 25)
    repair(cluster)


def test_old_lease_of_the_standby_node_opens_nothing():
    """Fails if both hosts ever answer for the VM when it fails over to the node that it has just migrated from, or if
    it does not answer there within 25 s."""
    simulate(fail_after_migration)


@pytest.mark.parametrize("function", ["must_be_closed", "granted_left_ms"])
def test_version_whose_standby_node_never_closes_or_does_not_wait_is_caught(monkeypatch, function):
    monkeypatch.setattr(plan, function, lambda *_: False)
    with pytest.raises(BrokenPromise, match=r"two hosts answer|the wrong host announces"):
        simulate(partial(fail_host, "first-isolated", 1))


def test_version_that_completes_writes_before_it_closes_is_caught(monkeypatch):
    monkeypatch.setattr(plan, "plan_closing", lambda *_: ())
    with pytest.raises(BrokenPromise, match=r"lost writes|the only current copy is gone"):
        simulate(return_with_dead_libvirt)


def test_version_that_closes_by_requiring_a_lease_is_caught(monkeypatch):
    def enforce_instead(self, enforced, closed=(), original=FakeFrameFilter.enforce):
        return original(self, [*enforced, *closed], ())

    monkeypatch.setattr(FakeFrameFilter, "enforce", enforce_instead)
    with pytest.raises(BrokenPromise, match="two hosts answer"):
        simulate(fail_after_migration)


def test_version_whose_removal_opens_the_interfaces_is_caught(monkeypatch):
    async def no_wait(*_):
        pass

    def remove_at_once(desired, *arguments, original=plan.plan_removal):
        return original(msgspec.structs.replace(desired, closes_interfaces=False), *arguments)

    monkeypatch.setattr(source, "wait_for_old_guest", no_wait)
    assert simulate(partial(request_after_takeover, unprepare))
    monkeypatch.setattr(plan, "plan_removal", remove_at_once)
    with pytest.raises(BrokenPromise, match="two hosts answer"):
        simulate(partial(request_after_takeover, unprepare))
