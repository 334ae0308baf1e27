"""Work on a VM that is done once: the real reconciler on a fake host that fails or is slow."""

import pytest

from girginosvm.core.errors import Problem, ResourceExhausted
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.network.firewall.commands import SetPreset
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.repair.cloud_init import ShowUserData, UserData
from girginosvm.features.vm.repair.handlers import HANDLERS
from girginosvm.features.vm.repair.network_reset import ResetNetwork
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.on_host.load_desired import readable_vms
from girginosvm.features.vm.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.vm.on_host.task_executor import TaskExecutor
from girginosvm.features.vm.vm.power import RebootVm, StopVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.hypervisor.cloud_init_iso import read_iso
from tests.support.node_records import add_pool, create_vm, find_pool
from tests.unit.features.vm.vm.on_host.test_reconciler import events_of, finished_state, harness, running, state

__all__ = ["harness"]


async def do(harness, command):
    """Returns how the operation has ended."""
    response = harness.run(command)
    harness.on_report = harness.trigger
    return await harness.wait_for(lambda: finished_state(harness, response), "the operation")


def show(harness, vm):
    return ShowVm(vm=vm).fetch(harness.engine.reader)


async def test_user_data_is_shown_without_a_draft(harness):
    vm = create_vm(harness.engine, "web", user_data="#cloud-config")["vm"]
    shown = await HANDLERS[ShowUserData](harness.context, ShowUserData(vm=vm), None)
    assert shown == UserData(harness.context.decrypt("#cloud-config"), False)


def booked_bytes(harness):
    return harness.row("SELECT sum(booked_bytes) AS size FROM pool_load")["size"]


@pytest.mark.parametrize("force", [False, True])
async def test_reboot_brings_a_new_size(harness, force):
    vm = await running(harness, "web")
    assert await do(harness, ChangeVm(vm=vm, vcpu=5)) == "done"
    assert (show(harness, vm).restart_needed, events_of(harness, vm).count("started")) == (True, 1)
    assert await do(harness, RebootVm(vm=vm, force=force)) == "done"
    (domain,) = await harness.host.domains.observe()
    assert (domain.vcpu, domain.power, show(harness, vm).restart_needed) == (5, "running", False)
    assert (events_of(harness, vm).count("started"), "rebooted" in events_of(harness, vm)) == (2, False)


async def test_change_does_not_start_a_guest_that_has_shut_down(harness):
    vm = await running(harness, "web")
    await harness.host.domains.shutdown(vm, generation=1)
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "stopped", "the report")
    for command in (AddDisk(vm=vm, size_gb=1), ChangeVm(vm=vm, vcpu=2), ResetNetwork(vm=vm)):
        assert (await do(harness, command), state(harness, vm)) == ("done", "stopped")


async def test_failed_disk_leaves_neither_volume_nor_booking(harness):
    vm = await running(harness, "web")
    harness.host.state.fail("devices.update", "libvirt-refused", "no")
    assert await do(harness, AddDisk(vm=vm, size_gb=5)) == "failed"
    assert (booked_bytes(harness), len(harness.host.state.section("volumes"))) == (GIB, 1)


async def test_devices_that_the_guest_keeps_are_not_given_away(harness):
    vm = await running(harness, "web")
    await do(harness, AddDisk(vm=vm, size_gb=1))
    harness.host.state.fail("devices.update", "device-in-use", "no", times=2)
    assert await do(harness, DetachDisk(vm=vm, number=1, purge=True)) == "failed"
    assert await do(harness, RemoveInterface(vm=vm, number=0)) == "failed"
    assert (len(show(harness, vm).disks), harness.row("SELECT * FROM disk_kept")) == (2, None)
    assert harness.row("SELECT * FROM lease WHERE vm = ?", vm)


async def test_devices_keep_their_numbers_also_for_another_cluster(harness):
    vm = await running(harness, "web")
    network = harness.row("SELECT id FROM network")["id"]
    for command in (
        *[AddDisk(vm=vm, size_gb=1), AddInterface(vm=vm, network=network)] * 2,
        DetachDisk(vm=vm, number=1),
        RemoveInterface(vm=vm, number=1),
        CreateSnapshot(vm=vm, name="one"),
    ):
        assert await do(harness, command) == "done"
    (domain,) = await harness.host.domains.observe()
    assert sorted(disk.target for disk in domain.disks) == ["vda", "vdb", "vdd"]
    (command,) = joining_vms(harness.engine.reader, REGISTRY.holdings, harness.node, str)
    assert [device.number for device in (*command.disks, *command.nics)] == [0, 2, 0, 2]
    assert [snapshot.name for snapshot in command.snapshots] == ["one"]


