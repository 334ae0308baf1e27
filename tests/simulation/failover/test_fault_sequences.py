"""A fault after each step of a failover or a migration, and random sequences of faults."""

from __future__ import annotations

import asyncio
import contextlib
import os
from functools import cache, partial

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import PromoteReplica, RecoverReplicas
from girginosvm.features.ha.failover.failover import may_take_from_connected_host
from girginosvm.features.ha.failover.policy_commands import ArmHa, DisarmHa, EndHold
from girginosvm.features.network.ipam.announcements import AnnounceVm
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover import lost_processes, planned_moves
from tests.simulation.failover.faults import FAULTS, add_routed_network, check_recovery, isolate, repair, repair_node
from tests.simulation.failover.interruption import Interruption
from tests.simulation.failover.lone_boots import check_local_vm, lone_boot_actions
from tests.simulation.failover.simulated_cluster import simulate
from tests.support.member_records import SECOND
from tests.support.node_records import add_node
from tests.support.seeds import FIRST_STEPS

FIRST_SEED = int(os.environ.get("FIRST", "1"))
SEEDS = int(os.environ.get("SEEDS", "30"))
PROCEDURES = ("failover", pytest.param("fast-failover", marks=pytest.mark.soak), "replicated-migration", "migration")


async def create_vm_with_two_interfaces(cluster, *, replicated=True):
    """Return the VM and the routed network of its second interface."""
    network, vm = add_routed_network(cluster), await cluster.create_vm(replicated=replicated)
    cluster.run(AddInterface(vm=vm, network=network))
    await cluster.wait_until(lambda: cluster.is_idle() and len(cluster.first.open_taps(vm)) == 2)
    return vm, network


async def interrupt(procedure, interruption, cluster):
    """Returns the steps."""
    replicated = procedure != "migration"
    vm, _ = await create_vm_with_two_interfaces(cluster, replicated=replicated)
    await cluster.run_for(1)
    cluster.steps.clear()
    cluster.on_step = partial(interruption.after_step, cluster)
    if procedure.endswith("failover"):
        isolate(cluster.first)
        if procedure == "fast-failover":
            cluster.notice_losses_late(1.5, 1.5)
            asyncio.get_running_loop().call_later(0.8, cluster.second.accuse, cluster.first)
        await cluster.run_for(25 if procedure == "failover" else 2)  # the old guest still has its lease then
        if not interruption.has_happened:  # the fault is for the return of the first node
            cluster.set_cuts(())
    else:
        cluster.run(MigrateVm(vm=vm, target=SECOND))
    await cluster.run_for(35)
    steps = list(cluster.steps)
    await check_recovery(cluster, vm, replicated=replicated)
    assert interruption.step or cluster.answering(vm) == [cluster.second], cluster.describe()
    return steps


def run_procedure(procedure, interruption):
    return simulate(partial(interrupt, procedure, interruption))


@cache
def steps_of(procedure):
    return run_procedure(procedure, Interruption())


def count_steps(procedure):
    return len(steps_of(procedure))


def check_each_step(procedure, fault):
    Interruption(fault, count_steps(procedure)).check_with_earlier_steps(partial(run_procedure, procedure))


@pytest.mark.parametrize("first", FIRST_STEPS)
@pytest.mark.parametrize("procedure", PROCEDURES)
def test_one_fault_after_each_step_keeps_promises(procedure, first):
    """Fails if two hosts ever answer for the VM, if an acknowledged write is lost, or if the VM does not write again
    within 300 s of the repair. A replicated VM must be protected again by then, too."""
    for step in range(first, count_steps(procedure) + 1, len(FIRST_STEPS)):
        Interruption(list(FAULTS)[step % len(FAULTS)], step).check(partial(run_procedure, procedure))


@pytest.mark.parametrize(
    ("procedure", "fault"), [("replicated-migration", "second-power"), ("migration", "first-agent-killed")]
)
def test_fault_right_after_the_vm_is_given_away_keeps_promises(procedure, fault):
    """Fails if the source's copy loses the write that the target had only in its cache, or if the source forgets the
    VM while it still answers for its routed address."""
    steps = [step.rpartition(" ")[2] for step in steps_of(procedure)]
    Interruption(fault, steps.index("CompleteMigration") + 1).check(partial(run_procedure, procedure))


