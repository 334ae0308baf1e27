"""Answers `incident`: asks Raft and the hosts that the cluster cannot tell about, and then reads the database."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

import msgspec

from girginosvm.core.access import Actor
from girginosvm.core.errors import Problem
from girginosvm.core.host.probes import ProbePath
from girginosvm.core.texts.messages import Message
from girginosvm.daemon.cluster.quorum import manual_steps, read_only_reason
from girginosvm.daemon.cluster.service import MembershipService
from girginosvm.daemon.diagnostics.own_host import OwnHost
from girginosvm.features.cluster.membership.cluster_view import ClusterView
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.node.service import stale_nodes
from girginosvm.features.monitoring.diagnostics.requests import ListLocalVms
from girginosvm.features.monitoring.diagnostics.responses import LocalVms
from girginosvm.features.monitoring.incident.requests import ShowIncident
from girginosvm.features.monitoring.incident.responses import Incident
from girginosvm.features.monitoring.incident.sightings import Sightings
from girginosvm.features.monitoring.incident.summary import describe_incident
from girginosvm.features.replication.liveness.monitor import find_silent_nodes
from girginosvm.features.replication.liveness.watched_nodes import probe_paths
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.update_turns import nodes_in_turn
from girginosvm.state.reader import Reader

MAX_ASKED_HOSTS: Final = 32
_HOST_TIMEOUT_S: Final = 3.0
_FRESH_MS: Final = 2000  # for so long, all requests share one answer of a host
_MAX_AGE_MS: Final = 6000
# A request waits only briefly for a host that is probably off. If it answers later, the next request has that.
_WAIT_FOR_UNREACHABLE_S: Final = 0.5
_WITHOUT_MAJORITY: Final = ("quorum.lost", "quorum.cut-off")


class Incidents:
    """Handles ``ShowIncident``. However many users ask, each host gets one request at a time."""

    def __init__(self, context: NodeContext, membership: MembershipService, own_host: OwnHost) -> None:
        self._context = context
        self._membership = membership
        self._own_host = own_host
        self._asking: dict[str, asyncio.Task[None]] = {}
        self._answers: dict[str, tuple[int, LocalVms | None]] = {}  # each with its time; None if the host gave none

    async def show(self, request: ShowIncident, actor: Actor) -> Incident:
        """Return the incident within about three seconds, whatever the other hosts do."""
        context, snapshot = self._context, await self._membership.snapshot()
        view, reason = snapshot.view, read_only_reason(snapshot)
        # An election is no incident. It has lasted too long when the node's lists begin to ask its host.
        if reason and reason.code not in _WITHOUT_MAJORITY and not (await self._own_host.viewpoint()).cut_off:
            reason = None
        if reason:
            others = [row.id for row in view.rows if row.id != view.node and not row.witness]
            own, hosts = await asyncio.gather(self._own_host.list_vms(), self._ask_hosts(others, view, actor))
            hosts |= {} if context.settings.witness else {context.node: own}
        else:
            hosts = await self._ask_hosts(sorted(await context.read(stale_nodes) - {context.node}), view, actor)
        seen = Sightings(
            now_ms=context.clock.wall_ms(),
            name=context.node_name,
            view=view,
            cut_off=Message(f"check.{reason.code}", {**reason.values}) if reason else None,
            by_hand=tuple(manual_steps(snapshot, "")) if reason else (),
            hosts=hosts,
            dark_hosts=frozenset() if reason else await self._probe_updating_hosts(),
        )
        return await context.read(lambda reader: describe_incident(reader, seen, request.limit))

    async def _probe_updating_hosts(self) -> frozenset[str]:
        """Return the nodes that are away in their turn of an update, and whose hosts answer no probes for a second."""
        context = self._context

        def load(reader: Reader) -> dict[str, tuple[ProbePath, ...]]:
            turns = nodes_in_turn(reader) if reader.has_table("update_node") else {}
            away = turns.keys() & stale_nodes(reader) if turns else set()
            return {node: paths for node, paths in probe_paths(reader, context.node).items() if node in away}

        if context.open_probes and (paths := await context.read(load)):
            with contextlib.suppress(OSError):  # then it is not known
                return frozenset(await find_silent_nodes(context.open_probes(), paths))
        return frozenset()

    async def _ask_hosts(self, nodes: list[str], view: ClusterView, actor: Actor) -> dict[str, LocalVms]:
        """Return the answers of those nodes that give one. Of many, the ones that Raft reaches are asked."""
        asked = sorted(nodes, key=lambda node: {True: 0, None: 1, False: 2}[view.is_reachable(node)])[:MAX_ASKED_HOSTS]
        self._answers = {node: answer for node, answer in self._answers.items() if self._age_ms(node) < _MAX_AGE_MS}
        for node in asked:
            if self._age_ms(node) >= _FRESH_MS and node not in self._asking:
                self._asking[node] = asyncio.create_task(self._ask(node, actor))
        if tasks := {node: self._asking[node] for node in asked if node in self._asking}:
            await asyncio.wait(tasks.values(), timeout=_WAIT_FOR_UNREACHABLE_S)
        if expected := [task for node, task in tasks.items() if view.is_reachable(node)]:
            await asyncio.wait(expected, timeout=_HOST_TIMEOUT_S - _WAIT_FOR_UNREACHABLE_S)
        answers = {node: self._answers[node][1] for node in asked if self._age_ms(node) < _MAX_AGE_MS}
        return {node: answer for node, answer in answers.items() if answer is not None}

    def _age_ms(self, node: str) -> int:
        return self._context.clock.monotonic_ms() - self._answers[node][0] if node in self._answers else _MAX_AGE_MS

    async def _ask(self, node: str, actor: Actor) -> None:
        answer = None
        try:
            answer = await ask_node(self._context, node, ListLocalVms(), actor, LocalVms, timeout_s=_HOST_TIMEOUT_S)
        except Problem, msgspec.MsgspecError:
            pass  # its VMs are then unknown
        finally:
            self._answers[node] = (self._context.clock.monotonic_ms(), answer)
            del self._asking[node]
