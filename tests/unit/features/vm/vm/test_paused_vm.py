"""A guest that a full disk has paused."""

from __future__ import annotations

from pathlib import Path

from girginosvm.core.host.host_types import PoolFacts
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.power import StartVm
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import add_pool, create_vm, find_pool


async def test_guest_on_full_disk_resumes_when_space_is_free(engine: Engine, tmp_path: Path) -> None:
    engine.furnish()
    harness, free_bytes = ReconcilerHarness(engine, tmp_path), [0]

    async def facts(path: str) -> PoolFacts:
        return PoolFacts(path, 1 << 40, free_bytes[0])

    harness.host.volumes.facts = facts  # type: ignore[method-assign]
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        vm = create_vm(engine, "web")["vm"]
        harness.trigger()
        await harness.wait_for(
            lambda: harness.row("SELECT 1 FROM vm_found WHERE state = 'running' AND generation = 1"), "runs"
        )
        FakeDomains(harness.host.state).pause(vm, reason="ioerror")
        refused_start = harness.run(StartVm(vm=vm))
        failed_operation = "SELECT problem_code, problem FROM operation WHERE id = ? AND state = 'failed'"
        row = await harness.wait_for(lambda: harness.row(failed_operation, refused_start["operation"]), "the refusal")
        assert row["problem_code"] == "disk-full"
        assert "resumes when there is free space" in row["problem"]
        free_bytes[0] = 1 << 39
        second_start = harness.run(StartVm(vm=vm))
        finished_operation = "SELECT 1 FROM operation WHERE id = ? AND state = 'done'"
        await harness.wait_for(lambda: harness.row(finished_operation, second_start["operation"]), "the start")
        assert harness.row("SELECT state, problem FROM vm_found") == {"state": "running", "problem": ""}


async def test_guest_on_thick_volume_resumes_though_its_volume_group_is_full(engine: Engine, tmp_path: Path) -> None:
    """The volume has all of its space, so the error had another reason. Fails if the guest that an I/O error has paused
    does not run within 10 s of the request to start it."""
    engine.furnish()
    engine.run(AddPool(name="thick", volume_group="vg0"))
    add_pool(engine, NODE, pool="thick")
    harness = ReconcilerHarness(engine, tmp_path)

    async def facts(path: str) -> PoolFacts:
        return PoolFacts(path, 1 << 40, 0)

    harness.host.volumes.facts = facts  # type: ignore[method-assign]
    async with harness.run_reconcilers(
        NetworkReconciler(harness.context), FirewallReconciler(harness.context), VmReconciler(harness.context)
    ):
        vm = create_vm(engine, "web", pool=find_pool(engine, "thick"))["vm"]
        harness.trigger()
        sql = "SELECT 1 FROM vm_found WHERE state = 'running' AND generation = ?"
        await harness.wait_for(lambda: harness.row(sql, 1), "runs")
        FakeDomains(harness.host.state).pause(vm, reason="ioerror")
        harness.run(StartVm(vm=vm))
        await harness.wait_for(lambda: harness.row(sql, 2), "runs again")
