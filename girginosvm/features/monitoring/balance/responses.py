"""The answers about balancing. A field that ends in ``_said`` has code and values of the text before it."""

from __future__ import annotations

from typing import Final, Literal

import msgspec

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.monitoring.balance.figures import NodeFigures
from girginosvm.features.monitoring.balance.hours import ALWAYS
from girginosvm.features.monitoring.balance.plan_types import Plan, PlannedMove, Unsolved
from girginosvm.features.monitoring.balance.records import Policy
from girginosvm.features.shared.time_zone import parse_zone

_MAX_STAYING: Final = 5
MoveState = Literal["waiting", "moving", "done", "failed", "dropped", "ended"]


class BalanceNode(msgspec.Struct, frozen=True, kw_only=True):
    """``settling``: VMs come or go, or have just done so. ``unknown``: the node does not answer, or has not measured
    for long enough. ``cpu_percent`` includes the time that guests wait, so it can exceed 100."""

    id: str
    name: str
    state: Literal["ok", "short", "settling", "unknown"]
    cpu_percent: int | None = None
    memory_percent: int | None = None


class BalanceMove(PlannedMove, frozen=True, kw_only=True):
    """VMs that move together. ``cost_bytes``: their memory and the disks that are copied, at their full sizes."""

    reason: str


class PastBalanceMove(BalanceMove, frozen=True, kw_only=True):
    """``dropped``: it never began. ``ended``: its VM or its operation was deleted, so the result is not known.
    ``at``: when it was planned, began or was dropped. ``actor`` is empty for an automatic move."""

    number: int
    state: MoveState
    at: str
    actor: str
    operations: list[str]
    problem: str
    problem_said: Message | None


class StayingVms(msgspec.Struct, frozen=True):
    """VMs that would move together, and why they do not."""

    vms: tuple[str, ...]
    reason: str
    reason_said: Message


class UnsolvedTrouble(msgspec.Struct, frozen=True):
    """A shortage or a broken rule that remains after the moves. ``more`` counts what ``staying`` leaves out."""

    what: str
    what_said: Message
    staying: list[StayingVms]
    more: int


class BalancePlan(msgspec.Struct, frozen=True, kw_only=True):
    """``waits``: why it cannot be applied now. ``postponed``: nodes and rules that are left for the next plan."""

    summary: str
    summary_said: Message
    waits: str
    waits_said: Message | None
    moves: list[BalanceMove]
    unsolved: list[UnsolvedTrouble]
    postponed: int
    nodes: list[BalanceNode]


class BalanceSettings(msgspec.Struct, frozen=True, kw_only=True):
    """The settings, as `cluster balance set` takes them."""

    auto: bool
    hours: str
    time_zone: str
    minutes: int
    place_by_load: bool


class BalanceStatus(BalanceSettings, frozen=True, kw_only=True):
    """``waits``: why no move begins now. ``busy_nodes``: those that new VMs avoid. The newest move comes first."""

    waits: str
    waits_said: Message | None
    busy_nodes: list[str]
    moves: list[PastBalanceMove]


def describe_settings(policy: Policy) -> BalanceSettings:
    """Return the settings."""
    return BalanceSettings(
        auto=policy.is_automatic,
        hours=policy.hours or ALWAYS,
        time_zone=parse_zone(policy.time_zone).name,
        minutes=policy.minutes,
        place_by_load=policy.places_by_load,
    )


def describe_node(node: str, name: str, figures: NodeFigures | None, *, is_settled: bool) -> BalanceNode:
    """Return the state of a node."""
    if figures is None:
        return BalanceNode(id=node, name=name, state="unknown")
    return BalanceNode(
        id=node,
        name=name,
        state="settling" if not is_settled else "short" if figures.cpu.is_short or figures.memory.is_short else "ok",
        cpu_percent=figures.cpu.percent,
        memory_percent=figures.memory.percent,
    )


def describe_plan(plan: Plan, nodes: list[BalanceNode], waits: Message | None) -> BalancePlan:
    """Return a plan with its texts."""
    summary = _summary(plan, nodes)
    return BalancePlan(
        summary=summary.text,
        summary_said=summary,
        waits=waits.text if waits else "",
        waits_said=waits,
        moves=[BalanceMove(**msgspec.structs.asdict(move), reason=move.reason_said.text) for move in plan.moves],
        unsolved=list(map(_describe_unsolved, plan.unsolved)),
        postponed=plan.postponed,
        nodes=nodes,
    )


def _describe_unsolved(unsolved: Unsolved) -> UnsolvedTrouble:
    staying = [StayingVms(unit.names, why.text, why) for unit, why in unsolved.staying[:_MAX_STAYING]]
    more = sum(len(unit.vms) for unit, _ in unsolved.staying[_MAX_STAYING:])
    return UnsolvedTrouble(unsolved.what.text, unsolved.what, staying, more)


def _summary(plan: Plan, nodes: list[BalanceNode]) -> Message:
    if plan.moves:
        return phrase("VMs to move: {count}", count=sum(len(move.vms) for move in plan.moves))
    if plan.unsolved:
        return phrase("No move can help at present.")
    if count := sum(node.state in ("settling", "unknown") for node in nodes):
        return phrase("Nothing moves for now. Nodes whose load cannot be judged yet: {count}", count=count)
    return phrase("No node is overloaded, and no placement rule is violated.")
