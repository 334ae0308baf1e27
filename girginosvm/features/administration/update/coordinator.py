"""The leader's part of an update: it records each step that the plan decides on."""

from __future__ import annotations

from typing import Final

from girginosvm.features.administration.update import plan
from girginosvm.features.administration.update.facts import load_facts
from girginosvm.features.administration.update.records import RUNNING, Update, find_update
from girginosvm.features.administration.update.reports import AdvanceUpdate
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.cluster.chore.leader_runner import LeaderChore, Leading
from girginosvm.state.reader import Reader

_POLL_S: Final = 1.0
_IDLE_POLL_S: Final = 60.0
_STATES: Final = (
    "SELECT u.state FROM update_node u JOIN member ON member.id = u.node "
    "WHERE u.state <> 'ready' OR u.node NOT IN (SELECT node FROM node_away) ORDER BY u.node"
)


def _next_command(reader: Reader, leading: Leading) -> AdvanceUpdate | None:
    if (update := find_update(reader)) is None:
        return None
    facts = load_facts(reader, update, leading.view, now_ms=leading.now_ms, watched_since_ms=leading.since_ms)
    return as_command(update, plan.next_step(update, facts))


def as_command(update: Update, step: plan.Step) -> AdvanceUpdate | None:
    """Return the command for a step, or None if the database has it already."""
    if step.kind == "wait" and (update.state == "stopped" or store_why(step.why) == update.why):
        return None
    return AdvanceUpdate(
        update=update.id, revision=update.revision, step=step.kind, nodes=step.nodes, code=step.code, why=step.why
    )


def _poll_s(reader: Reader) -> float | None:
    """Return how soon the update may need another step, or None if it needs none."""
    update = find_update(reader)
    if update is None:
        return None
    states = set(reader.column(_STATES))
    has_late_turn = "ready" in states and "failed" not in states and update.state not in ("stopped", "abandoned")
    if update.state in RUNNING or "turn" in states or has_late_turn:
        return _POLL_S
    return _IDLE_POLL_S if update.state == "installed" or (update.why and update.state != "stopped") else None


UPDATE_STEPS: Final = LeaderChore(
    "update-coordinator", ("update_run", "update_node", "member", "node_away"), _poll_s, _next_command
)
