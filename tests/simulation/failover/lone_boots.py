"""Boots without a quorum for the random runs, and a VM on local disks that they concern."""

from __future__ import annotations

import contextlib

from girginosvm.core.errors import Problem
from girginosvm.features.ha.failover.commands import UnprepareVm
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.support.node_records import add_node


def boot_alone(node, *, keeps_seen_entry):
    node.lose_power(keeps_seen_entry=keeps_seen_entry)
    node.cluster.set_cuts({*node.cluster.cuts, node.id})
    node.start()


def boot_after_migration(cluster, vm):
    """Move a VM. Some steps after the log has given it away, its former host boots without a quorum."""
    owner, random = cluster.value("SELECT node FROM vm WHERE id = ?", vm), cluster.random
    source = next(node for node in cluster.nodes if node.id == owner)
    steps_left, keeps_seen_entry, before = random.choice((0, 1, 2, 4)), random.random() < 0.3, cluster.on_step

    def after_step():
        nonlocal steps_left
        before()
        if cluster.value("SELECT node FROM vm WHERE id = ?", vm) != owner and (steps_left := steps_left - 1) < 0:
            cluster.on_step = before
            boot_alone(source, keeps_seen_entry=keeps_seen_entry)

    for node in filter(cluster.reaches_leader, cluster.nodes):
        add_node(cluster.engine, node.id)  # its heartbeat
    with contextlib.suppress(Problem):
        cluster.run(MigrateVm(vm=vm, target=cluster.other(source).id))
        cluster.on_step = after_step


def lone_boot_actions(cluster, vm):
    """Return each action with its weight. ``vm`` has local disks."""
    random = cluster.random
    return {
        "boot-alone": (3, lambda: boot_alone(random.choice(cluster.nodes), keeps_seen_entry=random.random() < 0.5)),
        "boot-after-migration": (10, lambda: boot_after_migration(cluster, vm)),
    }


async def check_local_vm(cluster, vm):
    """After the repair the VM runs where the log has it, and writes."""
    before = cluster.acknowledged[vm]

    def has_recovered():
        running = [node.id for node in cluster.nodes if node.domain(vm)]
        return running == [cluster.value("SELECT node FROM vm WHERE id = ?", vm)] and cluster.acknowledged[vm] > before

    await cluster.wait_until(has_recovered, 300)


async def boot_former_standby_node(cluster, vm):
    """End the protection of a VM on a shared pool. Its standby node then boots alone, and may not know that."""
    random, standby = cluster.random, cluster.standby_of(vm)
    standby.write_database_back()
    cluster.run(UnprepareVm(vm=vm))
    await cluster.run_for(random.choice((2, 10)))
    boot_alone(standby, keeps_seen_entry=False)
    await cluster.run_for(random.choice((3, 10)))
    await cluster.check_recovery(vm)


async def check_leases(cluster, vm):
    """After the repair only the nodes that have a part in the protection of a VM have its lease."""
    sql = "SELECT 1 FROM replica WHERE vm = ? AND node = ?"
    await cluster.wait_until(
        lambda: all(cluster.value(sql, vm, node.id) or not node.lease_files.spec(vm) for node in cluster.nodes), 60
    )
