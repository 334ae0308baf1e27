"""Watches the uplinks of this node, and asks for the move of each VM whose disk or uplink stays lost."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final, NamedTuple

from girginosvm.core.action import Command
from girginosvm.core.errors import NoQuorum, OutcomeUnknown
from girginosvm.core.host.network_types import RoutingSpec
from girginosvm.features.ha.planned_move.losses import Loss, losses, lost_uplinks, watched_bridges
from girginosvm.features.ha.planned_move.lost_devices_commands import MoveAfterLostDevice, ReportLostUplinks
from girginosvm.features.ha.planned_move.offers import Offers
from girginosvm.features.network.network.load_desired import empty_routing
from girginosvm.features.replication.protection.service import NODE_TABLES, NODES, REPORT_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency
from girginosvm.features.vm.migration.evacuation import can_move_to_standby
from girginosvm.state.reader import Reader

# A link that is negotiated again is back sooner, and the standby node has reported a loss of its own by then.
LOST_FOR_MS: Final = 10_000
_CHECK_INTERVAL_S: Final = 2.0
_REPORT: Final = "report"
_WATCH: Final = "watch"


class _State(NamedTuple):
    """``kinds``: the kind of network of each bridge to watch. ``has_part``: a prepared VM has this node."""

    kinds: dict[str, str]
    routing: RoutingSpec
    reported: tuple[str, ...]
    losses: tuple[Loss, ...]
    has_part: bool


class _Observed(NamedTuple):
    lost_bridges: tuple[str, ...]
    has_leader: bool


class LostDeviceReconciler:
    """Measures how long each loss has lasted. It asks only when the standby node can take the VM."""

    name = "lost_devices"
    watched_tables = ("lost_uplink", "network", "ha_policy", *own_vms(*NODE_TABLES, *REPORT_TABLES, "ha_vm"))
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context, propose=self._propose)
        self._lost_since_ms: dict[Loss, int] = {}
        self._offers = Offers(context)
        self._last_round: tuple[_State, _Observed] | None = None

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while there is a loss, or no leader."""
        context, node, active = self._context, self._context.node, queue.active()
        state, is_cut_off = await context.read(self._load), False
        with queue.isolate("uplinks"):
            observed = await self._observe(state)
            self._last_round = (state, observed) if state.has_part else None
            is_cut_off = state.has_part and not observed.has_leader
            await self._offers.renew(observed.lost_bridges, has_leader=not is_cut_off)
            if state.has_part:
                queue.keep_running(_WATCH, self._wait_for_change)
            if observed.lost_bridges != state.reported:
                if _REPORT not in active:
                    report = ReportLostUplinks(node=node, bridges=observed.lost_bridges)
                    queue.submit(_REPORT, partial(self._propose, report))
                return _CHECK_INTERVAL_S
        now_ms = context.clock.monotonic_ms()
        self._lost_since_ms = {loss: self._lost_since_ms.get(loss, now_ms) for loss in state.losses}
        due = [loss for loss, since_ms in self._lost_since_ms.items() if now_ms - since_ms >= LOST_FOR_MS]
        await self._mover.start_urgent(queue, [_move(loss, node) for loss in due if loss.id not in active])
        return _CHECK_INTERVAL_S if state.losses or is_cut_off else None

    def _load(self, reader: Reader) -> _State:
        node = self._context.node
        return _State(
            watched_bridges(reader, node),
            empty_routing(reader, self._context),
            lost_uplinks(reader, node),
            losses(reader, node),
            has_part=reader.one(f"SELECT 1 FROM {NODES} WHERE node = ? LIMIT 1", (node,)) is not None,
        )

    async def _observe(self, state: _State) -> _Observed:
        lost = await self._context.host.bridges.lost_uplinks(state.kinds, state.routing)
        return _Observed(lost, await self._context.has_leader())

    async def _wait_for_change(self) -> None:
        """Return when a link or the contact with the leader has changed. The end of a task starts the next round."""
        while True:
            await asyncio.sleep(_CHECK_INTERVAL_S)
            if (last := self._last_round) is None or await self._observe(last[0]) != last[1]:
                return

    async def _propose(self, command: Command) -> None:
        try:
            await self._context.propose(command)
        except NoQuorum, OutcomeUnknown:  # a growing pause would delay the report when the leader is back
            await asyncio.sleep(_CHECK_INTERVAL_S)


def _move(loss: Loss, node: str) -> Move:
    command = MoveAfterLostDevice(vm=loss.id, node=node, generation=loss.generation)
    return Move(loss.id, command, Urgency.URGENT, partial(can_move_to_standby, vm=loss.id, uses_reserve=True))
