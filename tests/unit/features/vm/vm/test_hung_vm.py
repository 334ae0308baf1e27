"""A VM whose QEMU does not answer: the real reconciler on a fake host."""

import pytest

from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.unit.features.vm.vm.on_host.test_reconciler import (
    LONG_MS,
    events_of,
    finished_state,
    harness,
    running,
    state,
)
from tests.unit.features.vm.vm.test_tasks import do, show

__all__ = ["harness"]


async def hang(harness, vm):
    FakeDomains(harness.host.state).hang(vm)
    harness.trigger()
    await harness.wait_for(lambda: show(harness, vm).problem, "the report")
    assert (state(harness, vm), show(harness, vm).problem.code) == ("running", "vm-not-responding")


async def test_request_for_a_hung_vm_waits_until_it_answers(harness):
    vm, other = await running(harness, "web"), await running(harness, "other")
    await hang(harness, vm)
    stop = harness.run(StopVm(vm=vm))
    assert await do(harness, RebootVm(vm=other)) == "done"
    assert (finished_state(harness, stop), state(harness, vm)) == (None, "running")
    FakeDomains(harness.host.state).hang(vm, is_hung=False)
    harness.trigger()
    assert await harness.wait_for(lambda: finished_state(harness, stop), "the stop") == "done"
    assert show(harness, vm).problem is None


async def test_forced_stop_comes_before_the_definition(harness):
    """Fails if a forced stop does not power the guest off within 10 s while the call that defines its domain hangs."""
    vm = await running(harness, "web")
    harness.host.state.delay("domains.define", LONG_MS)  # a QEMU that has only just begun to hang
    harness.run(StopVm(vm=vm, force=True))
    await harness.wait_for(lambda: events_of(harness, vm)[-1] == "stopped", "the power-off")


async def test_hung_vm_is_stopped_by_force_and_starts_again(harness):
    vm = await running(harness, "web")
    await hang(harness, vm)
    assert await do(harness, StopVm(vm=vm, force=True)) == "done"
    assert (state(harness, vm), show(harness, vm).problem) == ("stopped", None)
    assert await do(harness, StartVm(vm=vm)) == "done"


async def test_hung_vm_is_reset_with_a_new_qemu(harness):
    vm = await running(harness, "web")
    await hang(harness, vm)
    assert await do(harness, RebootVm(vm=vm, force=True)) == "done"
    assert [what for what in events_of(harness, vm) if what != "defined"] == ["started", "stopped", "started"]


async def test_hung_vm_is_deleted(harness):
    vm = await running(harness, "web")
    await hang(harness, vm)
    assert await do(harness, DestroyVm(vm=vm, force=True)) == "done"
    assert harness.host.state.section("domains") == {}


@pytest.mark.parametrize(("waiting", "command"), [("snapshots.create", CreateSnapshot), ("domains.define", RebootVm)])
@pytest.mark.parametrize("ending", [StopVm, DestroyVm])
async def test_hung_vm_is_powered_off_while_its_work_waits(harness, waiting, command, ending):
    vm = await running(harness, "web")
    harness.host.state.delay(waiting, LONG_MS)
    harness.run(command(vm=vm))
    await harness.wait_for(lambda: waiting in harness.host.state.waiting, "the call")
    await hang(harness, vm)
    harness.run(ending(vm=vm, force=True))
    await harness.wait_for(lambda: state(harness, vm) == "stopped", "the power-off")
    assert command is CreateSnapshot or waiting in harness.host.state.waiting  # the snapshot is cancelled
