"""The leader's part of an update: it records each step that the plan decides on."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.node_control import RaftView
from girginosvm.features.administration.update import plan
from girginosvm.features.administration.update.facts import load_facts
from girginosvm.features.administration.update.records import RUNNING, Update, find_update
from girginosvm.features.administration.update.reports import AdvanceUpdate
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_POLL_S: Final = 1.0
# A new leader does not know at once which nodes it reaches, and how far they are.
_SETTLE_MS: Final = 2000
_STATES: Final = (
    "SELECT u.state FROM update_node u JOIN member ON member.id = u.node "
    "WHERE u.state <> 'ready' OR u.node NOT IN (SELECT node FROM node_away) ORDER BY u.node"
)


class UpdateCoordinator:
    """It keeps nothing but the time since which this node leads, so any new leader continues."""

    name = "update-coordinator"
    watched_tables = ("update_run", "update_node", "member", "node_away")
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._leads_since_ms: int | None = None  # monotonic

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Record at most one step."""
        context = self._context
        is_open, is_active = await context.read(_activity)
        try:
            view = await context.control.view() if is_open else None
            if view is None or view.leader != context.node:
                self._leads_since_ms = None
            else:
                return await self._lead(view) or (_POLL_S if is_active else None)
        except (NoQuorum, OutcomeUnknown, Unavailable):  # expected while nodes restart
            self._leads_since_ms = None
        return _POLL_S if is_active else None

    async def _lead(self, view: RaftView) -> float | None:
        """Returns the seconds for which this leader still has to wait."""
        context = self._context
        if self._leads_since_ms is None:
            self._leads_since_ms = context.clock.monotonic_ms()
        led_ms = context.clock.monotonic_ms() - self._leads_since_ms
        if led_ms < _SETTLE_MS and len(view.voters) > 1:
            return (_SETTLE_MS - led_ms) / 1000

        def decide(reader: Reader) -> AdvanceUpdate | None:
            if (update := find_update(reader)) is None:
                return None
            now_ms = context.log_clock.now_ms(reader.log_time_ms)
            facts = load_facts(reader, update, view, now_ms=now_ms, watched_since_ms=now_ms - led_ms)
            return as_command(update, plan.next_step(update, facts))

        if command := await context.read(decide):
            await context.propose(command)
        return None


def as_command(update: Update, step: plan.Step) -> AdvanceUpdate | None:
    """Return the command for a step, or None if the database has it already."""
    if step.kind == "wait" and (update.state == "stopped" or store_why(step.why) == update.why):
        return None
    return AdvanceUpdate(
        update=update.id, revision=update.revision, step=step.kind, nodes=step.nodes, code=step.code, why=step.why
    )


def _activity(reader: Reader) -> tuple[bool, bool]:
    """Return whether the update may need another step, and whether that may be within seconds."""
    update = find_update(reader)
    if update is None:
        return False, False
    states = set(reader.column(_STATES))
    has_late_turn = "ready" in states and "failed" not in states and update.state not in ("stopped", "abandoned")
    is_active = update.state in RUNNING or "turn" in states or has_late_turn
    return is_active or update.state == "installed" or (bool(update.why) and update.state != "stopped"), is_active
