"""The steps of a protection and of a takeover, on a storage that has no DRBD."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from msgspec.structs import replace

from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.features.replication.protection.commands import ReportProtected, ReportUnprotected
from girginosvm.features.replication.protection.fence import ObservedFence
from girginosvm.features.replication.protection.plan import DesiredProtection, plan
from girginosvm.features.replication.protection.step_executor import run_step

NOW_MS = 60_000
LEASE = LeaseSpec(vm="v", role="none", address="", peer_address="", secret="", taps=("tap0",), wait_ms=6000)
DESIRED = DesiredProtection(
    name="web01",
    lease=LEASE,
    secret="",
    has_vm=True,
    is_new=False,
    is_removed=False,
    wants_protection=True,
    is_protected=False,
    epoch=4,
    closes_interfaces=True,
)
WRITER = ObservedFence(
    disk="up-to-date",
    may_write=True,
    other_may_write=False,
    is_connected=True,
    is_standby_current=True,
    is_armed=False,
    is_suspended=False,
    needs_standby=False,
)
RENEWED = ObservedLease(spec=replace(LEASE, role="request"), renewed_ms=NOW_MS)


class RecordingNode:
    """The fence, the leases and the log of a node, which note what is done to them. It has no other driver."""

    def __init__(self, seen: ObservedFence) -> None:
        self.seen = seen
        self.done: list[object] = []

    async def observe(self, context: Any) -> dict[str, ObservedFence]:
        return {"v": self.seen}

    async def set_armed(self, context: Any, vm: str, *, armed: bool) -> None:
        self.done.append("armed" if armed else "disarmed")

    async def resume_writes(self, context: Any, vm: str) -> None:
        self.done.append("resumed")

    async def cut_off(self, context: Any, vm: str) -> None:
        self.done.append("cut off")

    async def record(self, change: object) -> None:
        self.done.append(change)


async def carry_out(
    desired: DesiredProtection, planned_with: ObservedFence, lease: ObservedLease, *, later: ObservedFence | None = None
) -> list[object]:
    node: Any = RecordingNode(later or planned_with)
    context: Any = SimpleNamespace(
        node="n1",
        host=SimpleNamespace(leases=SimpleNamespace(ensure=node.record)),
        propose=node.record,
        decrypt=str,
        hurry=lambda feature: None,
        clock=None,
        feature_state={},
    )
    for step in plan(desired, planned_with, lease, NOW_MS, can_take_over=True):
        await run_step(context, node, desired, step)
    return list(node.done)


async def test_node_restricts_itself_before_it_reports_the_protection() -> None:
    restrictions = ["armed", replace(LEASE, role="enforce")]
    assert await carry_out(DESIRED, WRITER, RENEWED) == [*restrictions, ReportProtected(vm="v", node="n1", epoch=4)]
    assert await carry_out(DESIRED, WRITER, RENEWED, later=replace(WRITER, is_standby_current=False)) == restrictions


async def test_node_lifts_its_restrictions_after_its_entry() -> None:
    alone = replace(WRITER, is_connected=False, is_standby_current=False, is_armed=True, is_suspended=True)
    lease = replace(RENEWED, spec=replace(LEASE, role="enforce"))
    assert await carry_out(replace(DESIRED, is_protected=True), alone, lease) == [
        ReportUnprotected(vm="v", node="n1", connected=False),
        "resumed",
        replace(LEASE, role="request"),
        "disarmed",
    ]


async def test_standby_node_stops_granting_and_has_its_entry_before_it_cuts_the_old_node_off() -> None:
    standby = replace(WRITER, may_write=False, other_may_write=True, is_connected=False, is_standby_current=False)
    granting = ObservedLease(spec=replace(LEASE, role="grant", closed=True), granted_until_ms=NOW_MS + 5000)
    assert await carry_out(replace(DESIRED, is_taken_over=True), standby, granting) == [
        replace(LEASE, closed=True),
        ReportUnprotected(vm="v", node="n1", connected=False),
        "cut off",
    ]
