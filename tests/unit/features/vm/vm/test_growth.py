"""A running guest gets more vCPUs and memory: the real reconciler on a fake host."""

import pytest
from msgspec.structs import replace

from girginosvm.core.headroom import headroom_for
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.on_host import step_executor
from girginosvm.features.vm.vm.power import RebootVm
from tests.support.node_records import create_vm
from tests.unit.features.vm.vm.on_host.test_reconciler import events_of, finished_state, harness
from tests.unit.features.vm.vm.test_tasks import do, show

__all__ = ["harness"]


async def started(harness, **fields):
    created = create_vm(harness.engine, "web", **{"vcpu": 1, "memory_mb": 1024} | fields)
    harness.on_report = harness.trigger
    harness.trigger()
    await harness.wait_for(lambda: finished_state(harness, created), "the VM")
    return created["vm"]


async def change(harness, vm, **fields):
    """Return the size of the guest afterwards, and what waits. The answer has to have foretold a restart."""
    answer = harness.run(ChangeVm(vm=vm, **fields))
    assert await harness.wait_for(lambda: finished_state(harness, answer), "the change") == "done"
    (guest,), shown = await harness.host.domains.observe(), show(harness, vm)
    assert answer["restart_needed"] == shown.restart_needed
    assert harness.row("SELECT * FROM node_load")["memory_bytes"] == max(guest.memory_bytes, shown.memory_mb * MIB)
    return guest.vcpu, guest.memory_bytes // MIB, shown.restart_changes


async def test_guest_gets_what_fits_its_headroom_and_the_rest_waits(harness):
    vm = await started(harness)
    assert await change(harness, vm, vcpu=2, memory_mb=2048) == (2, 2048, [])
    assert await change(harness, vm, vcpu=3, memory_mb=512) == (3, 2048, ["memory"])
    assert await change(harness, vm, vcpu=5, memory_mb=8192) == (3, 2048, ["vcpu", "memory"])
    assert await change(harness, vm, vcpu=4, memory_mb=3072) == (4, 3072, [])
    assert await change(harness, vm, memory_mb=3200, firmware="uefi") == (4, 3200, ["firmware"])
    assert await change(harness, vm, memory_mb=4096) == (4, 4096, ["firmware"])
    assert events_of(harness, vm).count("started") == 1


async def test_plan_brings_its_size_and_its_limits_at_once(harness):
    vm = await started(harness)
    harness.run(AddPlan(name="large", vcpu=2, memory_mb=2048, disk_iops=700))
    assert await change(harness, vm, plan="large") == (2, 2048, [])
    assert (show(harness, vm).plan, show(harness, vm).limits.disk_iops) == ("large", 700)


async def test_size_that_the_host_refuses_waits_and_can_be_tried_again(harness):
    vm = await started(harness)
    harness.host.state.fail("devices.grow_guest", "libvirt-refused", "cannot allocate memory")
    assert await do(harness, ChangeVm(vm=vm, memory_mb=2048)) == "failed"
    await harness.wait_for(lambda: show(harness, vm).running_memory_mb == 1024, "the report")
    assert await change(harness, vm, memory_mb=2048) == (1, 2048, [])


async def test_guest_of_an_earlier_release_needs_a_restart_only_for_a_new_size(harness, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(step_executor, "headroom_for", lambda *size: None)
        vm = await started(harness)
    assert await change(harness, vm, disk_iops=100) == (1, 1024, [])
    assert await change(harness, vm, vcpu=2) == (1, 1024, ["vcpu"])
    assert await do(harness, RebootVm(vm=vm)) == "done"
    assert await change(harness, vm, vcpu=3) == (3, 1024, [])


@pytest.mark.parametrize(
    ("boot_gib", "wanted_gib", "grows"),
    [(0.5, 1, False), (1, 1.125, True), (1, 1.0625, False), (62, 63, False), (62, 64, True), (128, 258, False)],
)
def test_memory_grows_only_by_what_the_guest_can_use(boot_gib, wanted_gib, grows):
    present, wanted = int(boot_gib * GIB), int(wanted_gib * GIB)
    headroom = headroom_for(1, present)
    assert headroom.reachable_memory(present, wanted) == (wanted if grows else present)
    assert replace(headroom, free_slots=0).reachable_memory(present, wanted) == present
