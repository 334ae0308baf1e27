"""The lists of the snapshots, schedules and disks of all VMs: their rows, their pages, and the cost of a page."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool import disk_usage_queries as disks
from girginosvm.features.storage.pool.disk_usage_requests import ListAllVmDisks
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.schedule.queries import ListAllSchedules
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.snapshot.queries import ListAllSnapshots
from girginosvm.features.vm.vm.queries import ListVms
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.replica_records import create_members, replicate, run_vm

Fetch = Callable[..., Any]
LISTS: dict[str, Fetch] = {
    "snapshots": lambda engine, **query: ListAllSnapshots(**query).fetch(engine.reader),
    "schedules": lambda engine, **query: ListAllSchedules(**query).fetch(engine.reader),
    "disks": lambda engine, **query: disks.page_of_disks(engine.reader, ListAllVmDisks(**query), {}),
}


@pytest.fixture
def cluster(engine: Engine) -> Engine:
    create_members(engine)
    return engine


def take_snapshot(engine: Engine, vm: str, name: str) -> None:
    engine.run(CreateSnapshot(vm=vm, name=name))
    (task,) = engine.rows("SELECT * FROM vm_task WHERE vm = ?", vm)
    result = {"consistency": "crash", "allocated_bytes": 1000}
    engine.run(ReportTask(vm=vm, task=task["created_index"], node=FIRST, result=result), node=FIRST)


def add_vms(engine: Engine, numbers: range) -> None:
    for n in numbers:
        vm = run_vm(engine, f"vm{n:03}", memory_mb=64, disk_gb=1)
        engine.run(AddSchedule(vm=vm, what="stop", cron="0 20 * * *"))
        take_snapshot(engine, vm, "first")


def steps_of(engine: Engine, work: Callable[[], object]) -> int:
    """Return how many instructions SQLite runs for some work, in tens."""
    steps: list[None] = []
    engine.reader_db.set_progress_handler(lambda: bool(steps.append(None)), 10)  # type: ignore[func-returns-value]
    work()
    engine.reader_db.set_progress_handler(None)
    return len(steps)


def test_vms_without_a_snapshot_schedule_are_found_once_each(cluster: Engine) -> None:
    nightly, office, _ = (run_vm(cluster, name) for name in ("nightly", "office", "bare"))
    cluster.run(AddSchedule(vm=nightly, what="snapshot", cron="0 3 * * *", keep=7))
    for action in ("start", "stop"):
        cluster.run(AddSchedule(vm=office, what=action, cron="0 8 * * *"))
    rows = LISTS["schedules"](cluster).items
    assert [row.vm for row in rows] == ["bare", "nightly", "office", "office"]
    assert (rows[0].id, rows[0].action, rows[0].next_at) == ("", "", None)
    assert (rows[1].action, rows[1].cron, rows[1].keep, rows[1].vm_id) == ("snapshot", "0 3 * * *", 7, nightly)
    assert [row.vm for row in LISTS["schedules"](cluster, without="snapshot").items] == ["bare", "office"]
    assert [row.vm for row in LISTS["schedules"](cluster, filter="action=stop").items] == ["office"]


def test_replicated_disk_is_listed_on_both_nodes_and_sorted_by_measured_space(cluster: Engine) -> None:
    run_vm(cluster, "unmeasured")
    vm = run_vm(cluster, "db", disk_gb=2)
    replicate(cluster, vm)
    backing = cluster.reader.value("SELECT backing FROM replica_disk WHERE vm = ?", (vm,))
    measured = {f"{FIRST} {backing}": 5, f"{SECOND} {backing}": 7}
    rows = disks.page_of_disks(cluster.reader, ListAllVmDisks(sort="-used_bytes"), measured).items
    assert [(row.vm, row.kind, row.node, row.used_bytes) for row in rows] == [
        ("db", "copy", "second", 7),
        ("db", "disk", "first", 5),
        ("unmeasured", "disk", "first", None),
    ]
    assert (rows[0].size_bytes, rows[0].pool, rows[0].number) == (2 * GIB, "default", 0)
    assert [disk.kind for disk in disks.disks_of(cluster.reader, vm)] == ["disk", "copy"]


def test_vms_can_be_filtered_by_their_delete_protection(cluster: Engine) -> None:
    run_vm(cluster, "plain")
    cluster.run(ChangeVm(vm=run_vm(cluster, "kept"), delete_protection=True))
    assert [vm.name for vm in ListVms(filter="delete_protection=true").fetch(cluster.reader).items] == ["kept"]


def test_pages_follow_each_other_and_cost_no_more_in_a_longer_list(cluster: Engine) -> None:
    def second_page(fetch: Fetch) -> int:
        cursor = fetch(cluster, limit=3).next
        assert [row.vm for row in fetch(cluster, limit=3, cursor=cursor).items] == ["vm003", "vm004", "vm005"]
        return steps_of(cluster, lambda: fetch(cluster, limit=3, cursor=cursor))

    add_vms(cluster, range(10))
    before = {name: second_page(fetch) for name, fetch in LISTS.items()}
    add_vms(cluster, range(10, 50))
    after = {name: second_page(fetch) for name, fetch in LISTS.items()}
    assert {name: steps for name, steps in after.items() if steps > 1.2 * before[name]} == {}
