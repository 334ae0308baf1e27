"""The leader asks all nodes for their load, while a rule about load is switched on."""

from __future__ import annotations

import asyncio
from typing import Final, NamedTuple

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.features.cluster.node.service import node_names, stale_nodes
from girginosvm.features.monitoring.alert.high_loads import HighLoads
from girginosvm.features.monitoring.alert.records import open_alerts
from girginosvm.features.monitoring.alert.rules import RULES, settings_of
from girginosvm.features.monitoring.alert.rules.load import WATCHED, limit_of
from girginosvm.features.monitoring.metrics.handlers import node_load
from girginosvm.features.monitoring.metrics.requests import ListNodeLoad, NodeLoad, PresentLoad
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

INTERVAL_S: Final = 20.0


class _Watch(NamedTuple):
    threshold: int
    delay_ms: int
    alerts: dict[str, bool]  # for each object with an alert, whether its cause lasts


@once_per_agent
def high_loads(_: NodeContext) -> dict[str, HighLoads]:
    """Return what this node has found out as the leader, by rule."""
    return {}


def _watches(reader: Reader) -> dict[str, _Watch]:
    return {
        name: _Watch(
            limit_of(reader, name).threshold,
            settings.delay_ms,
            {key: not row.cleared_ms for key, row in open_alerts(reader, name).items()},
        )
        for name in WATCHED
        if (settings := settings_of(reader, RULES[name])).enabled
    }


def _reachable_nodes(reader: Reader) -> list[str]:
    return sorted(node_names(reader).keys() - stale_nodes(reader))


class LoadWatcher:
    """It is a reconciler of its own, so that a node that answers slowly delays no other alert."""

    name = "alert-load"
    watched_tables = ("alert_rule", "alert_limit")
    resync_s = INTERVAL_S

    def __init__(self, context: NodeContext) -> None:
        self._context = context

    async def reconcile(self, queue: WorkQueue) -> None:
        """Compare the present loads with the thresholds."""
        context, known = self._context, high_loads(self._context)
        watches = await context.read(_watches) if await context.is_leader() else {}
        if not watches:
            known.clear()
            return
        loads = await self._loads()
        watches, log_time_ms = await context.read(lambda reader: (_watches(reader), reader.log_time_ms))
        for name in known.keys() - watches.keys():
            del known[name]
        for name, (threshold, delay_ms, alerts) in watches.items():
            if name not in known or known[name].settings != (threshold, delay_ms):
                known[name] = HighLoads(threshold, delay_ms)
            resource, figure = WATCHED[name].resource, WATCHED[name].figure
            percents = {
                key: percent for key, load in loads[resource].items() if (percent := getattr(load, figure)) is not None
            }
            known[name].observe(percents, context.log_clock.now_ms(log_time_ms), alerts=alerts)

    async def _loads(self) -> dict[str, dict[str, PresentLoad]]:
        """Return the loads of nodes and of VMs, each by its ID. Those of a node that does not answer are missing."""
        nodes = await self._context.read(_reachable_nodes)
        answers = await asyncio.gather(*map(self._ask, nodes))
        return {
            "node": {node: answer.host for node, answer in zip(nodes, answers, strict=True) if answer.host},
            "vm": {load.id: load for answer in answers for load in answer.items},
        }

    async def _ask(self, node: str) -> NodeLoad:
        context = self._context
        actor = Actor("node", f"node:{context.node}", context.node_name, Role.VIEWER)
        try:
            return await node_load(context, ListNodeLoad(node=node), actor)
        except Problem, msgspec.MsgspecError:
            return NodeLoad([])
