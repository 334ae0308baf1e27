"""Asks the nodes for their load, and answers the requests for a plan."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable
from typing import Any, Final

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.capabilities import PINNING_IS_USED
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_bytes
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.cluster.processor.pinning_service import decode_pinning
from girginosvm.features.monitoring.balance.commands import SetBalance
from girginosvm.features.monitoring.balance.figures import HostLayout, NodeFigures, summarize
from girginosvm.features.monitoring.balance.plan_types import Plan, PlannedMove
from girginosvm.features.monitoring.balance.queries import ApplyBalance, RecentLoad, ShowBalancePlan, ShowRecentLoad
from girginosvm.features.monitoring.balance.records import load_policy
from girginosvm.features.monitoring.balance.reports import RecordBalancePlan
from girginosvm.features.monitoring.balance.responses import BalancePlan, describe_plan
from girginosvm.features.monitoring.balance.survey import HOSTS, Survey, survey
from girginosvm.features.monitoring.balance.waits import reason_to_wait, require_no_wait
from girginosvm.features.monitoring.metrics.recent import recent_needs
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.user_commands import propose_as_user
from girginosvm.features.shared.zone_data import look_up
from girginosvm.state.reader import Reader


@once_per_agent
def _turn(_: NodeContext) -> asyncio.Lock:
    """Plans are made one at a time, since several would take all threads that read the database."""
    return asyncio.Lock()


def _layout(reader: Reader, node: str) -> HostLayout:
    row = find_node(reader, node)
    pinned = reader.all(
        f"SELECT vm, pinning FROM vm_pinning p WHERE node = ? AND {PINNING_IS_USED} ORDER BY vm", (node,)
    )
    return HostLayout(
        reserve_bytes=row.reserve_bytes if row else 0,
        is_overcommitted=overcommit_bytes(reader, node) > 0,
        dedicated_cpus=sum(len(decode_pinning(each).cpus) for each in pinned),
        dedicated_vms={each["vm"] for each in pinned},
        huge_bytes=reader.value("SELECT huge_bytes FROM node_capability WHERE node = ?", (node,)) or 0,
    )


def own_figures(context: NodeContext, reader: Reader) -> NodeFigures | None:
    """Return the figures of this node, or None unless it has measured the last minutes."""
    intervals = recent_needs(context).last(load_policy(reader).minutes, context.clock.monotonic_ms())
    return summarize(intervals, _layout(reader, context.node)) if intervals else None


async def _recent_load(context: NodeContext, request: ShowRecentLoad, actor: Actor) -> RecentLoad:
    if request.node != context.node:
        return await ask_node(context, request.node, request, actor, RecentLoad)
    return RecentLoad(await context.read(lambda reader: own_figures(context, reader)))


async def gather_figures(context: NodeContext, asked: Iterable[str]) -> dict[str, NodeFigures]:
    """Return the figures of those of these nodes that answer, and have some."""
    actor = Actor("node", f"node:{context.node}", context.node_name, Role.VIEWER)

    async def ask(node: str) -> tuple[str, NodeFigures | None]:
        try:
            return node, (await _recent_load(context, ShowRecentLoad(node=node), actor)).figures
        except Problem, msgspec.MsgspecError:
            return node, None

    return {node: figures for node, figures in await asyncio.gather(*map(ask, asked)) if figures}


async def present_survey(context: NodeContext, last: Collection[str] = ()) -> tuple[Survey, int]:
    """Return the plan for the present load, and the log time at which the nodes were asked for that."""

    def reachable(reader: Reader) -> tuple[list[str], int]:
        encode_for_level(SetBalance(), reader.level)  # refuses a level at which older nodes could not answer
        return sorted(reader.mapping(HOSTS).keys() - nodes.stale_nodes(reader)), reader.log_time_ms

    asked, log_time_ms = await context.read(reachable)
    asked_ms, figures = context.log_clock.now_ms(log_time_ms), await gather_figures(context, asked)
    async with _turn(context):
        return await context.read(lambda reader: survey(reader, figures, last)), asked_ms


async def _plan(context: NodeContext, request: ShowBalancePlan, actor: Actor) -> BalancePlan:
    found, _ = await present_survey(context)
    return describe_plan(*found, await context.read(lambda reader: reason_to_wait(reader, is_automatic=False)))


async def _apply(context: NodeContext, request: ApplyBalance, actor: Actor) -> BalancePlan:
    await context.read(lambda reader: require_no_wait(reader, is_automatic=False))
    found, asked_ms = await present_survey(context)
    plan = _only(found.plan, set(request.vms)) if request.vms else found.plan
    if plan.moves:
        command = RecordBalancePlan(moves=tuple(plan.moves), is_automatic=False, measured_at_ms=asked_ms)
        recorded = (await propose_as_user(command))["moves"]  # for a repeated request, those of the first one
        plan = msgspec.structs.replace(plan, moves=msgspec.convert(recorded, list[PlannedMove]))
    return describe_plan(plan, found.nodes, None)


def _only(plan: Plan, vms: set[str]) -> Plan:
    moves = [move for move in plan.moves if vms.intersection(move.vm_ids)]
    if not moves:
        detail = phrase("the plan for the present load moves none of these VMs")
        raise Conflict("balance-waits", detail, hint="girginosvm cluster balance status --plan")
    return msgspec.structs.replace(plan, moves=moves)


async def _add_zone_rule(context: NodeContext, command: SetBalance, actor: Actor) -> SetBalance:
    return msgspec.structs.replace(command, time_zone=look_up(command.time_zone)) if command.time_zone else command


HANDLERS: Final[dict[type, Any]] = {
    ShowRecentLoad: _recent_load,
    ShowBalancePlan: _plan,
    ApplyBalance: _apply,
    SetBalance: _add_zone_rule,
}
