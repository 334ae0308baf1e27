"""A VM on Ceph or NFS meets random faults and requests, at random times and between the steps of its nodes."""

from __future__ import annotations

import contextlib
import os
from functools import partial

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import CreateReplicas, UnprepareVm
from girginosvm.features.ha.failover.policy_commands import EndHold
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover import lost_processes
from tests.simulation.failover.faults import FAULTS, NODE_FAULTS, add_routed_network, repair_node
from tests.simulation.failover.lone_boots import boot_former_standby_node, check_leases
from tests.simulation.failover.shared_cluster import KINDS, simulate
from tests.simulation.failover.storage_faults import STORAGE_FAULTS, cause_lasting_fault

FIRST_SEED = int(os.environ.get("FIRST", "1"))
SEEDS = int(os.environ.get("SEEDS", "60"))
pytestmark = [] if "SEEDS" in os.environ else pytest.mark.soak
_OF_PROGRAMS = ("agent-killed", "agent-hangs", "qemu-killed", "guard-killed", "libvirt-dead", "clock-jumps")


def send(cluster, command):
    with contextlib.suppress(Problem):
        cluster.run(command)


def accuse(cluster, vm):
    if standby := cluster.standby_of(vm):
        standby.accuse(cluster.node_of(vm))


def faults(cluster, vm):
    """Each takes a node."""
    return {
        **{name: NODE_FAULTS[name] for name in (*_OF_PROGRAMS, "power", "raft-link", "proposals-lost", "log-stalled")},
        "lost-flush": lambda node: node.lose_power(keeps_seen_entry=False),
        "isolated": cluster.cut,
        "management": lambda node: cluster.cut(node, "raft", "peers"),
        "peers": lambda node: cluster.cut(node, "peers"),
        "storage-link": lambda node: cluster.cut(node, "storage"),
        "frozen": cluster.freeze,
        "qemu-stopped": cluster.stop_guests,
        "agent-restarted": lambda node: node.is_on and (node.kill("agent"), node.start()),
        "false-alarm": lambda _: accuse(cluster, vm),
        "late-entries": lambda _: FAULTS["late-entries"](cluster),
        "storage-down": lambda _: cluster.change_storage(down=[cluster.pool_path]),
        "monitors-down": lambda _: cluster.change_storage(monitors_are_down=True),
        **STORAGE_FAULTS,
        "hours-pass": lambda _: cluster.skip_storage_time(7200),
    }


def changes(cluster, vm):
    """What moves the VM or its standby node, with its weight. A user promotes only after the old host is off."""

    def fail_over(fault, _):
        fault(cluster.node_of(vm))
        accuse(cluster, vm)

    return {
        "migrate": (5, lambda node: send(cluster, MigrateVm(vm=vm, target=node.id))),
        "failing-source": (3, lambda _: lost_processes.migrate_from_failing_source(cluster, vm)),
        "prepare": (5, lambda node: send(cluster, CreateReplicas(vm=vm, target=node.id, secret=str(cluster.now_s)))),
        "unprepare": (1, lambda _: send(cluster, UnprepareVm(vm=vm))),
        "promote": (3, lambda node: cluster.node_of(vm).is_on or send(cluster, PromoteVm(vm=vm, node=node.id))),
        "stop": (1, lambda _: send(cluster, StopVm(vm=vm, force=True))),
        "start": (2, lambda _: send(cluster, StartVm(vm=vm))),
        **{
            f"failover-{name}": (2, partial(fail_over, faults(cluster, vm)[name]))
            for name in ("power", "isolated", "management", "raft-link", "agent-hangs")
        },
    }


def repair_some(cluster, vm):
    random = cluster.random
    if random.random() < 0.6:
        cluster.repair()
    else:
        repair_node(node := random.choice(cluster.nodes))
        cluster.stop_guests(node, is_stopped=False)
        cluster.set_cuts([link for link in sorted(cluster.cuts) if random.random() < 0.5])
    cluster.steps.append(f"{cluster.now_s:.2f} * repair leaves {sorted(cluster.cuts)}")
    send(cluster, EndHold(vm=vm))


async def stop_if_locks_are_lost(cluster, vm):
    """A guest that NFS has taken the locks from, and that no node takes over, needs a user: see "When the storage
    does not answer" in docs/storage/shared-storage.md. Fails if the VM does not say so."""

    def has_lost_locks():
        servers, node = cluster.servers(), cluster.node_of(vm)
        clients = servers.opened_by(node.shared_pools.address, vm).values()
        return any(servers.clients[address].has_lost_lock for address in clients)

    def asks_for_stop():
        return "girginosvm vm stop web --force" in cluster.value("SELECT problem FROM vm_found")

    await cluster.wait_until(lambda: not has_lost_locks() or asks_for_stop(), 60)
    if has_lost_locks():
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)


async def cause_random_faults(cluster, vm):
    random, all_faults, all_changes = cluster.random, faults(cluster, vm), changes(cluster, vm)
    cluster.change_storage(keeps_expired_locks=random.random() < 0.7)
    loss = lost_processes.LastingLoss(cluster)
    all_faults["lost-processes"] = loss.begin
    cluster.run(AddInterface(vm=vm, network=add_routed_network(cluster)))
    await cluster.wait_until(lambda: cluster.is_idle() and len(cluster.first.open_taps(vm)) == 2)
    for node in cluster.nodes:
        node.write_database_back()

    def act(name, action, nodes):
        node = random.choice([node for node in nodes if node])
        cluster.steps.append(f"{cluster.now_s:.2f} * {name} n{node.id[0]}")
        action(node)

    def cause_fault(after_steps=0):
        if len(cluster.steps) >= after_steps:
            cluster.on_step = lambda: None
            act(*random.choice(list(all_faults.items())), (*cluster.nodes, cluster.node_of(vm), cluster.standby_of(vm)))

    for _ in range(6):
        if random.random() < 0.4:
            cause_fault()
        cluster.on_step = partial(cause_fault, len(cluster.steps) + random.randint(2, 20))
        for name in random.choices(list(all_changes), [weight for weight, _ in all_changes.values()], k=2):
            act(name, all_changes[name][1], [node for node in cluster.nodes if node is not cluster.node_of(vm)])
            await cluster.run_for(random.choice((0.25, 1, 3, 3, 8, 8, 25)))
        repair_some(cluster, vm)
        loss.keep()
        await cluster.run_for(random.choice((0.25, 4, 10)))
    cluster.repair()
    await cluster.wait_until(cluster.is_idle, 300)
    await stop_if_locks_are_lost(cluster, vm)
    if cluster.value("SELECT power FROM vm") == "off":
        cluster.run(StartVm(vm=vm))
    await cause_lasting_fault(cluster, vm)
    await cluster.check_recovery(vm)
    if cluster.is_protected(vm) and random.random() < 0.3:
        await boot_former_standby_node(cluster, vm)
    await check_leases(cluster, vm)
    if cluster.is_protected(vm):
        await lost_processes.check_lasting_loss(cluster, vm)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_random_faults_keep_promises(kind, seed):
    """Fails if two guests write or answer, if a write is lost, or if the VM does not recover after the repair."""
    simulate(kind, cause_random_faults, seed)
