"""What a VM waits for is shown, and a wait that should not happen ends its request."""

from girginosvm.features.vm.vm.on_host.plan import WAIT_LIMIT_MS
from girginosvm.features.vm.vm.power import StartVm, StopVm
from tests.unit.features.vm.vm.on_host.test_reconciler import LONG_MS, create, harness, state
from tests.unit.features.vm.vm.test_long_tasks import do, end_of, operation, pass_time, started_vm

__all__ = ["harness"]


async def wait_for_step(harness, response, text):
    await harness.wait_for(lambda: text in operation(harness, response).step, text)


async def test_start_without_a_network_fails_with_the_cause_and_is_still_carried_out(harness):
    vm = await started_vm(harness)
    assert await do(harness, StopVm(vm=vm, force=True)) == "done"
    harness.host.state.fail("bridges.up_names", "netlink", "no answer", times=10**6)
    await wait_for_step(harness, harness.run(StartVm(vm=vm)), "waiting for bridge")
    start = harness.run(StartVm(vm=vm))
    await wait_for_step(harness, start, "waiting for bridge")  # also the second request for the same reason
    pass_time(harness, vm, WAIT_LIMIT_MS)
    assert await end_of(harness, start) == "wait-timeout"
    assert "waiting for bridge" in operation(harness, start).problem.detail
    with harness.host.state.edit("faults") as faults:
        faults.clear()
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "running", "the start")


async def test_forced_stop_does_not_wait_for_the_disk_of_a_new_vm(harness):
    harness.on_report = harness.trigger
    harness.host.state.delay("volumes.ensure", LONG_MS)
    vm = create(harness, "web")
    await harness.wait_for(lambda: harness.host.state.waiting, "the copy")
    assert await do(harness, StopVm(vm=vm, force=True)) == "done"
    creation = harness.row("SELECT id AS operation FROM operation WHERE kind = 'vm.create'")
    assert (operation(harness, creation).state, operation(harness, creation).step) == ("running", "creating the disk")
