"""Each fault of a VM on Ceph and on NFS. All times are virtual.

Each test also fails if two guests write or answer, if a write is lost, or if the VM is not protected after the repair.
"""

from __future__ import annotations

import pytest

from girginosvm.features.ha.drill.queries import DrillOutage
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.simulation.failover.shared_cluster import KINDS, NFS_LEASE_S, SPARE, simulate

both_kinds = pytest.mark.parametrize("kind", ["ceph", pytest.param("nfs", marks=pytest.mark.soak)])


def after_step(cluster, name, fault):
    """Cause a fault once, right after the next step with this name."""

    def check():
        if cluster.steps[-1].endswith(name):
            cluster.on_step = lambda: None
            fault()

    cluster.on_step = check


async def fail_first(cluster, *, keeps_power=False):
    """Let the first node fail, and the second one notice it by the fast rule."""
    cluster.cut(cluster.first) if keeps_power else cluster.first.lose_power()
    await cluster.run_for(0.75)
    cluster.second.accuse(cluster.first)


@both_kinds
@pytest.mark.parametrize("keeps_power", [False, True], ids=["power", "isolated"])
def test_vm_of_a_failed_host_runs_on_its_standby_when_the_drill_has_said(kind, keeps_power):
    async def scenario(cluster, vm):
        (said,), failed_s = DrillOutage(node=cluster.first.id).fetch(cluster.engine.reader).outcomes, cluster.now_s
        await fail_first(cluster, keeps_power=keeps_power)
        await cluster.wait_until(lambda: cluster.writer[vm] is cluster.second)
        assert cluster.now_s - failed_s == pytest.approx(said.starts_after_ms / 1000, abs=1, rel=0.1)
        await cluster.wait_for_service(vm, cluster.second, 8)
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 15)
        cluster.set_cuts({cluster.first.id})
        await cluster.run_for(1)
        assert cluster.refused == ({cluster.first} if keeps_power else set())

    simulate(kind, scenario)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize("has_lost_management", [False, True], ids=["false-alarm", "management"])
def test_vm_is_taken_from_a_host_that_still_reaches_the_pool(kind, has_lost_management):
    async def scenario(cluster, vm):
        if has_lost_management:
            cluster.cut(cluster.first, "raft", "peers")
        cluster.second.accuse(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 12)
        assert not cluster.first.domain(vm)

    simulate(kind, scenario)


def test_vm_on_ceph_is_taken_from_a_host_whose_programs_hang():
    async def scenario(cluster, vm):
        cluster.freeze(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 30)
        cluster.stop_guests(cluster.first, is_stopped=False)
        await cluster.run_for(1)
        assert cluster.refused == {cluster.first}

    simulate("ceph", scenario)


@pytest.mark.parametrize("end", ["repair", pytest.param("power", marks=pytest.mark.soak)])
def test_vm_on_nfs_waits_while_the_programs_of_its_host_hang(end):
    async def scenario(cluster, vm):
        cluster.freeze(cluster.first)
        await cluster.run_for(25)
        cluster.skip_storage_time(3600)
        await cluster.run_for(5)
        assert cluster.guests(vm) == [cluster.first]
        assert "still has the disks locked" in cluster.value("SELECT problem FROM disk_client")
        cluster.repair() if end == "repair" else cluster.first.lose_power()
        await cluster.wait_for_service(vm, cluster.second, 10 if end == "repair" else NFS_LEASE_S + 10)

    simulate("nfs", scenario)


@both_kinds
@pytest.mark.parametrize("keeps_power", [False, True], ids=["boots", "returns"])
def test_host_with_an_old_database_writes_nothing_days_later(kind, keeps_power):
    """The VM is off by then, so that no lock keeps the old host away."""

    async def scenario(cluster, vm):
        await fail_first(cluster, keeps_power=keeps_power)
        cluster.skip_storage_time(NFS_LEASE_S)
        await cluster.wait_for_service(vm, cluster.second)
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(lambda: not cluster.second.domain(vm))
        cluster.skip_storage_time(3 * 86400)
        written = cluster.acknowledged[vm]
        cluster.set_cuts({f"{cluster.first.id} log"})
        cluster.first.start()
        await cluster.run_for(15)
        assert (cluster.acknowledged[vm], cluster.answering(vm)) == (written, [])
        cluster.run(StartVm(vm=vm))

    simulate(kind, scenario)


@both_kinds
def test_failed_standby_is_replaced_and_no_write_waits(kind):
    async def scenario(cluster, vm):
        def is_replaced():
            assert cluster.writer.pop(vm) is cluster.first
            return cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm)

        cluster.second.lose_power()
        await cluster.wait_until(is_replaced, 15)
        assert cluster.unanswered_s[vm] == 0

    simulate(kind, scenario)


