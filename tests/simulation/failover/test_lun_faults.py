"""Each fault of a VM on a LUN. All times are virtual.

Each test also fails if two guests write or answer, if an old writer writes again, if a write is lost, if a guest can
read old data, or if the VM is not protected after the repair.
"""

from __future__ import annotations

from unittest.mock import patch

import pytest

from girginosvm.core.errors import SafetyCheckFailed
from girginosvm.core.storage.lun import LUN_PREFIX
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.shared_standby.commands import PromoteVm
from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from tests.simulation.failover.lun_cluster import simulate, simulate_cluster
from tests.simulation.failover.shared_cluster import SPARE
from tests.simulation.failover.test_shared_faults import after_step, fail_first

PAUSED = ("paused", "ioerror")
_SAID = "SELECT step || problem FROM operation WHERE id = ?"


async def writes_again(cluster, vm, node, seconds=30):
    """Wait for a write on this node, and fail if the guest has booted for that."""
    boots = cluster.boots(vm)
    await cluster.wait_for_service(vm, node, seconds)
    assert cluster.boots(vm) == boots, cluster.describe()


@pytest.mark.parametrize("failure", ["power", "isolated", "hangs"])
def test_vm_of_a_failed_host_fails_over_and_the_writes_of_that_host_fail_for_good(failure):
    async def scenario(cluster, vm):
        old = cluster.first
        cluster.lun.change(write_s=2)
        await cluster.run_for(1)
        if failure == "hangs":
            cluster.freeze(old)
        else:
            await fail_first(cluster, keeps_power=failure == "isolated")
        await cluster.wait_for_service(vm, cluster.second, 40)
        cluster.set_cuts({old.id})
        cluster.stop_guests(old, is_stopped=False)
        for port in (0, 1):
            old.shared_pools.lun.log_in_again(port)
        await cluster.run_for(15)
        assert not cluster.can_write(old)
        assert cluster.refused == (set() if failure == "power" else {old})

    simulate(scenario)


def test_new_node_reads_the_volume_group_once_between_the_takeover_and_the_start():
    async def scenario(cluster, vm):
        node, volumes = cluster.second, cluster.second.context.host.volumes
        node.state.stalls.update({"luns.reset": 0.3, "luns.activate": 0.3})
        observe, early = volumes.observe, []

        async def count(path, only=None):
            if path.startswith(LUN_PREFIX) and node not in cluster.guests(vm):
                early.append(cluster.now_s)
            return await observe(path, only)

        with patch.object(volumes, "observe", count):
            node.accuse(cluster.first)
            await cluster.wait_for_service(vm, node, 20)
        assert len(early) == 1

    simulate(scenario)


@pytest.mark.parametrize("has_lost_management", [True, False], ids=["management", "false-alarm"])
def test_other_guests_of_a_fenced_host_pause_until_its_admission_and_lose_nothing(has_lost_management):
    async def scenario(cluster, vm):
        other = await cluster.create_vm("other", prepared=False)
        if has_lost_management:
            cluster.cut(cluster.first, "raft", "peers")
        cluster.second.accuse(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 12)
        if has_lost_management:
            await cluster.run_for(20)
            assert cluster.state_of(cluster.first, other) == PAUSED
            cluster.repair()
        await writes_again(cluster, other, cluster.first)
        assert cluster.guests(vm) == [cluster.second]
        assert cluster.boots(other) == 1

    simulate(scenario)


@pytest.mark.parametrize("is_fenced", [True, False], ids=["fenced", "unfenced"])
def test_host_that_boots_alone_activates_nothing_and_registers_no_key(is_fenced):
    async def scenario(cluster, vm):
        old = cluster.first
        old.write_database_back()
        if is_fenced:
            await fail_first(cluster)
            await cluster.wait_for_service(vm, cluster.second, 10)
        else:
            old.lose_power()
        cluster.cut(old, "raft", "peers")
        old.start()
        await cluster.run_for(15)
        assert (cluster.host_of(old).gate != "open", cluster.host_of(old).devices) == (True, {})
        assert cluster.can_write(old) != is_fenced

    simulate(scenario, prepared=is_fenced)


