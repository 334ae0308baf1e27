"""A VM keeps its protection while it migrates. All times are virtual.

Each test also fails if two guests write or answer, if a write is lost, or if the VM is not protected after the repair.
"""

from __future__ import annotations

import pytest

from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.ha.failover.commands import RecoverReplicas
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.queries import ExplainFailover
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.branches import Branches
from tests.simulation.failover.lost_processes import lose, node_of, simulate, wait_for_service
from tests.simulation.failover.shared_cluster import SPARE
from tests.simulation.failover.test_shared_faults import after_step
from tests.support.member_records import SECOND

# On a shared pool, the VM can also migrate to a node that is not its standby node.
ROUTES = [("drbd", SECOND), ("ceph", SECOND), ("ceph", SPARE), ("nfs", SECOND), ("nfs", SPARE)]
each_route = pytest.mark.parametrize(
    ("storage", "target"), ROUTES, ids=[storage + "-third" * (target == SPARE) for storage, target in ROUTES]
)


def migration_result(cluster):
    return cluster.value("SELECT state FROM operation WHERE kind = 'vm.migrate'")


@each_route
def test_vm_is_protected_until_the_log_moves_it_and_its_guest_continues_with_open_interfaces(storage, target):
    async def scenario(cluster, vm):
        def check():
            if node_of(cluster, vm) is cluster.first:
                assert cluster.is_protected(vm)
                assert cluster.second.lease_files.spec(vm).closed
                seen.add(cluster.steps[-1].rpartition(" ")[2])
            elif cluster.steps[-1].endswith("CompleteMigration"):
                assert not cluster.is_protected(vm)  # the new node has neither a fence nor a lease yet
                seen.add("moved")

        seen, cluster.on_step, cluster.transfer_s = set(), check, 10
        cluster.run(MigrateVm(vm=vm, target=target))
        await cluster.wait_until(lambda: "copy" in seen)
        assert ExplainFailover(vm=vm).fetch(cluster.engine.reader).obstacles == []
        await cluster.wait_until(lambda: node_of(cluster, vm).id == target and node_of(cluster, vm).domain(vm))
        await cluster.run_for(0.25)
        assert cluster.answering(vm) == [node_of(cluster, vm)]
        await cluster.wait_until(lambda: cluster.is_idle() and cluster.is_protected(vm), 10)
        assert {"confirm", "moved"} <= seen
        assert cluster.engine.rows("SELECT node FROM replica WHERE NOT removing ORDER BY node") == [
            {"node": cluster.first.id},
            {"node": target},
        ]

    simulate(storage, scenario)


@each_route
def test_vm_fails_over_when_the_source_loses_its_power_after_the_guest_has_arrived(storage, target):
    async def scenario(cluster, vm):
        after_step(cluster, "confirm", cluster.first.lose_power)
        cluster.run(MigrateVm(vm=vm, target=target))
        await cluster.wait_until(lambda: not cluster.first.is_on)
        cluster.second.accuse(cluster.first)
        await cluster.wait_until(lambda: node_of(cluster, vm) is cluster.second, 1)
        assert await wait_for_service(cluster, vm) is cluster.second
        assert (migration_result(cluster), cluster.reasons(vm)) == ("failed", ["failover"])

    simulate(storage, scenario)


@pytest.mark.parametrize("storage", ["drbd", "ceph"])
def test_source_that_still_writes_is_cut_off_before_the_vm_boots_on_the_target(storage):
    """The target is DRBD's second primary already, and has granted the old guest a lease."""

    async def scenario(cluster, vm):
        cluster.transfer_s = 30
        after_step(cluster, "copy", lambda: (lose(cluster.first, ["raft"]), cluster.second.accuse(cluster.first)))
        cluster.run(MigrateVm(vm=vm, target=SECOND))
        await cluster.wait_until(lambda: cluster.second.domain(vm), 15 if storage == "drbd" else 5)
        assert not cluster.links[vm].read().connected
        assert await wait_for_service(cluster, vm) is cluster.second

    simulate(storage, scenario)


