"""Traffic is counted at most once, summed by day and month, and slows a VM down beyond the volume of its plan."""

from __future__ import annotations

import asyncio
from pathlib import Path

import msgspec
import pytest

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.host.vm_types import Counters
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.tenants.usage.commands import RemoveTrafficVolume, ReportTraffic, SetTrafficVolume
from girginosvm.features.tenants.usage.intervals import DAY_MS
from girginosvm.features.tenants.usage.meter import TrafficMeter
from girginosvm.features.tenants.usage.reconciler import REPORT_INTERVAL_MS, TrafficReconciler
from girginosvm.features.tenants.usage.traffic import TrafficPeriod, VmTraffic, vm_traffic
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.options import get_options
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_node, create_cluster, create_vm
from tests.support.replica_records import report_vm, run_vm

IDLE = msgspec.convert(dict.fromkeys(Counters.__struct_fields__[:-1], 0), Counters)


def reading(vm: str = "vm", **sent_by_tap: int) -> dict[str, Counters]:
    return {vm: msgspec.structs.replace(IDLE, interfaces=tuple((tap, 0, sent) for tap, sent in sent_by_tap.items()))}


@pytest.mark.parametrize(
    ("readings", "sent"),
    [
        pytest.param([reading(a=900), reading(a=950)], 50, id="bytes from before the agent's start"),
        pytest.param([reading(a=900), reading(a=950), reading(a=20)], 70, id="the VM starts again"),
        pytest.param([reading(a=900), {}, reading(a=950)], 50, id="libvirt is busy"),
        pytest.param([reading(a=900, b=500), reading(a=901, b=502), reading(a=905)], 7, id="an interface is removed"),
        pytest.param([reading(a=900), reading(a=901, b=5), reading(a=902, b=15)], 12, id="an interface is added"),
    ],
)
def test_meter_counts_no_byte_twice(readings: list[dict[str, Counters]], sent: int) -> None:
    meter = TrafficMeter()
    for counters in readings:
        meter.observe(counters, (), 0, {})
    assert (meter.take(10), meter.take(10)) == ((("vm", 0, sent, None),), ())


def traffic(engine: Engine, vm: str) -> VmTraffic:
    return vm_traffic(engine.reader, vm, now_ms=engine.now_ms)


def pass_time(engine: Engine, ms: int) -> None:
    engine.ahead_ms += ms
    engine.run(ReportTraffic(node=NODE, vms=()))