@pytest.mark.parametrize("admission_s", [4, 20], ids=["short", "long"])
def test_vm_of_a_host_that_has_booted_waits_for_the_admission_and_no_disk_counts_as_lost(admission_s):
    async def scenario(cluster, vm):
        node, problems = cluster.first, set()
        node.write_database_back()
        node.lose_power()
        node.state.stalls["luns.register"] = admission_s
        node.start()

        def runs():
            problems.add(cluster.value("SELECT problem_code FROM vm_found WHERE vm = ?", vm))
            return cluster.boots(vm) == 2

        await cluster.wait_until(runs, 60)
        assert problems - {""} == (set() if admission_s == 4 else {"pool-unavailable"})

    simulate(scenario, prepared=False)


def test_vm_whose_volume_is_gone_reports_that_and_gets_no_empty_one():
    async def scenario(cluster):
        await cluster.add_pool()
        vm = await cluster.create_vm(prepared=False)
        cluster.first.write_database_back()
        cluster.first.lose_power()
        cluster.forget(vm)
        with cluster.lun.edit() as lun:
            lun.group.volumes.clear()
        cluster.first.start()
        await cluster.run_for(15)
        assert cluster.value("SELECT problem_code FROM vm_found WHERE vm = ?", vm) == "volume-lost"
        assert not cluster.lun.read().group.volumes

    simulate_cluster(scenario)


def test_path_that_fails_and_returns_changes_nothing():
    async def scenario(cluster, vm):
        for ports in ((0,), (), (1,), ()):
            cluster.first.shared_pools.lun.cut_paths(*ports)
            cluster.steps.clear()
            await cluster.run_for(8)
            assert (cluster.refused, cluster.unanswered_s[vm]) == (set(), 0)
            assert not [step for step in cluster.steps if "luns." in step]
        await writes_again(cluster, vm, cluster.first, 1)

    simulate(scenario)


def test_path_that_was_down_at_the_admission_is_registered_by_another_admission():
    async def scenario(cluster, vm):
        node, paths = cluster.first, cluster.first.shared_pools.lun
        paths.cut_paths(1)
        cluster.lun.forget_reservation()
        await cluster.wait_until(
            lambda: cluster.lun.read().reservations.all_keys().count(cluster.key_of(node)) == 1, 15
        )
        await writes_again(cluster, vm, node)
        await cluster.run_for(10)
        paths.cut_paths()
        await cluster.wait_until(
            lambda: cluster.lun.read().reservations.all_keys().count(cluster.key_of(node)) == 2, 30
        )
        await writes_again(cluster, vm, node)
        cluster.refused.clear()
        await cluster.run_for(10)
        assert not cluster.refused

    simulate(scenario)


def test_node_that_alone_has_lost_all_paths_loses_its_vm_after_30_s():
    async def scenario(cluster, vm):
        cluster.first.shared_pools.lun.cut_paths(0, 1)
        await cluster.run_for(28)
        assert cluster.node_of(vm) is cluster.first
        await cluster.wait_for_service(vm, cluster.second, 30)
        assert cluster.reasons(vm) == ["storage-lost"]

    simulate(scenario)


@pytest.mark.parametrize("loses_power", [True, False], ids=["power", "unreachable"])
def test_array_that_fails_for_all_causes_no_failover_and_keeps_the_fence(loses_power):
    async def scenario(cluster, vm):
        await fail_first(cluster, keeps_power=True)
        await cluster.wait_until(lambda: cluster.standby_of(vm) is cluster.spare and cluster.is_protected(vm), 40)
        decisions = cluster.reasons(vm)
        cluster.set_cuts({cluster.first.id})
        with cluster.lun.edit() as lun:
            lun.is_down = True
            if loses_power:
                lun.lose_power()
        await cluster.run_for(50)
        cluster.lun.change(is_down=False)
        await writes_again(cluster, vm, cluster.second)
        await cluster.run_for(10)
        assert (cluster.reasons(vm), cluster.can_write(cluster.first)) == (decisions, False)

    simulate(scenario)


