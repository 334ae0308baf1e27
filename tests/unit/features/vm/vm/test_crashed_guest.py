"""A guest that KVM has stopped, or that is paused for another reason that is not harmless."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.guests.pauses import INTERNAL_ERROR
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_vm


class Scene:
    """A node with one running VM."""

    def __init__(self, harness: ReconcilerHarness, vm: str) -> None:
        self.harness, self.vm, self.domains = harness, vm, FakeDomains(harness.host.state)

    def pause(self, reason: str) -> None:
        self.domains.pause(self.vm, reason=reason)
        self.harness.trigger()

    async def wait_for(self, sql: str, *values: object) -> Any:
        return await self.harness.wait_for(lambda: self.harness.row(sql, *values), sql)

    async def outcome(self, command: Any) -> str:
        operation = self.harness.run(command)["operation"]
        row = await self.wait_for("SELECT * FROM operation WHERE id = ? AND state <> 'running'", operation)
        return str(row["problem_code"] or row["state"])

    async def crash_and_restart(self) -> None:
        self.pause(INTERNAL_ERROR)
        await self.wait_for("SELECT 1 FROM vm_crash JOIN vm_found USING (vm) WHERE state = 'running'")

    def found(self) -> tuple[str, ...]:
        return tuple(self.harness.row("SELECT state, reason, problem_code FROM vm_found").values())


@pytest.fixture
async def scene(engine: Engine, tmp_path: Path) -> AsyncIterator[Scene]:
    engine.furnish()
    harness = ReconcilerHarness(engine, tmp_path)
    kinds = (NetworkReconciler, FirewallReconciler, VmReconciler)
    async with harness.run_reconcilers(*(kind(harness.context) for kind in kinds)):
        scene = Scene(harness, create_vm(engine, "web")["vm"])
        harness.trigger()
        await scene.wait_for("SELECT 1 FROM vm_found WHERE state = 'running' AND generation = 1")
        yield scene


async def test_guest_that_kvm_has_stopped_is_reported_as_crashed_and_starts_again(scene: Scene, engine: Engine) -> None:
    await scene.crash_and_restart()
    kinds = "'vm.running', 'vm.paused', 'vm.crashed', 'vm.problem'"
    sql = f"SELECT kind FROM event WHERE kind IN ({kinds}) ORDER BY log_index, n"
    assert engine.reader.column(sql) == ["vm.running", "vm.crashed", "vm.running"]
    assert scene.found() == ("running", "booted", "")


@pytest.mark.parametrize(
    ("command", "settings", "state"),
    [
        (StartVm, {}, "running"),
        (RebootVm, {}, "running"),
        (RebootVm, {"force": True}, "running"),
        (StopVm, {}, "stopped"),
    ],
)
async def test_requests_work_while_a_guest_that_crashes_again_waits(
    scene: Scene, command: Any, settings: dict[str, bool], state: str
) -> None:
    await scene.crash_and_restart()
    scene.pause(INTERNAL_ERROR)
    await scene.wait_for("SELECT 1 FROM vm_found WHERE state = 'paused' AND problem_code = 'vm-crashed'")
    assert await scene.outcome(command(vm=scene.vm, **settings)) == "done"
    assert scene.found()[::2] == (state, "")


@pytest.mark.parametrize(("reason", "start"), [("api error", "done"), ("postcopy failed", "vm-paused")])
async def test_pause_that_nobody_wants_is_a_problem_until_a_request_ends_it(
    scene: Scene, reason: str, start: str
) -> None:
    scene.pause(reason)
    row = await scene.wait_for("SELECT problem FROM vm_found WHERE state = 'paused' AND problem_code = 'vm-paused'")
    assert row["problem"].endswith("girginosvm vm reboot web --force")
    assert await scene.outcome(StartVm(vm=scene.vm)) == start
    scene.pause(reason)
    assert await scene.outcome(RebootVm(vm=scene.vm, force=True)) == "done"
    assert scene.found() == ("running", "booted", "")


async def test_pause_by_hand_is_no_problem(scene: Scene) -> None:
    scene.pause("user")
    await scene.wait_for("SELECT 1 FROM vm_found WHERE state = 'paused'")
    assert scene.found() == ("paused", "user", "")
