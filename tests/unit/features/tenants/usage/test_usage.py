"""Usage intervals follow the rows of VMs, and add up to what a billing system needs."""

from __future__ import annotations

from contextlib import closing
from typing import Any

import pytest

from girginosvm import __version__
from girginosvm.core.errors import Invalid
from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.customer.commands import RemoveCustomer
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.usage.commands import ReportTraffic
from girginosvm.features.tenants.usage.intervals import DAY_MS, RETENTION_MS
from girginosvm.features.tenants.usage.queries import ListUsage, ListUsageIntervals
from girginosvm.features.tenants.usage.responses import UsageTotal
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.commands import DestroyVm
from tests.support.feature_engine import NODE, START_MS, Engine
from tests.support.node_records import create_cluster
from tests.support.replica_records import report_vm, run_vm
from tests.support.usage_records import add_customer, check_usage

HOUR_MS = 3_600_000
JANUARY: dict[str, Any] = {"start": "2027-01", "end": "2027-02"}  # the engine begins on the 15th, at 08:00


@pytest.fixture
def acme(engine: Engine) -> str:
    create_cluster(engine)
    return add_customer(engine, "acme")


def add_vm(engine: Engine, name: str = "web", project: str = "acme") -> str:
    return run_vm(engine, name, node=NODE, project=project, vcpu=2, memory_mb=1024, disk_gb=10)


def delete_vm(engine: Engine, vm: str) -> None:
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    report_vm(engine, vm, "gone")


def totals(engine: Engine, **fields: Any) -> list[UsageTotal]:
    return ListUsage(**(JANUARY | fields)).fetch(engine.reader).items


def test_totals_have_a_row_for_each_plan_and_outlive_vm_and_customer(engine: Engine, acme: str) -> None:
    vm = add_vm(engine)
    add_vm(engine, "own", "default")
    engine.ahead_ms += 3 * HOUR_MS
    engine.run(ReportTraffic(node=NODE, vms=((vm, 5, 7),)))
    report_vm(engine, vm, "stopped")
    engine.ahead_ms += 2 * HOUR_MS
    engine.run(AddPlan(name="large", vcpu=4, memory_mb=2048))
    engine.run(ChangeVm(vm=vm, plan="large", name="shop"))
    engine.ahead_ms += HOUR_MS
    delete_vm(engine, vm)
    engine.ahead_ms += HOUR_MS
    rows = totals(engine, customer=acme)
    assert [(row.name, row.customer, row.plan, row.received_bytes, row.sent_bytes) for row in rows] == [
        ("shop", "acme", "", 5, 7),
        ("shop", "acme", "large", 0, 0),
    ]
    hours = [(row.hours, row.running_hours, row.vcpu_hours, row.memory_gb_hours, row.disk_gb_hours) for row in rows]
    assert hours == [(5, 3, 10, 5, 50), (1, 0, 4, 2, 10)]
    engine.run(RemoveCustomer(customer=acme))
    assert [row.hours for row in totals(engine, filter=f"customer_id={acme}")] == [5, 1]


def test_periods_that_follow_each_other_add_up(engine: Engine, acme: str) -> None:
    vm = add_vm(engine)
    engine.ahead_ms += 20 * DAY_MS
    delete_vm(engine, vm)
    (january,), (february,) = totals(engine), totals(engine, start="2027-02-01", end="2027-03-01")
    assert (january.hours, february.hours) == (16 * 24 + 16, 3 * 24 + 8)
    (turkish,) = totals(engine, end="2027-02-01T00:00+03:00")
    assert turkish.hours == january.hours - 3


def test_intervals_are_cut_to_the_period_and_listed_page_by_page(engine: Engine, acme: str) -> None:
    vm = add_vm(engine)
    engine.ahead_ms += 2 * HOUR_MS
    report_vm(engine, vm, "stopped")
    stopped_ms = engine.now_ms
    engine.ahead_ms += 2 * HOUR_MS
    add_vm(engine, "later")
    period: dict[str, Any] = {"start": rfc3339(START_MS + HOUR_MS), "end": rfc3339(START_MS + 3 * HOUR_MS), "limit": 1}
    first = ListUsageIntervals(**period).fetch(engine.reader)
    second = ListUsageIntervals(**period, cursor=first.next).fetch(engine.reader)
    assert [(row.since, row.until, row.running) for row in first.items + second.items] == [
        (period["start"], rfc3339(stopped_ms), True),
        (rfc3339(stopped_ms), period["end"], False),
    ]
    assert not second.next


def test_report_that_changes_nothing_writes_nothing(engine: Engine, acme: str) -> None:
    vm = add_vm(engine)
    before = engine.rows("SELECT * FROM usage_interval")
    report_vm(engine, vm, agent=True)
    engine.run(ChangeVm(vm=vm, notes="changed"))
    assert engine.rows("SELECT * FROM usage_interval") == before


def test_expired_intervals_are_deleted_and_open_ones_stay(engine: Engine, acme: str) -> None:
    delete_vm(engine, add_vm(engine, "old"))
    add_vm(engine, "lasting")
    engine.ahead_ms += RETENTION_MS + DAY_MS
    delete_vm(engine, add_vm(engine, "new"))
    assert {row.name for row in totals(engine, end="2029-01")} == {"lasting", "new"}
    check_usage(engine.reader)


def test_existing_vms_get_an_interval_when_level_3_begins() -> None:
    with closing(Engine(level=2)) as engine:
        create_cluster(engine)
        add_vm(engine)
        assert totals(engine) == []
        engine.run(ReportRelease(node=NODE, release=__version__, level=3))
        steps = engine.machine.pending_schema_steps(3)
        engine.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=steps))
        rows = engine.rows("SELECT name, project, running, disk_bytes, from_ms FROM usage_interval")
        assert [tuple(row.values()) for row in rows] == [("web", "acme", 1, 10 * GIB, engine.now_ms)]
        check_usage(engine.reader)


@pytest.mark.parametrize(
    ("period", "cause"), [({"start": "31.01.2027"}, "is not a time"), ({"end": "2027-01-01"}, "later than --since")]
)
def test_wrong_period_is_refused_with_its_cause(engine: Engine, period: dict[str, str], cause: str) -> None:
    with pytest.raises(Invalid, match=cause):
        totals(engine, **period)