def test_all_nodes_close_their_gates_and_are_admitted_again_when_the_array_forgets_the_reservation():
    async def scenario(cluster, vm):
        cluster.steps.clear()
        cluster.lun.forget_reservation()
        await cluster.run_for(3)
        assert {step.split()[1] for step in cluster.steps if step.endswith("close_gate")} == {"n1", "n2", "n4"}
        await writes_again(cluster, vm, cluster.first)
        await cluster.wait_until(lambda: len(cluster.lun.read().reservations.registrations) == 6, 10)
        assert cluster.lun.read().reservations.type == 7
        assert cluster.value("SELECT count(*) FROM event WHERE kind = 'pool.reservation-lost'") == 1

    simulate(scenario)


def test_changes_wait_for_the_node_with_the_turn_and_its_late_write_fails_after_its_fence():
    async def scenario(cluster, vm):
        other = await cluster.create_vm("other", prepared=False)
        cluster.run(MigrateVm(vm=other, target=SPARE))
        await cluster.wait_for_service(other, cluster.spare)
        await cluster.wait_until(cluster.is_idle)
        cluster.spare.shared_pools.lun.change_host(late_s={"metadata": 100})
        cluster.run(AddDisk(vm=other, size_gb=1))
        await cluster.wait_until(lambda: cluster.lun.read().pending(cluster.spare.shared_pools.address), 10)
        await cluster.run_for(1)
        cluster.cut(cluster.spare, "raft", "peers")
        growth, volumes = cluster.run(GrowDisk(vm=vm, size_gb=20))["operation"], cluster.lun.read().group.volumes
        await cluster.wait_until(lambda: "node spare has the turn" in cluster.value(_SAID, growth), 60)
        assert cluster.lun.read().group.volumes == volumes
        cluster.fence_by_hand(cluster.spare)
        if not cluster.value("SELECT 1 FROM vm_task WHERE vm = ?", vm):  # it has given up
            cluster.run(GrowDisk(vm=vm, size_gb=20))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM vm_task WHERE vm = ?", vm), 35)
        volumes = cluster.lun.read().group.volumes
        await cluster.wait_until(lambda: not cluster.lun.read().pending(cluster.spare.shared_pools.address), 100)
        assert cluster.lun.read().group.volumes == volumes
        assert 20 << 30 in [volume.size_bytes for volume in volumes.values()]

    simulate(scenario)


@pytest.mark.parametrize("step", ["luns.preempt", "DecideFailover", "luns.reset"])
@pytest.mark.parametrize("end", ["agent", "power"])
def test_fence_is_repeated_after_the_death_of_the_fencing_node(step, end):
    async def scenario(cluster, vm):
        new = cluster.second
        cluster.lun.change(write_s=4)
        after_step(cluster, step, new.lose_power if end == "power" else lambda: new.kill("agent"))
        cluster.cut(cluster.first, "raft", "peers")
        new.accuse(cluster.first)
        await cluster.wait_until(lambda: new.agent is None, 10)
        assert not new.domain(vm)
        new.start()
        await cluster.wait_for_service(vm, new, 60)

    simulate(scenario)


def test_two_nodes_fence_at_once_and_the_late_fence_only_pauses_guests():
    async def scenario(cluster, vm):
        other = await cluster.create_vm("other", prepared=False)
        cluster.second.shared_pools.lun.change_host(late_s={"preempt": 25})
        cluster.second.accuse(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 40)
        await cluster.run_for(30)
        assert {step.split()[1] for step in cluster.steps if step.endswith("luns.preempt")} >= {"n2", "n4"}
        await writes_again(cluster, other, cluster.first)
        assert cluster.boots(other) == 1

    simulate(scenario)


