"""One item that fails or hangs does not keep a reconciler from the others."""

import asyncio

import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.shared import work_queue
from girginosvm.features.storage.pool import local_pools
from girginosvm.features.storage.pool.commands import AddPool, DeleteDisk, ImportDisk
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.schedule.chore import SCHEDULES
from girginosvm.features.vm.schedule.commands import AddSchedule, RunSchedule
from girginosvm.features.vm.vm.on_host import load_desired
from girginosvm.features.vm.vm.options import decode_options
from girginosvm.features.vm.vm.power import StopVm
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm
from tests.unit.features.vm.vm.on_host.test_reconciler import LONG_MS, harness, running
from tests.unit.features.vm.vm.test_long_tasks import do, pass_time, power, started_vm

__all__ = ["harness"]


@pytest.fixture
def node(engine, tmp_path):
    engine.furnish()
    return ReconcilerHarness(engine, tmp_path)


@pytest.fixture
def impatient(monkeypatch):
    monkeypatch.setattr(work_queue, "MIN_PATIENCE_S", 0.5)


def errors(harness):
    return " ".join(problem for controller in harness._controllers for problem in controller.problems)


async def test_vm_is_powered_off_while_its_pool_hangs(impatient, harness):
    vm = await started_vm(harness)
    harness.host.state.delay("volumes.observe", LONG_MS)
    assert (await do(harness, StopVm(vm=vm, force=True)), power(harness, vm)) == ("done", "stopped")
    assert harness.host.state.waiting == ["volumes.observe"]  # it is not asked again


async def test_vm_whose_rows_cannot_be_read_is_left_alone_and_named(harness, monkeypatch):
    broken, other = await started_vm(harness), await running(harness, "other")
    assert await do(harness, ChangeVm(vm=broken, disk_iops=5)) == "done"
    monkeypatch.setattr(load_desired, "decode_options", lambda text: decode_options(text[:-1]))
    assert (await do(harness, StopVm(vm=other, force=True)), power(harness, broken)) == ("done", "running")
    assert "VM web: " in errors(harness)
    assert harness.row("SELECT * FROM vm_foreign") is None


async def test_schedule_that_is_refused_does_not_stop_later_ones(node):
    """Fails if the second schedule does not run within 10 s while the first one is refused, or if that refusal is not
    among the reconciler's errors."""
    vms = [create_vm(node.engine, name)["vm"] for name in ("one", "two")]
    schedules = sorted(node.run(AddSchedule(vm=vm, what="stop", cron="* * * * *"))["schedule"] for vm in vms)
    propose = node.context.propose

    async def refuse_first(command):
        if isinstance(command, RunSchedule) and command.schedule == schedules[0]:
            raise Conflict("internal-error", "a bad row")
        return await propose(command)

    node.context.propose = refuse_first
    pass_time(node, vms[0], 61_000)
    async with node.run_reconcilers(*SCHEDULES.reconcilers(node.context)):
        await node.wait_for(lambda: node.row("SELECT 1 FROM schedule WHERE result = 'done'"), "the second schedule")
        await node.wait_for(lambda: "a bad row" in errors(node), "the error")


def hang_for(monkeypatch, driver, method, word):
    """Let the calls of a method never return if their path has this word."""
    original = getattr(driver, method)

    async def call(path, *arguments):
        if word in path:
            await asyncio.Event().wait()
        return await original(path, *arguments)

    monkeypatch.setattr(driver, method, call)


async def test_pool_that_hangs_is_reported_and_so_are_later_ones(impatient, node, monkeypatch):
    """Fails if the pool that hangs is not reported as not answering, and the next one as healthy, within 10 s."""
    dead, later = (node.run(AddPool(name=name, path=f"/srv/{name}"))["pool"] for name in ("dead", "later"))
    hang_for(monkeypatch, node.host.volumes, "facts", "/srv/dead")
    sql = "SELECT 1 FROM pool_found WHERE pool = ? AND problem LIKE ?"
    async with node.run_reconcilers(StorageReconciler(node.context)):
        await node.wait_for(lambda: node.row(sql, dead, "%does not answer") and node.row(sql, later, ""), "the reports")


async def test_agent_starts_although_a_pool_hangs(node, monkeypatch):
    monkeypatch.setattr(local_pools, "_IDENTIFY_TIMEOUT_S", 0.1)
    for name in ("dead", "later"):
        node.run(AddPool(name=name, path=f"/srv/{name}"))
    async with node.run_reconcilers(StorageReconciler(node.context)):
        await node.wait_for(lambda: len(node.engine.rows("SELECT 1 FROM pool_found")) == 3, "the reports")
    asked = []

    async def ensure_pool(path, history):
        asked.append(path.rpartition("/")[2])
        if path.endswith("dead"):
            await asyncio.Event().wait()

    monkeypatch.setattr(node.host.volumes, "ensure_pool", ensure_pool)
    await asyncio.wait_for(local_pools.identify_pools(node.context), 10)
    assert asked[-2:] == ["dead", "later"]


async def test_deletion_of_a_disk_that_hangs_does_not_stop_another_one(node, monkeypatch):
    """Fails if the second disk is not deleted within 10 s while the deletion of the first one hangs, or if the first
    one leaves the list."""
    await run_round(StorageReconciler(node.context))  # creates the pool
    paths = [f"/var/lib/girginosvm/storage/{name}.qcow2" for name in ("one", "two")]
    for path in paths:
        node.engine.run(
            ImportDisk(node=node.node, path=path, pool="default", size_bytes=1, image="", vm_name="old", at_ms=0),
            node=node.node,
        )
    first, second = node.engine.rows("SELECT id, path FROM disk_kept ORDER BY id")
    hang_for(monkeypatch, node.host.volumes, "remove", first["path"])
    for disk in (first, second):
        node.run(DeleteDisk(disk=disk["id"]))
    async with node.run_reconcilers(StorageReconciler(node.context)):
        await node.wait_for(lambda: node.engine.rows("SELECT id, path FROM disk_kept") == [first], "the deletion")
