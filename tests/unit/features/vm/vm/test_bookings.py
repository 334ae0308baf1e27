"""A node books the larger of two sizes: that of a VM, and that of its running guest."""

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.core.parsing.units import MIB
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.migration.planning.target_choice import placement_request
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StopVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.node_records import create_vm
from tests.unit.features.vm.vm.on_host.test_reconciler import harness, state
from tests.unit.features.vm.vm.test_long_tasks import do

__all__ = ["harness"]

LARGE = (2, 12288)  # the host has 16 GiB
SMALL = (1, 1024)


def booked(harness):
    load = harness.row("SELECT * FROM node_load")
    return load["vcpus"], load["memory_bytes"] // MIB


@pytest.fixture
async def vm(harness):
    harness.on_report = harness.trigger
    vm = create_vm(harness.engine, "db", vcpu=2, memory_mb=12288)["vm"]
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "running", "db to run")
    return vm


async def shrink(harness, vm):
    assert (await do(harness, ChangeVm(vm=vm, vcpu=1, memory_mb=1024)), booked(harness)) == ("done", LARGE)


@pytest.mark.parametrize(("command", "left"), [(RebootVm, SMALL), (StopVm, SMALL), (DestroyVm, (0, 0))])
async def test_old_size_is_booked_until_the_guest_ends(harness, vm, command, left):
    await shrink(harness, vm)
    assert (await do(harness, command(vm=vm, force=True)), booked(harness)) == ("done", left)


async def test_guest_that_crashes_comes_back_with_the_new_size(harness, vm):
    """Fails if the guest does not run again after its crash, or if its domain or the node's booking keeps the old
    size."""
    await shrink(harness, vm)
    harness.kill_vm(vm)
    harness.trigger()
    await harness.wait_for(lambda: booked(harness) == SMALL, "the report")
    guest = await harness.wait_for(lambda: harness.host.state.section("domains")[vm].get("live"), "the new guest")
    assert (guest["vcpu"], guest["memory_bytes"] // MIB) == SMALL


async def test_size_that_the_guest_has_can_be_set_again_on_a_full_node(harness, vm):
    await shrink(harness, vm)
    assert (await do(harness, ChangeVm(vm=vm, vcpu=2, memory_mb=12288)), booked(harness)) == ("done", LARGE)


async def test_size_that_the_guest_never_had_is_released(harness, vm):
    assert (await do(harness, ChangeVm(vm=vm, memory_mb=13300)), booked(harness)) == ("done", (2, 13300))
    await shrink(harness, vm)


async def test_smaller_plan_releases_nothing_before_the_restart(harness, vm):
    harness.run(AddPlan(name="vps-little", vcpu=1, memory_mb=1024))
    assert (await do(harness, ChangeVm(vm=vm, plan="vps-little")), booked(harness)) == ("done", LARGE)


async def test_migration_needs_room_for_the_guest_and_a_failover_for_the_vm(harness, vm):
    await shrink(harness, vm)
    reader = harness.engine.reader
    needed = [
        placement_request(reader, get_vm(reader, vm), "move", live=live).memory_bytes // MIB for live in (True, False)
    ]
    assert needed == [12288, 1024]


async def test_saved_memory_of_a_larger_guest_is_not_loaded(harness, vm):
    assert await do(harness, CreateSnapshot(vm=vm, name="warm", memory=True)) == "done"
    await shrink(harness, vm)
    with pytest.raises(Conflict, match="does not fit"):
        harness.run(RevertSnapshot(vm=vm, snapshot="warm"))
    with pytest.raises(Conflict, match="need a restart"):
        harness.run(CreateSnapshot(vm=vm, memory=True))
