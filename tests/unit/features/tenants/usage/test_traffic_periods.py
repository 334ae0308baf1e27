"""Traffic goes to the customer, plan and period in which it was sent, and a volume can begin on any day."""

from __future__ import annotations

from itertools import pairwise

import pytest

from girginosvm.core.host.network_types import SharedSpeed
from girginosvm.core.parsing.units import GIB
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.shared.timestamps import parse_time_ms, rfc3339
from girginosvm.features.tenants.usage.commands import ReportTraffic, SetTrafficVolume
from girginosvm.features.tenants.usage.interfaces import load_metering
from girginosvm.features.tenants.usage.intervals import DAY_MS
from girginosvm.features.tenants.usage.traffic import due_speed_mbit_s, period_of
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster
from tests.support.replica_records import report_vm, run_vm
from tests.support.usage_records import add_customer
from tests.unit.features.tenants.usage.test_traffic import MeteredNode, pass_time, traffic


@pytest.mark.parametrize(
    ("today", "first_day", "period"),
    [
        ("2027-01-15", 1, "2027-01-01 2027-02-01"),
        ("2027-01-14", 15, "2026-12-15 2027-01-15"),
        ("2027-02-27", 31, "2027-01-31 2027-02-28"),
        ("2027-02-28", 29, "2027-02-28 2027-03-29"),
        ("2028-02-28", 30, "2028-01-30 2028-02-29"),
        ("2027-03-30", 31, "2027-02-28 2027-03-31"),
        ("2027-04-30", 31, "2027-04-30 2027-05-31"),
    ],
)
def test_period_begins_on_the_last_day_of_a_month_that_is_too_short(today: str, first_day: int, period: str) -> None:
    assert " ".join(rfc3339(ms)[:10] for ms in period_of(parse_time_ms(today), first_day)) == period


@pytest.mark.parametrize("first_day", [1, 28, 29, 30, 31])
def test_periods_follow_each_other_without_a_gap(first_day: int) -> None:
    periods = sorted({period_of(parse_time_ms("2027-03-31") + day * DAY_MS, first_day) for day in range(730)})
    assert all(earlier[1] == later[0] for earlier, later in pairwise(periods))
    assert len(periods) in (24, 25)


def order(engine: Engine, **volume: str) -> str:
    create_cluster(engine)
    add_customer(engine, "acme")
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=512, network_mbit_s=200))
    engine.run(SetTrafficVolume(plan="small", volume_gb=10, throttled_mbit_s=10, **volume))
    return run_vm(engine, "web", node=NODE, project="acme", plan="small")


def change(engine: Engine, vm: str, command: ChangeVm | AddInterface) -> None:
    engine.run(command)
    for task in engine.reader.column("SELECT created_index FROM vm_task"):
        for result in (None, {}):
            engine.run(ReportTask(vm=vm, node=NODE, task=task, result=result))
    report_vm(engine, vm, "running")


def test_volume_counts_from_the_day_of_the_order(engine: Engine) -> None:
    vm = order(engine, period="order")  # on 15 January
    engine.run(ReportTraffic(node=NODE, vms=((vm, 0, 11 * GIB),)))
    pass_time(engine, 30 * DAY_MS)
    shown = traffic(engine, vm)
    assert (shown.volume_from, shown.volume_renews, shown.counted_bytes) == ("2027-01-15", "2027-02-15", 11 * GIB)
    assert [due_speed_mbit_s(engine.reader, vm, "small", engine.now_ms + ms) for ms in (0, DAY_MS)] == [10, 0]


def test_order_adds_to_the_volume(engine: Engine) -> None:
    vm = order(engine)
    engine.run(ReportTraffic(node=NODE, vms=((vm, 0, 11 * GIB),)))
    assert due_speed_mbit_s(engine.reader, vm, "small", engine.now_ms) == 10
    engine.run(SetOrder(vm=vm, extra_traffic_gb=5))
    assert (traffic(engine, vm).volume_bytes, due_speed_mbit_s(engine.reader, vm, "small", engine.now_ms)) == (
        15 * GIB,
        0,
    )


def test_one_event_in_each_period_says_that_the_volume_is_nearly_used_up(engine: Engine) -> None:
    vm, counts = order(engine), []
    for days, sent in ((0, 8 * GIB - 1), (0, 1), (1, 5 * GIB), (20, GIB), (0, 20 * GIB)):
        engine.ahead_ms += days * DAY_MS
        engine.run(ReportTraffic(node=NODE, vms=((vm, 0, sent),)))
        counts.append(len(engine.rows("SELECT 1 FROM event WHERE kind = 'vm.traffic-low'")))
    assert counts == [0, 1, 1, 1, 2]


async def test_bytes_stay_with_the_owner_plan_and_day_that_they_had(engine: Engine, tmp_path, monkeypatch) -> None:
    node = MeteredNode(engine, tmp_path, monkeypatch)
    acme = add_customer(engine, "acme")
    engine.run(AddPlan(name="small", vcpu=8, memory_mb=2048))
    await node.round(0, after_ms=DAY_MS - engine.now_ms % DAY_MS - 200_000)  # shortly before midnight
    await node.round(1, after_ms=30_000)
    change(engine, node.vm, ChangeVm(vm=node.vm, project="acme"))
    await node.round(11, after_ms=30_000)  # nobody knows whose these are
    await node.round(111, after_ms=30_000)
    change(engine, node.vm, ChangeVm(vm=node.vm, plan="small"))
    await node.round(1111, after_ms=30_000)
    await node.round(11_111, after_ms=120_000)
    await node.round(111_111)
    rows = engine.rows("SELECT from_ms, customer, plan, sent_bytes FROM traffic ORDER BY sent_bytes")
    assert [(rfc3339(row.pop("from_ms"))[8:10], *row.values()) for row in rows] == [
        ("15", "", "", 1),
        ("15", acme, "", 1100),
        ("15", acme, "small", 10_000),
        ("16", acme, "small", 100_000),
    ]


def test_interfaces_in_vpcs_add_nothing_to_the_speed_of_a_customers_vm(engine: Engine) -> None:
    vm = order(engine)
    for name, isolated in (("closed", True), ("open", False)):
        vpc = engine.run(CreateVpc(name=name, cidr="10.9.0.0/24", project="acme", isolated=isolated))["network"]
        change(engine, vm, AddInterface(vm=vm, network=vpc))
    spec, taps = load_metering(engine.reader, NODE, engine.now_ms).spec, tuple(tap_name(vm, n) for n in range(3))
    assert (spec.gateway_taps, spec.speeds) == (taps[2:], (SharedSpeed(taps, 200),))