async def test_failed_clone_is_deleted_and_never_starts(harness):
    vm = await running(harness, "web")
    harness.host.state.fail("snapshots.export", "program-failed", "no space")
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "failed"
    await harness.wait_for(lambda: booked_bytes(harness) == GIB, "the deletion")
    assert [what for _, _, what in harness.host.state.section("happened")["events"]].count("started") == 1
    assert (harness.host.state.section("snapshots"), len(harness.host.state.section("volumes"))) == ({}, 1)


async def test_node_with_old_database_does_not_revert_again(harness):
    vm = await running(harness, "web")
    await do(harness, CreateSnapshot(vm=vm, name="one"))
    response = harness.run(RevertSnapshot(vm=vm, snapshot="one"))
    (old,) = readable_vms(harness.engine.reader, harness.context)[0]
    await harness.wait_for(lambda: finished_state(harness, response), "the revert")
    before = events_of(harness, vm)
    with pytest.raises(Problem, match="has ended already"):
        await TaskExecutor(harness.context, StepExecutor(harness.context)).run(old)
    assert events_of(harness, vm) == before


async def test_shutdown_waits_for_a_snapshot_and_another_change_is_refused(harness):
    vm = await running(harness, "web")
    snapshot = harness.run(CreateSnapshot(vm=vm, memory=True))
    with pytest.raises(Problem, match=r"vm\.snapshot has not ended"):
        harness.run(AddDisk(vm=vm, size_gb=1))
    assert (await do(harness, StopVm(vm=vm)), finished_state(harness, snapshot)) == ("done", "done")


async def test_network_reset_boots_with_a_new_instance_that_keeps_the_markers_of_the_old_one(harness):
    vm = await running(harness, "web")
    assert await do(harness, ResetNetwork(vm=vm)) == "done"
    seed = read_iso(harness.context.seed_path(vm))
    assert f"{vm}-1" in seed["meta-data"].decode()
    assert b"text/cloud-boothook" in seed["user-data"]
    assert events_of(harness, vm).count("started") == 2


async def test_interface_in_a_locked_network_needs_a_chosen_firewall(harness):
    vm = await running(harness, "web")
    public = {"cidr": "203.0.113.8/29", "gateway": "203.0.113.9"}
    network = harness.run(AddNetwork(name="public", bridge="br-a", vlan=4, **public))["network"]
    with pytest.raises(Problem, match="overlaps"):
        harness.run(AddNetwork(name="again", bridge="br-b", vlan=5, **public))
    with pytest.raises(Problem, match="get the firewall locked"):
        harness.run(AddInterface(vm=vm, network=network))
    harness.run(SetPreset(vm=vm, name="open"))
    assert await do(harness, AddInterface(vm=vm, network=network)) == "done"
    (listed,) = ListVms(filter="network=public").fetch(harness.engine.reader).items
    assert listed.network == "default"  # that of its first interface
    assert listed.networks == ["default", "public"]


async def test_past_load_is_deleted_with_its_vm(harness):
    vm = await running(harness, "web")
    path = harness.context.load_history_path(vm)
    path.parent.mkdir(parents=True)
    path.touch()
    assert (await do(harness, DestroyVm(vm=vm, force=True)), path.exists()) == ("done", False)


async def test_rebuild_that_fails_at_the_power_off_leaves_no_volume(harness):
    vm = await running(harness, "web")
    harness.host.state.fail("domains.power_off", "libvirt-refused", "Failed to terminate process")
    assert await do(harness, RebuildVm(vm=vm, confirm=True)) == "failed"
    assert await do(harness, DestroyVm(vm=vm, force=True, purge=True)) == "done"
    assert harness.host.state.section("volumes") == {}


async def test_memory_that_is_taken_from_a_running_vm_stays_booked_until_its_restart(harness):
    vm = create_vm(harness.engine, "db", memory_mb=12 * 1024)["vm"]  # the host has 16 GiB
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "running", "db to run")
    assert await do(harness, ChangeVm(vm=vm, memory_mb=1024)) == "done"
    with pytest.raises(ResourceExhausted):
        create_vm(harness.engine, "second", memory_mb=12 * 1024)
    assert await do(harness, RebootVm(vm=vm, force=True)) == "done"
    assert create_vm(harness.engine, "second", memory_mb=12 * 1024)["vm"]


async def test_disks_of_a_guest_that_has_shut_down_can_move_to_another_pool(harness):
    vm = await running(harness, "web")
    harness.run(AddPool(name="second", path="/srv/second"))
    add_pool(harness.engine, harness.node, pool="second")
    await harness.host.domains.shutdown(vm, generation=1)
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "stopped", "the report")
    assert harness.run(MigrateVm(vm=vm, pool=find_pool(harness.engine, "second")))["operation"]