def test_live_migration_has_the_volume_on_both_nodes_and_fences_nobody():
    async def scenario(cluster, vm):
        cluster.lun.change(write_s=1)
        cluster.steps.clear()
        cluster.run(MigrateVm(vm=vm, target=SPARE))
        await cluster.wait_until(lambda: len(cluster.guests(vm)) == 2, 10)
        assert cluster.value("SELECT count(*) FROM lun_volume") == 2
        await writes_again(cluster, vm, cluster.spare)
        await cluster.wait_until(lambda: not cluster.host_of(cluster.first).devices, 30)
        assert not [step for step in cluster.steps if step.endswith("luns.preempt")]

    simulate(scenario)


def test_source_of_a_migration_that_does_not_report_its_end_is_fenced_before_its_volume_changes():
    async def scenario(cluster, vm):
        after_step(cluster, "CompleteMigration", lambda: cluster.freeze(cluster.first))
        cluster.run(MigrateVm(vm=vm, target=SPARE))
        await writes_again(cluster, vm, cluster.spare)
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM operation WHERE state = 'running'"))
        cluster.run(GrowDisk(vm=vm, size_gb=20))
        await cluster.wait_until(lambda: not cluster.value("SELECT 1 FROM vm_task"), 90)
        assert not cluster.can_write(cluster.first)
        assert cluster.storage.section("volumes")[cluster.value("SELECT path FROM vm_disk")] == 20 << 30

    simulate(scenario)


def test_guest_pauses_while_a_thin_lun_is_full_and_then_continues():
    async def scenario(cluster, vm):
        written = cluster.acknowledged[vm]
        cluster.lun.change(is_full=True)
        await cluster.run_for(45)
        assert (cluster.acknowledged[vm], cluster.refused, cluster.reasons(vm)) == (written, {cluster.first}, [])
        cluster.lun.change(is_full=False)
        await writes_again(cluster, vm, cluster.first, 60)

    simulate(scenario)


def test_vm_whose_host_and_standby_fail_waits_for_a_user():
    async def scenario(cluster, vm):
        cluster.cut(cluster.first, "raft", "peers")
        cluster.second.lose_power()
        await cluster.run_for(30)
        assert cluster.guests(vm) == [cluster.first]
        cluster.run(PromoteVm(vm=vm))
        await cluster.wait_for_service(vm, cluster.spare, 15)

    simulate(scenario)


def test_fence_of_an_array_whose_abort_is_trusted_needs_no_reset():
    async def scenario(cluster, vm):
        cluster.lun.change(write_s=4)
        await cluster.run_for(0.25)
        cluster.steps.clear()
        cluster.cut(cluster.first, "raft", "peers")
        cluster.second.accuse(cluster.first)
        await cluster.wait_for_service(vm, cluster.second, 20)
        assert [step.split()[2] for step in cluster.steps if step.endswith(("preempt", "reset"))] == ["luns.preempt"]

    simulate(scenario, settings={"reports_aborts": False, "trust_abort": True})


def test_vm_on_an_array_that_does_not_report_aborts_is_recovered_only_by_hand():
    async def scenario(cluster, vm):
        with pytest.raises(SafetyCheckFailed, match="TAS=0"):
            cluster.run(CreateReplicas(vm=vm, target=cluster.second.id, secret="secret"))
        cluster.lun.change(write_s=4)
        cluster.cut(cluster.first, "raft", "peers")
        await cluster.run_for(25)
        assert cluster.guests(vm) == [cluster.first]
        cluster.first.reaches_guest_network = False  # the VM has no lease, so the administrator sees to that
        cluster.run(RecoverVm(vm=vm))
        assert cluster.node_of(vm) is not cluster.first
        await cluster.wait_for_service(vm, cluster.node_of(vm), 30)

    simulate(scenario, settings={"reports_aborts": False}, prepared=False)
