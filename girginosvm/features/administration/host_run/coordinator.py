"""The leader's part of a run: it records each decision of the plan."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.features.administration.host_run import plan
from girginosvm.features.administration.host_run.facts import load_facts
from girginosvm.features.administration.host_run.records import ENDED, OWN_STEPS, TURN, Run, find_run, load_turns
from girginosvm.features.administration.host_run.reports import AdvanceHostRun
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.cluster.chore.leader_runner import LeaderChore, Leading
from girginosvm.features.shared.host_turns import is_run_at_work
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.5
_IDLE_POLL_S: Final = 5.0
# Most of the waits that the leader ends take seconds, and the run stands still from their end until it looks.
_EAGER_POLL_S: Final = 0.1
_EAGER_MS: Final = 30_000
_WAITS: Final = tuple(step for step in TURN if step not in OWN_STEPS)


def _poll_s(reader: Reader) -> float | None:
    if _undecided_run(reader) is None:
        return None
    sql = f"SELECT 1 FROM host_turn WHERE step IN {_WAITS} AND NOT has_failed AND step_at_ms > ? LIMIT 1"
    if reader.one(sql, (reader.log_time_ms - _EAGER_MS,)):
        return _EAGER_POLL_S
    return _POLL_S if is_run_at_work(reader) else _IDLE_POLL_S


def _next_step(reader: Reader, leading: Leading) -> AdvanceHostRun | Literal["hand-over"] | None:
    if (run := _undecided_run(reader)) is None:
        return None
    facts = load_facts(reader, leading.view, now_ms=leading.now_ms, watched_since_ms=leading.since_ms)
    decision = plan.decide(run, load_turns(reader), facts)
    return "hand-over" if decision.action == "hand-over" else _as_command(run, decision)


def _undecided_run(reader: Reader) -> Run | None:
    run = find_run(reader)
    return None if run is None or run.state in (*ENDED, "stopped") else run


def _as_command(run: Run, decision: plan.Decision) -> AdvanceHostRun | None:
    """Return the command for a decision, or None if the database has it already."""
    if decision.action == "wait" and store_why(decision.why) == run.why:
        return None
    return AdvanceHostRun(
        run=run.id,
        revision=run.revision,
        decision=decision.action,
        host=decision.node,
        code=decision.code,
        why=decision.why,
    )


RUN_STEPS: Final = LeaderChore("host-run-coordinator", ("host_run",), _poll_s, _next_step)