@both_kinds
def test_vm_whose_host_and_standby_fail_waits_for_a_user(kind):
    async def scenario(cluster, vm):
        cluster.cut(cluster.first)
        cluster.second.lose_power()
        await cluster.run_for(NFS_LEASE_S)
        assert (cluster.node_of(vm), cluster.guests(vm)) == (cluster.first, [cluster.first])
        cluster.run(PromoteVm(vm=vm))
        await cluster.wait_for_service(vm, cluster.spare, 10)

    simulate(kind, scenario)


@both_kinds
@pytest.mark.parametrize("step", ["DecideFailover", pytest.param("ReportFence", marks=pytest.mark.soak)])
def test_takeover_continues_after_the_death_of_the_agent(kind, step):
    async def scenario(cluster, vm):
        after_step(cluster, step, lambda: cluster.second.kill("agent"))
        await fail_first(cluster, keeps_power=True)
        await cluster.wait_until(lambda: cluster.second.agent is None)
        assert not cluster.second.domain(vm)
        cluster.skip_storage_time(NFS_LEASE_S)
        cluster.second.start()
        await cluster.wait_for_service(vm, cluster.second, 15)

    simulate(kind, scenario)


@both_kinds
def test_node_that_has_lost_the_pool_loses_its_vm_after_30_s(kind):
    async def scenario(cluster, vm):
        cluster.cut(cluster.first, "storage")
        await cluster.run_for(30)
        assert cluster.node_of(vm) is cluster.first
        await cluster.wait_for_service(vm, cluster.second, 25)
        assert cluster.reasons(vm) == ["storage-lost"]

    simulate(kind, scenario)


@pytest.mark.parametrize(
    ("kind", "fault"),
    [
        ("ceph", "down"),
        *(
            pytest.param(*each, marks=pytest.mark.soak)
            for each in (("nfs", "down"), ("ceph", "monitors"), ("ceph", "full"))
        ),
    ],
)
def test_guest_continues_after_a_fault_of_the_whole_storage(kind, fault):
    async def scenario(cluster, vm):
        clients, written = cluster.servers().clients, cluster.acknowledged[vm]
        cluster.change_storage(**({"monitors_are_down": True} if fault == "monitors" else {fault: [cluster.pool_path]}))
        await cluster.run_for(45)
        assert (cluster.acknowledged[vm] > written) == (fault == "monitors")
        await cluster.check_recovery(vm)
        await cluster.run_for(10)
        assert (cluster.servers().clients, cluster.reasons(vm), cluster.unanswered_s[vm]) == (clients, [], 0)

    simulate(kind, scenario)


def test_failover_waits_for_ceph_if_the_failed_host_was_part_of_it():
    async def scenario(cluster, vm):
        cluster.change_storage(down=[cluster.pool_path])
        await fail_first(cluster, keeps_power=True)
        await cluster.run_for(20)
        assert (cluster.node_of(vm), cluster.second.domain(vm)) == (cluster.second, None)
        cluster.change_storage(down=[])
        await cluster.wait_for_service(vm, cluster.second, 12)

    simulate("ceph", scenario)


@both_kinds
def test_guest_continues_on_the_target_if_the_source_dies_after_the_handover(kind):
    async def scenario(cluster, vm):
        after_step(cluster, "CompleteMigration", cluster.first.lose_power)
        cluster.run(MigrateVm(vm=vm, target=SPARE))
        await cluster.wait_for_service(vm, cluster.spare, 15)
        assert (cluster.first.is_on, cluster.servers().last_nonce) == (False, 2)

    simulate(kind, scenario)


@both_kinds
def test_vm_whose_source_dies_before_it_reports_the_handover_fails_over_behind_the_fence(kind):
    async def scenario(cluster, vm):
        after_step(cluster, "confirm", cluster.first.lose_power)
        cluster.run(MigrateVm(vm=vm, target=SPARE))
        await cluster.run_for(15)
        await cluster.wait_for_service(vm, cluster.second, 10 if kind == "ceph" else NFS_LEASE_S)
        assert cluster.answering(vm) == [cluster.second]

    simulate(kind, scenario)


@both_kinds
def test_vm_does_not_start_while_an_unknown_client_has_the_lock(kind):
    async def scenario(cluster, vm):
        cluster.run(StopVm(vm=vm, force=True))
        await cluster.wait_until(cluster.is_idle)
        disk, written = cluster.value("SELECT path FROM vm_disk"), cluster.acknowledged[vm]
        with cluster.first.shared_pools.edit() as servers:
            stranger = servers.locks[disk] = servers.open("198.51.100.9", "stranger", disk)
        cluster.run(StartVm(vm=vm))
        await cluster.run_for(5)
        assert (stranger if kind == "ceph" else "lock") in cluster.value("SELECT problem FROM vm_found")
        assert cluster.acknowledged[vm] == written
        with cluster.first.shared_pools.edit() as servers:
            servers.close(stranger, is_clean=True)

    simulate(kind, scenario)
