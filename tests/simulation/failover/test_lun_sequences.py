"""Two VMs on a LUN meet random faults and requests. `SEEDS=1 FIRST=n` repeats a seed."""

from __future__ import annotations

import os
from functools import partial

import pytest

from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.vm.power import StartVm
from tests.simulation.failover.lun_cluster import simulate
from tests.simulation.failover.lun_faults import WIDEST_GAPS, faults
from tests.simulation.failover.test_shared_sequences import changes, repair_some, send

FIRST_SEED = int(os.environ.get("FIRST", "1"))
SEEDS = int(os.environ.get("SEEDS", "40"))
pytestmark = [] if "SEEDS" in os.environ else pytest.mark.soak


def changes_of_disks(cluster, vm):
    def grow(_):
        size_bytes = cluster.value("SELECT size_bytes FROM vm_disk WHERE vm = ? AND n = 0", vm)
        send(cluster, GrowDisk(vm=vm, size_gb=(size_bytes >> 30) + 1))

    return {"grow": (3, grow), "add-disk": (2, lambda _: send(cluster, AddDisk(vm=vm, size_gb=1)))}


async def cause_random_faults(cluster, vm):
    random, other = cluster.random, await cluster.create_vm("other", prepared=False)
    all_faults = faults(cluster, vm)
    weights = [4 if name in WIDEST_GAPS else 1 for name in all_faults]
    all_changes = {
        f"{name} {which}": (weight, action, each)
        for which, each in (("web", vm), ("other", other))
        for name, (weight, action) in (changes(cluster, each) | changes_of_disks(cluster, each)).items()
    }
    cluster.lun.change(write_s=random.choice((0, 0.3, 1, 4)))
    for node in cluster.nodes:
        node.write_database_back()

    def act(name, action, nodes):
        node = random.choice([node for node in nodes if node])
        cluster.steps.append(f"{cluster.now_s:.2f} * {name} n{node.id[0]}")
        action(node)

    def cause_fault(after_steps=0):
        if len(cluster.steps) >= after_steps:
            cluster.on_step = lambda: None
            act(
                *random.choices(list(all_faults.items()), weights)[0],
                (*cluster.nodes, cluster.node_of(vm), cluster.standby_of(vm)),
            )

    for _ in range(6):
        for _ in range(random.choice((0, 1, 2))):
            cause_fault()
        cluster.on_step = partial(cause_fault, len(cluster.steps) + random.randint(2, 25))
        for name in random.choices(list(all_changes), [weight for weight, *_ in all_changes.values()], k=2):
            _, action, changed = all_changes[name]
            act(name, action, [node for node in cluster.nodes if node is not cluster.node_of(changed)])
            await cluster.run_for(random.choice((0.25, 1, 3, 3, 8, 8, 25)))
        repair_some(cluster, vm)
        await cluster.run_for(random.choice((0.25, 4, 10)))
    cluster.repair()
    cluster.lun.change(write_s=0)
    await cluster.wait_until(cluster.is_idle, 300)
    for each in (vm, other):
        if cluster.value("SELECT power FROM vm WHERE id = ?", each) == "off":
            cluster.run(StartVm(vm=each))
    await cluster.check_recovery(other)
    return cluster.steps


def check_seed(seed):
    """Each fifth array does not report aborts, and its administrator vouches for its PREEMPT AND ABORT."""
    settings = {} if seed % 5 else {"reports_aborts": False, "trust_abort": True}
    return simulate(cause_random_faults, seed, settings=settings)


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_random_faults_keep_promises(seed):
    """Fails if two guests write or answer, if an old writer writes again, if a write is lost, if a guest can read old
    data, or if a VM does not recover after the repair."""
    check_seed(seed)
