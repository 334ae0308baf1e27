"""After a boot, a VM does not start from a copy that may lack writes until it is compared with the other one."""

from __future__ import annotations

import pytest

from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.ha.failover.commands import RecoverReplicas
from girginosvm.features.replication.replica.reports import ReportReplica
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.disk_faults import break_disk, lose_all_power, repair_disk
from tests.simulation.failover.faults import has_split_brain
from tests.simulation.failover.lone_boots import boot_alone
from tests.simulation.failover.lost_processes import node_of, simulate
from tests.simulation.failover.simulated_cluster import BrokenPromise
from tests.simulation.failover.test_protected_migration import lose_last_write, problem_of_copy
from tests.simulation.failover.test_shared_faults import after_step
from tests.support.member_records import FIRST, SECOND


def test_refused_connection_does_not_end_the_wait_for_the_last_write():
    """The source reports that its DRBD has given up, and its programs then fail. The copies have no split brain."""

    async def scenario(cluster, vm):
        await lose_last_write(cluster, vm)
        cluster.set_cuts({"drbd"})
        cluster.first.start()
        await cluster.run_for(10)
        cluster.first.state.broken = ("replicas.reconnect", "replicas.ensure")
        with cluster.links[vm].edit() as resource:
            resource.copies[FIRST].connects = False
        await cluster.run_for(160)
        assert cluster.value("SELECT connection FROM replica_found WHERE node = ?", FIRST) == "off"
        assert not cluster.second.domain(vm)

    simulate("drbd", scenario)


def test_user_ends_the_wait_after_a_split_brain_and_no_write_is_lost():
    """The target has been the primary alone, and goes off before the log knows that."""

    async def scenario(cluster, vm):
        def separate():
            cluster.commit_delay_s = lambda command: 1000 if isinstance(command, ReportReplica) else 0.01
            cluster.set_cuts({"drbd"})
            with cluster.links[vm].edit() as resource:
                resource.copies[FIRST].suspended = False
                resource.begin_generation(FIRST)

        after_step(cluster, "CompleteMigration", separate)
        cluster.run(MigrateVm(vm=vm))
        await cluster.wait_until(lambda: cluster.answering(vm) == [cluster.second])
        await cluster.run_for(2)
        cluster.second.lose_power()
        cluster.commit_delay_s = lambda command: 0.01
        cluster.set_cuts(())
        cluster.second.start()
        await cluster.run_for(140)
        assert has_split_brain(cluster, vm)
        assert (node_of(cluster, vm), cluster.answering(vm)) == (cluster.second, [])
        assert "girginosvm ha repair web --force" in problem_of_copy(cluster)
        cluster.run(RecoverReplicas(vm=vm, force=True))
        await cluster.wait_until(lambda: cluster.is_protected(vm), 90)

    simulate("drbd", scenario)


async def boot_after_unreported_error(cluster, vm):
    cluster.set_cuts({FIRST, SECOND})
    break_disk(cluster.first)
    await cluster.run_for(2)
    lose_all_power(cluster)
    repair_disk(cluster.first)
    cluster.set_cuts(())
    cluster.first.start()
    await cluster.run_for(160)
    assert cluster.answering(vm) == []
    assert "the VM waits for the other copy" in cluster.value("SELECT problem FROM replica_found WHERE node = ?", FIRST)


def test_vm_whose_disk_error_was_not_reported_before_both_hosts_went_off_waits_for_the_other_host():
    """Fails if the VM starts from the copy that lacks its last writes."""
    simulate("drbd", boot_after_unreported_error)


@pytest.mark.soak
def test_without_the_safeguard_that_vm_loses_its_writes():
    async def scenario(cluster, vm):
        cluster.run(SetSafeguard(safeguard="last-write", enabled=False))
        await cluster.run_for(2)
        await boot_after_unreported_error(cluster, vm)

    with pytest.raises(BrokenPromise, match="lost writes"):
        simulate("drbd", scenario)


def test_only_working_disk_loses_no_more_than_its_cached_write_when_its_host_boots():
    async def scenario(cluster, vm):
        break_disk(cluster.first)
        await cluster.run_for(5)
        last = cluster.acknowledged[vm]
        boot_alone(cluster.second, keeps_seen_entry=True)
        assert cluster.acknowledged[vm] == last - 1
        await cluster.run_for(5)

    simulate("drbd", scenario)
