"""What the agent does with VMs while their host is shutting its guests down."""

from __future__ import annotations

import shutil

from girginosvm.core.host.host_shutdown import STOP_REASON
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_reconciler import ReconcilerHarness
from tests.unit.features.vm.vm.on_host.test_reconciler import create, events_of, finished_state, harness, running, state

__all__ = ["harness"]


async def test_no_guest_starts_until_the_shutdown_is_over(harness: ReconcilerHarness) -> None:
    old = await running(harness, "old")
    harness.context.host_shutdown.begin()
    FakeDomains(harness.host.state).kill(old, reason=STOP_REASON)
    new = create(harness, "new")
    waiting = "SELECT 1 FROM operation WHERE subject_id = ? AND step LIKE '%step.host-shutdown%'"
    await harness.wait_for(lambda: harness.row(waiting, new), "the new VM to wait")
    await harness.wait_for(lambda: state(harness, old) == "stopped", "the report of the old VM")
    assert (events_of(harness, old)[-1], events_of(harness, new)) == ("stopped", ["defined"])
    assert load_vm(harness.engine.reader, old).running  # so its standby node would take it over

    shutil.rmtree(harness.context.settings.runtime_path("shutdown"))
    harness.trigger()
    await harness.wait_for(lambda: state(harness, old) == state(harness, new) == "running", "both to run")


async def test_paused_guest_is_resumed_so_that_it_can_shut_down(harness: ReconcilerHarness) -> None:
    """Fails if a paused VM is not reported as running within 10 s after the shutdown of its host has begun."""
    vm = await running(harness, "web")
    FakeDomains(harness.host.state).pause(vm)
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "paused", "the report of the pause")
    harness.context.host_shutdown.begin()
    harness.trigger()
    await harness.wait_for(lambda: state(harness, vm) == "running", "the guest to continue")


async def test_user_can_power_a_guest_off_during_the_shutdown(harness: ReconcilerHarness) -> None:
    vm = await running(harness, "web")
    harness.context.host_shutdown.begin()
    response = harness.run(StopVm(vm=vm, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"