def test_protection_that_the_source_begins_too_late_is_no_problem_of_its_copy():
    """A problem would end the next request that needs both copies, such as the enlargement of a disk."""

    async def scenario(cluster, vm):
        def delay_s(command):
            if isinstance(command, ReportReplica):
                problems.add(command.problem)
            return 2.5 if isinstance(command, ReportProtected) and command.node == source.id else 0.01

        problems, source, cluster.commit_delay_s = set(), cluster.first, delay_s
        end_protection = ReportUnprotected(vm=vm, node=source.id, connected=True)
        after_step(cluster, "copy", lambda: cluster.run(end_protection, source.id))
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: "is no longer on node first" in source.output.getvalue(), 10)
        await cluster.run_for(5)
        assert (migration_result(cluster), problems) == ("done", {""})

    simulate("drbd", scenario)


def test_memory_that_the_migration_has_booked_on_the_target_does_not_hold_the_failover():
    async def scenario(cluster, vm):
        after_step(cluster, "copy", cluster.first.lose_power)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: not cluster.first.is_on)
        row = load_vm(cluster.engine.reader, vm)
        assert row.free_bytes < row.memory_bytes
        assert await wait_for_service(cluster, vm) is cluster.second

    simulate("drbd", scenario, memory_mb=9 * 1024)


@pytest.mark.soak
@each_route
@pytest.mark.parametrize("loss", ["power", "agent raft qemu", "agent", "raft"])
def test_vm_is_served_after_the_source_has_failed_at_any_step(storage, target, loss):
    async def scenario(cluster, vm, branches):
        def fail():
            if branches.begin(len(cluster.steps), cluster.directory) or len(cluster.steps) == last:
                cluster.on_step = lambda: None
                lose(cluster.first, loss.split())

        cluster.steps.clear()
        cluster.on_step = fail
        cluster.run(MigrateVm(vm=vm, target=target))
        await cluster.run_for(5)
        node = await wait_for_service(cluster, vm)
        assert node is not cluster.first or loss in ("agent", "raft")

    last = 16
    with Branches(range(1, last + 1)) as branches:
        simulate(storage, lambda cluster, vm: scenario(cluster, vm, branches))


async def lose_last_write(cluster, vm, *, source_lasts_s=0):
    """Let the target lose its power just before the log gives it the VM, and boot while the source is off."""

    def delay_s(command):
        if type(command).__name__ == "CompleteMigration":
            cluster.second.lose_power()
        return 0.01

    cluster.commit_delay_s = delay_s
    cluster.run(MigrateVm(vm=vm))
    await cluster.wait_until(lambda: node_of(cluster, vm) is cluster.second)
    await cluster.run_for(source_lasts_s)
    cluster.first.lose_power()
    assert cluster.links[vm].read().copies[SECOND].has_lost_cache
    cluster.second.start()
    await cluster.run_for(5)


def problem_of_copy(cluster):
    return cluster.value("SELECT problem FROM replica_found WHERE node = ?", SECOND)


def test_vm_that_lacks_the_last_write_of_its_migration_waits_for_the_source_without_a_limit():
    """The source reports connected copies before it goes off, since it notices the loss of the target late."""

    async def scenario(cluster, vm):
        cluster.notice_losses_late(3, 3)
        await lose_last_write(cluster, vm, source_lasts_s=1)
        await cluster.run_for(150)
        assert not cluster.second.domain(vm)
        assert "the VM waits until the copies are connected" in problem_of_copy(cluster)

    simulate("drbd", scenario)


@pytest.mark.parametrize("choice", ["force", "safeguard"])
def test_user_can_let_the_vm_start_without_the_last_write(choice):
    async def scenario(cluster, vm):
        await lose_last_write(cluster, vm)
        cluster.acknowledged[vm] -= 1
        if choice == "force":
            assert "girginosvm ha repair web --force" in problem_of_copy(cluster)
            cluster.run(RecoverReplicas(vm=vm, force=True))
        else:
            cluster.run(SetSafeguard(safeguard="last-write", enabled=False))
            await cluster.run_for(5)
            assert "starts without that write; to wait longer" in problem_of_copy(cluster)
        await cluster.wait_until(lambda: cluster.second.domain(vm), 5 if choice == "force" else 140)

    simulate("drbd", scenario)


def test_target_that_has_gone_on_alone_does_not_wait_for_the_source_without_a_limit():
    async def scenario(cluster, vm):
        after_step(cluster, "CompleteMigration", cluster.first.lose_power)
        cluster.run(MigrateVm(vm=vm))
        assert await wait_for_service(cluster, vm) is cluster.second
        cluster.second.lose_power()
        cluster.second.start()
        await cluster.wait_until(lambda: cluster.second.domain(vm), 140)

    simulate("drbd", scenario)
