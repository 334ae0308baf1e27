"""What a node brings along of its VMs when it joins a cluster, and what it waits for."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from girginosvm.core.action import Command
from girginosvm.features.administration.join import export
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.commands import AddPool
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover, ReportTargetReady
from girginosvm.features.vm.repair.cloud_init import SetUserData, find_draft
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.records import find_observed
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import add_pool, create_cluster, create_vm


@pytest.fixture
def vm(engine: Engine) -> str:
    create_cluster(engine)
    vm: str = create_vm(engine, "web")["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1, reboots=3))
    return vm


@pytest.fixture
def other() -> Iterator[Engine]:
    with closing(Engine()) as engine:
        create_cluster(engine)
        yield engine


def obstacles(engine: Engine) -> list[str]:
    return [text.text.partition(";")[0] for text in export.obstacles(engine.reader, REGISTRY.holdings, NODE, str)]


def test_draft_of_user_data_is_decrypted_and_brought_along(engine: Engine, vm: str, other: Engine) -> None:
    engine.run(SetUserData(vm=vm, user_data="sealed"))
    (command,) = export.joining_vms(engine.reader, REGISTRY.holdings, NODE, lambda text: text and f"un{text}")
    other.run(command)
    assert find_draft(other.reader, vm) == "unsealed"


def test_joined_vm_is_known_to_have_been_created(engine: Engine, vm: str, other: Engine) -> None:
    """Its node would otherwise replace a missing disk by a new one. Requests to reboot are counted from zero."""
    (command,) = export.joining_vms(engine.reader, REGISTRY.holdings, NODE, str)
    other.run(command)
    observed = find_observed(other.reader, vm)
    assert observed is not None
    assert (observed.generation, observed.reboots) == (1, 0)


def test_unfinished_clone_is_an_obstacle(engine: Engine, vm: str) -> None:
    assert obstacles(engine) == []
    engine.run(CloneVm(vm=vm, name="copy"))
    assert obstacles(engine) == ["these VMs are being changed: copy, web"]


def test_move_of_disks_is_an_obstacle_until_the_old_ones_are_deleted(engine: Engine, vm: str) -> None:
    pool = engine.run(AddPool(name="new", path="/srv/new"))["pool"]
    add_pool(engine, NODE, pool="new")
    engine.run(MigrateVm(vm=vm, pool=pool))
    assert obstacles(engine) == ["the disks of these VMs are moving: web"]
    engine.run(ReportTargetReady(vm=vm, node=NODE, generation=1, port=49152))
    engine.run(CompleteMigration(vm=vm, node=NODE, generation=1))
    assert obstacles(engine) == ["the old disks of these moved VMs are not deleted yet: web"]
    engine.run(ReportLeftover(vm=vm, node=NODE, generation=1))
    assert obstacles(engine) == []


def test_disks_interfaces_snapshots_and_schedules_are_the_same_after_a_join(
    engine: Engine, vm: str, other: Engine
) -> None:
    def finish(command: Command, **result: str | int) -> None:
        engine.run(command)
        (task,) = engine.rows("SELECT created_index AS task FROM vm_task")
        engine.run(ReportTask(vm=vm, node=NODE, result=result, **task))
        (row,) = engine.rows("SELECT generation FROM vm")
        engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=row["generation"]))

    for _ in range(2):
        finish(AddDisk(vm=vm, size_gb=1))
    finish(DetachDisk(vm=vm, number=1))
    finish(CreateSnapshot(vm=vm, name="before"), consistency="crash", allocated_bytes=1)
    engine.run(AddSchedule(vm=vm, what="reboot", cron="0 3 * * *"))
    (command,) = export.joining_vms(engine.reader, REGISTRY.holdings, NODE, str)
    other.run(command)
    for sql in (
        "SELECT n, path, size_bytes, image, full_copy FROM vm_disk ORDER BY n",
        "SELECT n, mac, address, tap FROM vm_nic ORDER BY n",
        "SELECT id, name, consistency, booked_bytes, at_ms FROM snapshot",
        "SELECT id, what, cron, keep FROM schedule",
    ):
        assert other.rows(sql) == engine.rows(sql) != []
    assert other.rows("SELECT n FROM vm_disk ORDER BY n") == [{"n": 0}, {"n": 2}]
