"""A node without a quorum keeps its VMs running as long as they belong to it."""

from __future__ import annotations

from pathlib import Path

import pytest

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum
from girginosvm.core.host.host_types import PowerState
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_vm


@pytest.fixture
def harness(engine: Engine, tmp_path: Path) -> ReconcilerHarness:
    engine.furnish()
    return ReconcilerHarness(engine, tmp_path)


def without_quorum(harness: ReconcilerHarness) -> None:
    async def refuse(_: Command) -> object:
        raise NoQuorum("no-leader", "no leader was found in time")

    harness.context.propose = refuse


def power(harness: ReconcilerHarness) -> list[str]:
    return [domain["power"] for domain in harness.host.state.section("domains").values()]


@pytest.fixture
async def vm(harness: ReconcilerHarness) -> str:
    """One that runs, on a node that then loses the others; its agent is not at work."""
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        vm_id = str(create_vm(harness.engine, "web")["vm"])
        harness.trigger()
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM vm_found WHERE state = 'running' AND generation = 1"), "runs"
        )
    without_quorum(harness)
    return vm_id


async def test_crashed_vm_is_started_again(harness: ReconcilerHarness, vm: str) -> None:
    """Fails if a node without a quorum does not start its VM again within 10 s of each of two crashes."""
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        for _ in range(2):
            harness.kill_vm(vm)
            harness.trigger()
            await harness.wait_for(lambda: power(harness) == ["running"], "it runs again")


async def test_crash_is_logged_when_the_quorum_is_back(harness: ReconcilerHarness, vm: str) -> None:
    """Fails if the crashed VM is not started without a quorum, or if `vm.crashed` and `vm.running` are not its last
    events within 10 s of the quorum's return."""

    def last_events():
        rows = harness.engine.rows("SELECT kind FROM event WHERE kind LIKE 'vm.%' ORDER BY log_index, n")
        return [row["kind"] for row in rows][-2:]

    async with harness.run_reconcilers(VmReconciler(harness.context)):
        FakeDomains(harness.host.state).kill(vm, power=PowerState.CRASHED, reason="crashed")
        harness.trigger()
        await harness.wait_for(lambda: power(harness) == ["running"], "it runs again")
        harness.context.propose = harness._propose
        await harness.wait_for(lambda: last_events() == ["vm.crashed", "vm.running"], "both events")


async def test_vms_start_after_a_reboot_of_the_host(harness: ReconcilerHarness, vm: str) -> None:
    """Fails if a node without a quorum does not run its VM within 10 s after guest, bridges and filters were lost."""
    harness.kill_vm(vm)
    for lost in ("bridges", "guards"):
        with harness.host.state.edit(lost) as section:
            section.clear()
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        await harness.wait_for(lambda: power(harness) == ["running"], "it runs again")


async def test_guest_that_shut_down_stays_off(harness: ReconcilerHarness, vm: str) -> None:
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        FakeDomains(harness.host.state).kill(vm, reason="shutdown")
        other = str(create_vm(harness.engine, "db")["vm"])
        harness.trigger()
        await harness.wait_for(lambda: other in harness.host.state.section("domains"), "work on another one")
        assert harness.host.state.section("domains")[vm]["power"] == "stopped"


async def test_vm_of_doubtful_ownership_is_not_started(harness: ReconcilerHarness, vm: str) -> None:
    calls: list[bool] = []

    async def check_ownership(was_running: bool) -> str:
        calls.append(was_running)
        return "the other members say that this node was removed"

    harness.context.check_ownership = check_ownership
    harness.kill_vm(vm)
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        await harness.wait_for(lambda: len(calls) > 1, "a second try")
    assert power(harness) == ["stopped"]
    assert not any(calls)


async def test_cancelled_request_is_not_carried_out(harness: ReconcilerHarness, vm: str) -> None:
    """A node that was unreachable applies both entries one after the other."""
    calls: list[bool] = []

    async def check_ownership(was_running: bool) -> str:
        calls.append(was_running)
        harness.engine.run(StartVm(vm=vm))
        return ""

    harness.context.check_ownership = check_ownership
    harness.engine.run(StopVm(vm=vm, force=True))
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        await harness.wait_for(lambda: calls, "the question")
        other = str(create_vm(harness.engine, "db")["vm"])
        harness.trigger()
        await harness.wait_for(lambda: other in harness.host.state.section("domains"), "work on another one")
    assert harness.host.state.section("domains")[vm]["power"] == "running"
    events = {what for _, who, what in harness.host.state.section("happened")["events"] if who == vm}
    assert events == {"defined", "started"}


async def test_vm_removed_in_the_meantime_is_not_started(harness: ReconcilerHarness, vm: str) -> None:
    calls: list[bool] = []

    async def check_ownership(was_running: bool) -> str:
        calls.append(was_running)
        harness.engine.run(StopVm(vm=vm, force=True))
        return ""

    harness.context.check_ownership = check_ownership
    harness.kill_vm(vm)
    async with harness.run_reconcilers(VmReconciler(harness.context)):
        await harness.wait_for(lambda: calls, "the question")
        await harness.wait_for(lambda: harness.row("SELECT 1 FROM vm WHERE power = 'off'"), "the entry")
    assert power(harness) == ["stopped"]
