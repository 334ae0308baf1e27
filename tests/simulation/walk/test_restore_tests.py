"""Users end restore tests and restores in each of their phases, and agents are killed meanwhile."""

import asyncio
import contextlib
from functools import partial
from itertools import product
from unittest.mock import patch

import pytest

from tests.simulation.walk.test_backups import back_up, outcome, until, with_destination
from tests.simulation.walk.test_vm_restores import create_with_firmware, paths, retained

KIND = "vm.restore-test"
SLOW_CALL_S = 5
# The calls of drivers, in the order of a test.
PHASES = (
    *("volumes.ensure", "volumes.fill", "domains.define", "firmware.write_files", "seeds.ensure", "domains.start"),
    *("guest_probes.ask_agent", "guest_probes.activity"),
)
ENDINGS = {
    "cancel": lambda run, vm, operation: run.do("CancelOperation", operation=operation),
    "power-off": lambda run, vm, operation: run.do("StopVm", vm=vm, force=True),
    "deadline": lambda run, vm, operation: run.do("StopVm", vm=vm, force=True, after_s=10),
    "destroy": lambda run, vm, operation: run.do("DestroyVm", vm=vm, force=True),
}


@contextlib.contextmanager
def slow_call(run, method):
    """Delay the next call of a driver's method on any host. Yields a function that waits until it has begun."""
    has_begun = asyncio.Event()

    async def delay(apply_faults, called):
        if called == method and not has_begun.is_set():
            has_begun.set()
            await asyncio.sleep(SLOW_CALL_S)
        await apply_faults(called)

    with contextlib.ExitStack() as patches:
        for state in (node.host.state for node in run.cluster.nodes):
            patches.enter_context(patch.object(state, "apply_faults", partial(delay, state.apply_faults)))
        yield partial(until, has_begun.is_set)


def running(run):
    return run.cluster.list("ListOperations", filter="state=running")


async def begin_test(run, saved, phase, *, is_silent=True):
    """Return the temporary VM and the ID of the operation when the test is in ``phase``."""
    with slow_call(run, phase) as wait_for_call:
        assert await run.do("VerifyVmBackup", backup=saved.backup, boot=True) == ""
        (vm,) = (vm for vm in run.cluster.vms() if vm.name.startswith("restore-test-"))
        if is_silent:
            run.cluster.node(vm.node).host.state.section("guest_faults")[vm.id] = "deaf"
        await wait_for_call()
    (operation,) = running(run)
    return vm, operation.id


async def end_of_test(run, saved):
    """Wait much less than the guest's time for its boot. Returns the outcome, and the result at the backup."""
    await until(lambda: outcome(run, KIND) != "running")
    await run.settle()
    assert ({vm.name: vm.state for vm in run.cluster.vms()}, retained(run)) == ({"db": "running", "web": "running"}, [])
    return outcome(run, KIND), run.cluster.query("ShowVmBackup", backup=saved.backup).restore_test


@pytest.mark.parametrize(
    ("ending", "crashes"),
    [
        pytest.param(ending, crashes, marks=pytest.mark.soak if crashes or ending in ("destroy", "deadline") else ())
        for ending, crashes in product(ENDINGS, (False, True))
    ],
)
@with_destination
async def test_user_ends_a_test_in_each_phase_without_a_result(run, ending, crashes):
    await create_with_firmware(run)
    saved = await back_up(run, "db")
    for phase in PHASES:
        vm, operation = await begin_test(run, saved, phase)
        assert await ENDINGS[ending](run, vm.id, operation) == ""
        if crashes:
            await run.do("crash_agent", node=vm.node)
        assert await end_of_test(run, saved) == ("cancelled", ""), phase


@with_destination
async def test_kill_of_the_agent_in_each_phase_changes_nothing(run):
    await create_with_firmware(run)
    saved = await back_up(run, "db")
    for phase in (*PHASES[:-1], "guest_probes.screenshot"):
        vm, _ = await begin_test(run, saved, phase, is_silent=False)
        await run.do("crash_agent", node=vm.node)
        assert await end_of_test(run, saved) == ("done", "passed"), phase


@with_destination
async def test_guest_that_stops_by_itself_is_a_failure(run):
    await create_with_firmware(run)
    saved = await back_up(run, "db")
    vm, _ = await begin_test(run, saved, "guest_probes.activity")
    await run.do("end_guest", vm=vm.id, reason="shutdown")
    assert await end_of_test(run, saved) == ("restore-test-failed", "failed")


@pytest.mark.parametrize("fields", [{"name": "copy"}, {"replace": True}], ids=["new", "in place"])
@pytest.mark.parametrize("ending", ["cancel", "power-off"])
@with_destination
async def test_restore_is_cancelled_only_while_it_writes_and_outlasts_a_power_off(run, ending, fields):
    await create_with_firmware(run)
    saved, name = await back_up(run, "db"), fields.get("name", "db")
    for phase in ("volumes.ensure", "volumes.fill", "domains.define", "firmware.write_files"):
        old = paths(run, "db")
        with slow_call(run, phase) as wait_for_call:
            assert await run.do("RestoreBackup", backup=saved.backup, start=True, **fields) == ""
            await wait_for_call()
        (operation,) = running(run)
        assert await ENDINGS[ending](run, name, operation.id) == ""
        await run.settle()
        if ending == "cancel" and phase.startswith("volumes."):
            assert (outcome(run, "vm.restore"), paths(run, "db"), run.find_vm("copy")) == ("cancelled", old, None)
            continue
        state = "running" if ending == "cancel" else "stopped"
        assert (outcome(run, "vm.restore"), run.find_vm(name).state) == ("done", state), phase
        assert paths(run, name) != old
        if name == "copy":
            await run.do("DestroyVm", vm=name, force=True, purge=True)
        else:
            await run.do("StartVm", vm=name)
        await run.settle()
