"""A task can take hours. Meanwhile its VM is watched and can be stopped, and the task can be given up."""

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.batch.cancellation import CancelOperation
from girginosvm.features.administration.batch.commands import SnapshotVms
from girginosvm.features.cluster.operation.queries import ShowOperation
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.repair.access import SetGuestPassword
from girginosvm.features.vm.repair.network_reset import ResetNetwork
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.snapshot.service import snapshots_of
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.on_host.task_executor import MAX_ATTEMPTS, TaskContext
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from tests.unit.features.vm.vm.on_host.test_reconciler import (
    LONG_MS,
    events_of,
    finished_state,
    harness,
    running,
    state,
)

__all__ = ["harness"]

# Each task with the call of the host in which it spends its time.
CANCELLABLE = {
    "clone": ("snapshots.export", lambda vm: CloneVm(vm=vm, name="copy")),
    "clone-snapshot": ("snapshots.create", lambda vm: CloneVm(vm=vm, name="copy")),
    "disk-add": ("volumes.ensure", lambda vm: AddDisk(vm=vm, size_gb=5)),
    "rebuild": ("volumes.ensure", lambda vm: RebuildVm(vm=vm, confirm=True)),
    "snapshot": ("snapshots.create", lambda vm: CreateSnapshot(vm=vm, memory=True)),
    "network-reset": ("snapshots.create", lambda vm: ResetNetwork(vm=vm, snapshot=True)),
}
OTHERS = {
    "revert": ("snapshots.revert", lambda vm: RevertSnapshot(vm=vm, snapshot="one")),
    "snapshot-rm": ("snapshots.delete", lambda vm: DeleteSnapshot(vm=vm, snapshot="one")),
    "resize": ("devices.grow_disk", lambda vm: GrowDisk(vm=vm, size_gb=9)),
    "nic-rm": ("devices.update", lambda vm: RemoveInterface(vm=vm, number=0)),
    "disk-attach": ("devices.update", lambda vm: AddDisk(vm=vm, size_gb=5)),
    "password": ("guest_agents.set_password", lambda vm: SetGuestPassword(vm=vm, password="a long new password")),
}
TASKS = CANCELLABLE | OTHERS
BESIDE_GUEST = ("clone", "disk-add", "rebuild")


def operation(harness, response):
    return ShowOperation(operation=response["operation"]).fetch(harness.engine.reader)


async def end_of(harness, response):
    """Return the error code of an operation when it has ended, or "done"."""
    await harness.wait_for(lambda: finished_state(harness, response), "the operation", seconds=30)
    problem = operation(harness, response).problem
    return problem.code if problem else "done"


async def do(harness, command):
    return await end_of(harness, harness.run(command))


async def started_vm(harness):
    harness.on_report = harness.trigger
    harness.context.trigger = lambda feature: harness.trigger()
    return await running(harness, "web")


async def begin(harness, name, delay_ms=LONG_MS):
    """Return a running VM and the answer to the request for its task, when the host is at the slow call."""
    vm, (call, command) = await started_vm(harness), TASKS[name]
    if name in ("revert", "snapshot-rm"):
        assert await do(harness, CreateSnapshot(vm=vm, name="one")) == "done"
    harness.host.state.delay(call, delay_ms)
    response = harness.run(command(vm))
    await harness.wait_for(lambda: call in harness.host.state.waiting, call)
    return vm, response


def pass_time(harness, vm, duration_ms):
    harness.engine.ahead_ms += duration_ms
    harness.run(ChangeVm(vm=vm, notes="the time of the log passes with an entry"))


def power(harness, vm):
    return harness.host.state.section("domains")[vm]["power"]


async def assert_nothing_is_left(harness):
    section = harness.host.state.section
    await harness.wait_for(lambda: len(harness.engine.rows("SELECT id FROM vm")) == 1, "the deletion of a clone")
    assert (len(section("volumes")), section("snapshots"), harness.host.state.waiting) == (1, {}, [])
    assert harness.row("SELECT sum(booked_bytes) AS size FROM pool_load")["size"] == GIB
    assert harness.row("SELECT * FROM vm_task") is None


@pytest.mark.parametrize("name", BESIDE_GUEST)
async def test_guest_that_crashes_during_a_copy_is_started_again(harness, name):
    vm, response = await begin(harness, name)
    harness.kill_vm(vm)
    harness.trigger()
    await harness.wait_for(lambda: events_of(harness, vm).count("started") == 2, "the start")
    await harness.wait_for(lambda: state(harness, vm) == "running", "the report")
    assert operation(harness, response).state == "running"
    assert harness.row("SELECT * FROM vm_restart") is None


