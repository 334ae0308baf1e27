"""A clone can copy disks for hours. Meanwhile its original is watched, and can be stopped."""

import pytest

from girginosvm.features.snapshot.clone import CloneVm
from girginosvm.features.vm.commands import DestroyVm
from girginosvm.features.vm.power import StopVm
from tests.unit.features.vm.on_host.test_reconciler import LONG_MS, finished_state, harness, running, state

__all__ = ["harness"]

WAIT_S = 2  # the fake host needs milliseconds, and each expected failure waits this long


async def begin_clone(harness, vm):
    """Return the id of the clone when its disk is being copied."""
    harness.on_report = harness.trigger
    harness.host.state.delay("snapshots.export", LONG_MS)
    clone = harness.run(CloneVm(vm=vm, name="copy"))["vm"]
    await harness.wait_for(lambda: "snapshots.export" in harness.host.state.waiting, "the copy")
    return clone


@pytest.mark.xfail(reason="the state of a VM is not reported while it has a task", raises=TimeoutError)
async def test_guest_that_crashes_during_clone_is_started_again_or_shown_as_off(harness):
    vm = await running(harness, "web")
    await begin_clone(harness, vm)
    harness.kill_vm(vm)
    harness.trigger()

    def is_noticed():
        return state(harness, vm) != "running" or harness.host.state.section("domains")[vm]["power"] == "running"

    await harness.wait_for(is_noticed, "a start or a report", seconds=WAIT_S)


@pytest.mark.xfail(reason="no task can be cancelled", raises=TimeoutError)
async def test_forced_stop_does_not_wait_for_the_copy_of_a_deleted_clone(harness):
    vm = await running(harness, "web")
    harness.run(DestroyVm(vm=await begin_clone(harness, vm), force=True, purge=True))
    stop = harness.run(StopVm(vm=vm, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, stop), "the stop", seconds=WAIT_S) == "done"