async def cause_random_faults(cluster, *, is_version_9=False):
    (vm, network), random = await create_vm_with_two_interfaces(cluster), cluster.random
    requests = (
        *(MigrateVm(vm=vm), MigrateVm(vm=vm), ArmHa(), ArmHa(), DisarmHa(), EndHold(vm=vm), RecoverReplicas()),
        *(AddInterface(vm=vm, network=network), RemoveInterface(vm=vm, number=1), AnnounceVm(vm=vm)),
    )

    cluster.links[vm].read().marks_failed_copies = True  # see the limits in docs/development/failover.md
    cluster.links[vm].read().is_version_9 = is_version_9
    local_vm = await cluster.create_vm("local", replicated=False)

    def send_request():
        for node in filter(cluster.reaches_leader, cluster.nodes):
            add_node(cluster.engine, node.id)  # its heartbeat
        with contextlib.suppress(Problem):
            cluster.run(random.choice(requests))

    def take_protected_vm():
        reader = cluster.engine.reader
        if any(map(cluster.reaches_leader, cluster.nodes)) and may_take_from_connected_host(reader, vm):
            cluster.run(PromoteReplica(vm=vm, force=True))

    def cause_short_gap():
        node, before, loop = random.choice(cluster.nodes), set(cluster.cuts), asyncio.get_running_loop()
        isolate(node)
        new = cluster.cuts - before
        loop.call_later(random.choice((0.3, 0.8, 1.2, 2, 3)), lambda: cluster.set_cuts(cluster.cuts - new))
        loop.call_later(random.choice((0.2, 0.8, 1.5)), cluster.other(node).accuse, node)

    cluster.notice_losses_late(*random.choices((0, 1, 1.5, 3), k=2))
    loss = lost_processes.LastingLoss(cluster)
    actions = {
        **{name: partial(fault, cluster) for name, fault in FAULTS.items()},
        "repair": partial(repair, cluster),
        "repair-node": lambda: repair_node(random.choice(cluster.nodes)),
        "repair-links": lambda: cluster.set_cuts(link for link in sorted(cluster.cuts) if random.random() < 0.5),
        "repair-witness": lambda: setattr(cluster, "witness_is_on", True),
        "request": send_request,
        "lost-flush": lambda: random.choice(cluster.nodes).lose_power(keeps_seen_entry=False),
        "forced-takeover": take_protected_vm,
        "false-alarm": lambda: (node := random.choice(cluster.nodes)).accuse(cluster.other(node)),
        "short-gap": cause_short_gap,
        "lost-processes": loss.begin,
        "failing-source": partial(lost_processes.migrate_from_failing_source, cluster, vm),
    }
    weights = [3 if name.endswith(("power", "isolated")) else 1 for name in FAULTS] + [16, 4, 6, 3, 12, 4, 3, 10, 6]
    weights += [5, 10]
    for name, (weight, action) in lone_boot_actions(cluster, local_vm).items():
        actions[name] = action
        weights.append(weight)
    for name in random.choices(list(actions), weights, k=25):
        cluster.steps.append(f"{cluster.now_s:.2f} {name}")
        actions[name]()
        loss.keep()
        await cluster.run_for(random.choice((0.25, 1, 4, 8, 20, 26)))
    cluster.run(ArmHa())
    await check_recovery(cluster, vm)
    await check_local_vm(cluster, local_vm)
    await random.choice(lost_processes.ENDINGS_WITH_COPIES)(cluster, vm)
    await check_recovery(cluster, vm)
    return cluster.answering(vm)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_random_faults_keep_promises(seed):
    assert len(planned_moves.simulate(cause_random_faults, seed)) == 1


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_random_faults_keep_promises_with_drbd_9(seed):
    assert len(planned_moves.simulate(partial(cause_random_faults, is_version_9=True), seed)) == 1