async def test_guest_that_crashes_during_a_snapshot_is_reported_and_started_afterwards(harness):
    vm, response = await begin(harness, "snapshot")
    harness.kill_vm(vm)
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) != "running", "the report")
    assert events_of(harness, vm).count("started") == 1
    harness.run(CancelOperation(operation=response["operation"]))
    await harness.wait_for(lambda: state(harness, vm) == "running", "the start")


@pytest.mark.parametrize("name", BESIDE_GUEST)
async def test_guest_is_shut_down_and_started_during_a_copy(harness, name):
    vm, response = await begin(harness, name)
    assert (await do(harness, StopVm(vm=vm)), power(harness, vm)) == ("done", "stopped")
    assert (await do(harness, StartVm(vm=vm)), power(harness, vm)) == ("done", "running")
    (domain,) = await harness.host.domains.observe()
    assert [disk.target for disk in domain.disks] == ["vda", "vdb"]
    assert operation(harness, response).state == "running"


@pytest.mark.parametrize("command", [lambda vm: AddDisk(vm=vm, size_gb=1), lambda vm: RebuildVm(vm=vm, confirm=True)])
async def test_task_is_completed_after_a_reboot_during_its_copy(harness, command, monkeypatch):
    vm, ensure = await started_vm(harness), harness.host.volumes.ensure

    async def ensure_after_reboot(spec):
        assert await do(harness, RebootVm(vm=vm, force=True)) == "done"
        await ensure(spec)

    monkeypatch.setattr(harness.host.volumes, "ensure", ensure_after_reboot)
    assert (await do(harness, command(vm)), power(harness, vm)) == ("done", "running")


async def test_requests_show_what_they_wait_for(harness):
    vm, response = await begin(harness, "snapshot")
    reboot = harness.run(RebootVm(vm=vm))
    await harness.wait_for(lambda: operation(harness, reboot).step == "waiting until vm.snapshot has ended", "the step")
    assert operation(harness, response).step == "saving the memory"


@pytest.mark.parametrize("name", TASKS)
async def test_forced_stop_does_not_wait_for_a_task(harness, name):
    vm, response = await begin(harness, name)
    assert (await do(harness, StopVm(vm=vm, force=True)), power(harness, vm)) == ("done", "stopped")
    if name in CANCELLABLE:
        assert await end_of(harness, response) == "cancelled"
        await assert_nothing_is_left(harness)
    else:
        assert operation(harness, response).state == "running"


async def test_shutdown_that_ends_in_a_power_off_cancels_a_snapshot(harness):
    vm, response = await begin(harness, "snapshot")
    stop = harness.run(StopVm(vm=vm, force=True, after_s=60))
    pass_time(harness, vm, 61_000)
    assert (await end_of(harness, stop), await end_of(harness, response)) == ("done", "cancelled")


async def test_earlier_power_off_does_not_cancel_a_task(harness):
    vm = await started_vm(harness)
    for command in (StopVm(vm=vm, force=True), CloneVm(vm=vm, name="copy"), ChangeVm(vm=vm, vcpu=2, disk_iops=5)):
        assert await do(harness, command) == "done"


@pytest.mark.parametrize("name", TASKS)
async def test_forced_deletion_does_not_wait_for_a_task(harness, name):
    vm, response = await begin(harness, name)
    assert await do(harness, DestroyVm(vm=vm, force=True, purge=True)) == "done"
    assert finished_state(harness, response)
    await harness.wait_for(lambda: not harness.row("SELECT id FROM vm"), "the deletion of a clone")
    assert (harness.host.state.section("volumes"), harness.host.state.waiting) == ({}, [])


async def test_deletion_of_an_unfinished_clone_frees_its_source(harness):
    vm, response = await begin(harness, "clone")
    assert await do(harness, DestroyVm(vm=response["vm"], force=True)) == "done"
    await assert_nothing_is_left(harness)
    assert (await do(harness, AddDisk(vm=vm, size_gb=1)), power(harness, vm)) == ("done", "running")


async def test_unfinished_clone_can_be_told_to_stay_off(harness):
    _, response = await begin(harness, "clone")
    assert await do(harness, StopVm(vm=response["vm"], force=True)) == "done"
    assert operation(harness, response).step == "copying the disks"


@pytest.mark.parametrize("name", CANCELLABLE)
async def test_cancelled_task_leaves_the_vm_as_it_was(harness, name):
    vm, response = await begin(harness, name)
    harness.run(CancelOperation(operation=response["operation"]))
    assert await end_of(harness, response) == "cancelled"
    await assert_nothing_is_left(harness)
    assert (power(harness, vm), events_of(harness, vm).count("started")) == ("running", 1)
    with pytest.raises(Conflict, match="has ended already"):
        harness.run(CancelOperation(operation=response["operation"]))


