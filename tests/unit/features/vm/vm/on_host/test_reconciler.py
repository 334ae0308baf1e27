"""Concurrent work on VMs: the real reconciler and its loop, on a fake host that is slow where a test needs it."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.queries import find_id as network_id
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.storage.pool.queries import find_id as pool_id
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness

LONG_MS = 60_000


@pytest.fixture
async def harness(engine: Engine, tmp_path: Path) -> AsyncIterator[ReconcilerHarness]:
    """A node with running VM and network reconcilers."""
    engine.image = engine.furnish()
    new_harness = ReconcilerHarness(engine, tmp_path)
    async with new_harness.run_reconcilers(
        NetworkReconciler(new_harness.context),
        FirewallReconciler(new_harness.context),
        VmReconciler(new_harness.context),
    ):
        yield new_harness


def create(harness: ReconcilerHarness, name: str, **fields: Any) -> str:
    network = network_id(harness.engine.reader, "default") or ""
    pool = pool_id(harness.engine.reader, "default") or ""
    command = CreateVm(name=name, image=harness.engine.image, network=network, pool=pool, memory_mb=128, **fields)
    return str(harness.run(command)["vm"])


def state(harness: ReconcilerHarness, vm: str) -> str:
    row = harness.row("SELECT state FROM vm_found WHERE vm = ?", vm)
    return str(row["state"]) if row else ""


def finished_state(harness: ReconcilerHarness, response: dict[str, str]) -> Any:
    row = harness.row("SELECT state FROM operation WHERE id = ? AND state <> 'running'", response["operation"])
    return row and row["state"]


def events_of(harness: ReconcilerHarness, vm: str) -> list[str]:
    return [what for _, who, what in harness.host.state.section("happened")["events"] if who == vm]


async def running(harness: ReconcilerHarness, name: str) -> str:
    vm = create(harness, name)
    await harness.wait_for(lambda: state(harness, vm) == "running", f"{name} to run")
    return vm


@pytest.mark.parametrize("slow", ["volumes.ensure", "domains.start"])
async def test_stop_does_not_wait_for_another_vms_step(harness: ReconcilerHarness, slow: str) -> None:
    quick = await running(harness, "quick")
    harness.host.state.delay(slow, LONG_MS)
    create(harness, "slow")
    response = harness.run(StopVm(vm=quick, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"
    assert state(harness, quick) == "stopped"


async def test_stop_does_not_wait_for_twenty_slow_vms(harness: ReconcilerHarness) -> None:
    quick = await running(harness, "quick")
    harness.host.state.delay("volumes.ensure", LONG_MS)
    for n in range(20):
        create(harness, f"slow{n}", full_copy=True)
    response = harness.run(StopVm(vm=quick, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"


async def test_vm_has_one_task_at_a_time(harness: ReconcilerHarness) -> None:
    harness.host.state.delay("volumes.ensure", 300)
    vm = create(harness, "web")
    for _ in range(5):
        harness.run(StopVm(vm=vm, force=True))
        harness.run(StartVm(vm=vm))
    await harness.wait_for(lambda: state(harness, vm) == "running", "it to run")
    assert events_of(harness, vm) == ["defined", "started"]


async def test_outdated_task_does_not_start_a_stopped_vm(harness: ReconcilerHarness) -> None:
    harness.host.state.delay("volumes.ensure", 300)
    vm = create(harness, "web")
    await harness.wait_for(lambda: harness.host.state.waiting, "the work to begin")
    response = harness.run(StopVm(vm=vm, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"
    await harness.wait_for(lambda: not harness.row("SELECT 1 FROM operation WHERE state = 'running'"), "the creation")
    assert "started" not in events_of(harness, vm)


async def test_deletion_cancels_creation_of_disk(harness: ReconcilerHarness) -> None:
    harness.host.state.delay("volumes.ensure", LONG_MS)
    vm = create(harness, "web")
    await harness.wait_for(lambda: harness.host.state.waiting, "the work to begin")
    harness.run(DestroyVm(vm=vm, purge=True, force=True))
    await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm") is None, "it to go")
    assert harness.host.state.section("volumes") == {}


async def test_power_off_does_not_wait_for_guest(harness: ReconcilerHarness) -> None:
    vm = await running(harness, "web")
    harness.host.state.delay("domains.shutdown", LONG_MS)
    harness.run(StopVm(vm=vm, graceful=True))
    await harness.wait_for(lambda: harness.host.state.waiting, "the guest to be asked")
    response = harness.run(StopVm(vm=vm, force=True))
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"
    assert events_of(harness, vm)[-2:] == ["stopped", "defined"]


async def test_stop_deadline_applies_during_shutdown(harness: ReconcilerHarness) -> None:
    vm = await running(harness, "web")
    harness.host.state.delay("domains.shutdown", LONG_MS)
    response = harness.run(StopVm(vm=vm, force=True, after_s=30))
    await harness.wait_for(lambda: harness.host.state.waiting, "the guest to be asked")
    harness.engine.now_ms += 30_500
    harness.trigger()
    assert await harness.wait_for(lambda: finished_state(harness, response), "the stop") == "done"


async def test_failed_vm_is_reported_retried_and_blocks_no_other(harness: ReconcilerHarness) -> None:
    harness.host.state.fail("domains.start", "no-memory", "the host has 12 MiB free")
    response = harness.run(
        CreateVm(
            name="first",
            image=harness.engine.image,
            network=network_id(harness.engine.reader, "default") or "",
            pool=pool_id(harness.engine.reader, "default") or "",
            memory_mb=128,
        )
    )
    assert await harness.wait_for(lambda: finished_state(harness, response), "the create") == "failed"
    await running(harness, "second")
    await harness.wait_for(lambda: state(harness, response["vm"]) == "running", "the next try")
    report = harness.row("SELECT problem FROM vm_found WHERE vm = ?", response["vm"])
    assert report == {"problem": ""}


async def test_reboot_is_not_repeated_after_crash_before_report(engine: Engine, tmp_path: Path) -> None:
    engine.image = engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        vm = await running(harness, "web")
    response = harness.run(RebootVm(vm=vm))
    harness.block_reports = True
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        await harness.wait_for(lambda: "rebooted" in events_of(harness, vm), "the reboot")
    harness.block_reports = False
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        assert await harness.wait_for(lambda: finished_state(harness, response), "the report") == "done"
    assert events_of(harness, vm).count("rebooted") == 1


async def test_stopped_vm_is_started_and_not_rebooted(engine: Engine, tmp_path: Path) -> None:
    engine.image = engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        vm = await running(harness, "web")
    harness.kill_vm(vm)
    response = harness.run(RebootVm(vm=vm))
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        assert await harness.wait_for(lambda: finished_state(harness, response), "the report") == "done"
    assert events_of(harness, vm)[-1] == "started"


@pytest.mark.parametrize("code", ["libvirt-timeout", "libvirt-unreachable", "program-timeout"])
async def test_unreachable_host_keeps_operation_running(harness: ReconcilerHarness, code: str) -> None:
    harness.host.state.fail("domains.define", code, "libvirt did not answer within 30 s")
    response = {"operation": operation_of(harness, create(harness, "web"))}
    step = "SELECT step FROM operation WHERE shown_text(step, 'step') LIKE '%did not answer%; retrying'"
    await harness.wait_for(lambda: harness.row(step), "the operation to say what it waits for")
    assert finished_state(harness, response) is None
    assert await harness.wait_for(lambda: finished_state(harness, response), "the create") == "done"


async def test_refusal_of_host_ends_operation_with_its_reason(harness: ReconcilerHarness) -> None:
    harness.host.state.fail("domains.define", "libvirt-refused", "no such machine type")
    response = {"operation": operation_of(harness, create(harness, "web"))}
    assert await harness.wait_for(lambda: finished_state(harness, response), "the create") == "failed"


def operation_of(harness: ReconcilerHarness, vm: str) -> str:
    return str(harness.engine.rows("SELECT id FROM operation WHERE subject_id = ?", vm)[0]["id"])