class MeteredNode:
    """Runs single rounds of the reconciler, with counters and failures that a test chooses."""

    def __init__(self, engine: Engine, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        create_cluster(engine)
        self.engine, self.vm = engine, run_vm(engine, "web", node=NODE)
        self.failure: Problem | None = None
        self._counters: dict[str, Counters] = {}
        self._context = ReconcilerHarness(engine, root).context
        monkeypatch.setattr(self._context.host.usage, "read", self._read)
        self._context.propose = self._propose
        self._reconciler = TrafficReconciler(self._context)

    async def _read(self) -> dict[str, Counters]:
        return self._counters

    async def _propose(self, command: Command) -> object:
        result = None if isinstance(self.failure, NoQuorum) else self.engine.run(command)
        if failure := self.failure:
            self.failure = None
            raise failure
        return result

    async def round(self, *sent: int, after_ms: int = REPORT_INTERVAL_MS) -> int:
        """Return what the VM has sent according to the log."""
        self._counters = reading(self.vm, **{tap_name(self.vm, number): count for number, count in enumerate(sent)})
        pass_time(self.engine, after_ms)
        await self._reconciler.reconcile(WorkQueue(asyncio.TaskGroup(), lambda: None, self._context.log))
        return traffic(self.engine, self.vm).sent_bytes


@pytest.fixture
def node(engine: Engine, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> MeteredNode:
    return MeteredNode(engine, tmp_path, monkeypatch)


async def test_node_reports_every_15_minutes_without_the_traffic_in_vpcs(node: MeteredNode) -> None:
    node.engine.run(CreateVpc(name="inner", cidr="10.9.0.0/24"))
    node.engine.run(
        AddInterface(vm=node.vm, network=node.engine.reader.value("SELECT id FROM network WHERE kind = 'vpc'"))
    )
    assert await node.round(100, 100, after_ms=0) == 0
    assert await node.round(150, 900, after_ms=60_000) == 0
    assert await node.round(170, 990) == 70


@pytest.mark.parametrize("error", [NoQuorum, OutcomeUnknown])
async def test_report_is_repeated_only_if_it_was_certainly_not_applied(node: MeteredNode, error: type[Problem]) -> None:
    await node.round(100)
    node.failure = error("failed", phrase("internal error"))
    with pytest.raises(error):
        await node.round(150)
    assert await node.round(170) == 70


def test_former_node_and_deleted_vm_keep_their_last_bytes(engine: Engine) -> None:
    create_cluster(engine)
    add_node(engine, "n2")
    vm = run_vm(engine, "web", node=NODE)
    engine.run(ReportTraffic(node="n2", vms=((vm, 1, 2), ("unmanaged", 9, 9))), node="n2")
    engine.run(DestroyVm(vm=vm, force=True, purge=True))
    report_vm(engine, vm, "gone")
    engine.run(ReportTraffic(node=NODE, vms=((vm, 10, 20),)))
    assert engine.rows("SELECT vm, received_bytes, sent_bytes FROM traffic") == [
        {"vm": vm, "received_bytes": 11, "sent_bytes": 22}
    ]


def test_old_days_become_months_and_old_months_expire(engine: Engine) -> None:
    create_cluster(engine)
    vm = run_vm(engine, "web", node=NODE)
    for _ in range(3):
        engine.run(ReportTraffic(node=NODE, vms=((vm, 1, 10),)))
        engine.ahead_ms += DAY_MS
    pass_time(engine, 61 * DAY_MS)
    shown = traffic(engine, vm)
    assert (shown.days, shown.months) == ([TrafficPeriod("2027-01-17", 1, 10)], [TrafficPeriod("2027-01", 3, 30)])
    assert (shown.month, shown.sent_bytes) == ("2027-03", 0)
    assert vm_traffic(engine.reader, vm, now_ms=engine.now_ms, customer="another").months == []
    pass_time(engine, 400 * DAY_MS)
    assert traffic(engine, vm).months == []


@pytest.mark.parametrize("end", ["next month", "volume removed"])
async def test_guest_is_slowed_down_beyond_the_volume_of_its_plan(engine: Engine, tmp_path: Path, end: str) -> None:
    create_cluster(engine)
    engine.run(AddPlan(name="small", vcpu=1, memory_mb=512, network_mbit_s=200))
    engine.run(SetTrafficVolume(plan="small", volume_gb=1, throttled_mbit_s=10))
    harness = ReconcilerHarness(engine, tmp_path)
    vm = create_vm(engine, "web", plan="small")["vm"]
    features = [feature for feature in REGISTRY.features if feature.name in ("network", "firewall", "vm", "usage")]
    harness.on_report = harness.trigger

    async def wait_for_speed(mbit_s: int, throttled: int) -> None:
        def is_reached() -> bool:
            is_idle = harness.row("SELECT 1 FROM vm_found") and not harness.row(
                "SELECT 1 FROM operation WHERE state = 'running'"
            )
            return bool(is_idle) and get_options(engine.reader, vm).throttled_mbit_s == throttled

        await harness.wait_for(is_reached, "the speed is stored")
        assert FakeDomains(harness.host.state).guests.live(vm).limits.network_mbit_s == mbit_s

    async with harness.run_reconcilers(*(one for feature in features for one in feature.reconcilers(harness.context))):
        harness.run(ReportTraffic(node=NODE, vms=((vm, 5 * GIB, GIB),)))
        await wait_for_speed(200, 0)
        harness.run(ReportTraffic(node=NODE, vms=((vm, 0, 1),)))
        await wait_for_speed(10, 10)
        if end == "next month":
            pass_time(engine, 17 * DAY_MS)
            harness.trigger()
        else:
            harness.run(RemoveTrafficVolume(plan="small"))
        await wait_for_speed(200, 0)


async def test_traffic_through_the_gateway_of_a_vpc_is_counted(engine: Engine, tmp_path: Path) -> None:
    """Every guest of the fake host sends all the time."""
    create_cluster(engine)
    vpc = engine.run(CreateVpc(name="inner", cidr="10.9.0.0/24", isolated=False))["network"]
    outside, inside = create_vm(engine, "outside")["vm"], create_vm(engine, "inside", network=vpc)["vm"]
    harness = ReconcilerHarness(engine, tmp_path)
    features = [feature for feature in REGISTRY.features if feature.name in ("network", "firewall", "vm")]
    harness.on_report = harness.trigger
    async with harness.run_reconcilers(*(one for feature in features for one in feature.reconcilers(harness.context))):
        await harness.wait_for(lambda: len(engine.rows("SELECT 1 FROM vm_found WHERE state = 'running'")) == 2, "VMs")
    reconciler = TrafficReconciler(harness.context)
    for _ in range(100):  # the counters grow once in a millisecond
        pass_time(engine, REPORT_INTERVAL_MS)
        await run_round(reconciler)
        if traffic(engine, outside).sent_bytes:
            break
    assert [traffic(engine, vm).sent_bytes > 0 for vm in (outside, inside)] == [True, True]