async def test_batch_of_snapshots_is_cancelled_as_a_whole(harness):
    vms = (await started_vm(harness), await running(harness, "db"))
    harness.host.state.delay("snapshots.create", LONG_MS)
    batch = harness.run(SnapshotVms(vms=vms))
    harness.run(CancelOperation(operation=batch["operation"]))
    assert await end_of(harness, batch) == "batch-failed"
    assert [row["problem_code"] for row in harness.engine.rows("SELECT * FROM batch_result")] == ["cancelled"] * 2


async def test_revert_cannot_be_cancelled(harness):
    _, response = await begin(harness, "revert")
    with pytest.raises(Conflict, match="cannot be cancelled"):
        harness.run(CancelOperation(operation=response["operation"]))


async def test_disk_that_is_being_attached_is_not_taken_away_by_a_cancellation(harness, monkeypatch):
    vm, update = await started_vm(harness), harness.host.devices.update

    async def update_despite_cancellation(spec):
        harness.run(CancelOperation(operation=response["operation"]))
        await update(spec)

    monkeypatch.setattr(harness.host.devices, "update", update_despite_cancellation)
    response = harness.run(AddDisk(vm=vm, size_gb=1))
    assert (await end_of(harness, response), len(harness.host.state.section("volumes"))) == ("done", 2)


async def test_interface_that_the_guest_got_despite_an_error_keeps_its_address(harness, monkeypatch):
    vm, update = await started_vm(harness), harness.host.devices.update

    async def update_and_fail(spec):
        await update(spec)
        raise Conflict("libvirt-refused", "the answer was lost")

    monkeypatch.setattr(harness.host.devices, "update", update_and_fail)
    assert await do(harness, AddInterface(vm=vm, network=harness.row("SELECT id FROM network")["id"])) == "done"
    assert len(harness.engine.rows("SELECT * FROM lease WHERE vm = ?", vm)) == 2


async def test_transient_errors_are_repeated_a_few_times(harness):
    vm = await started_vm(harness)
    harness.host.state.fail("volumes.ensure", "program-timeout", "qemu-img made no progress", times=MAX_ATTEMPTS + 1)
    assert await do(harness, RebuildVm(vm=vm, confirm=True)) == "program-timeout"
    assert harness.host.state.section("faults")["volumes.ensure"]["times"] == 1
    await assert_nothing_is_left(harness)


async def test_temporary_snapshot_is_deleted_at_the_second_attempt(harness):
    vm = await started_vm(harness)
    harness.host.state.fail("snapshots.delete", "program-failed", "busy")
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "done"
    assert harness.host.state.section("snapshots") == {}


async def test_temporary_snapshot_that_cannot_be_deleted_is_listed(harness):
    vm = await started_vm(harness)
    harness.host.state.fail("snapshots.delete", "program-failed", "busy", times=MAX_ATTEMPTS)
    assert await do(harness, CloneVm(vm=vm, name="copy")) == "done"
    (leftover,) = snapshots_of(harness.engine.reader, vm)
    assert await do(harness, DeleteSnapshot(vm=vm, snapshot=leftover.name)) == "done"
    assert harness.host.state.section("snapshots") == {}


async def test_volume_that_cannot_be_removed_is_deleted_later_and_its_path_is_not_used_again(harness):
    vm = await started_vm(harness)
    harness.host.state.fail("devices.update", "libvirt-refused", "no")
    harness.host.state.fail("volumes.remove", "volume-failed", "busy", times=MAX_ATTEMPTS)
    assert await do(harness, AddDisk(vm=vm, size_gb=1)) == "libvirt-refused"
    leftover = harness.row("SELECT path FROM disk_kept WHERE deleting = 1")
    assert await do(harness, AddDisk(vm=vm, size_gb=1)) == "done"
    assert leftover["path"] not in [row["path"] for row in harness.engine.rows("SELECT path FROM vm_disk")]


async def test_new_disk_of_a_successful_task_is_no_leftover(harness, monkeypatch):
    vm, reload = await started_vm(harness), TaskContext.reload

    async def fail_after_the_work(work):
        if power(harness, vm) == "stopped":
            raise OSError("the database cannot be read")
        await reload(work)

    monkeypatch.setattr(TaskContext, "reload", fail_after_the_work)
    assert await do(harness, RebuildVm(vm=vm, confirm=True)) == "done"
    assert harness.row("SELECT 1 FROM disk_kept JOIN vm_disk USING (path)") is None
