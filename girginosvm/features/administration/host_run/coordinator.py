"""The leader's part of a run: it records each decision of the plan."""

from __future__ import annotations

from typing import Final, Literal

from girginosvm.core.action import Command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.handlers import describe_guest
from girginosvm.features.administration.cluster_selftest.records import last_run as last_test
from girginosvm.features.administration.cluster_selftest.scope import ALL_STEPS
from girginosvm.features.administration.host_run import closing_test, plan
from girginosvm.features.administration.host_run.facts import load_facts
from girginosvm.features.administration.host_run.records import ENDED, OWN_STEPS, TURN, Run, find_run, load_turns
from girginosvm.features.administration.host_run.reports import AdvanceHostRun, BeginHostRunTest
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


def _next_step(reader: Reader, leading: Leading) -> Command | Literal["hand-over"] | None:
    if (run := _undecided_run(reader)) is None:
        return None
    facts = load_facts(reader, leading.view, now_ms=leading.now_ms, watched_since_ms=leading.since_ms)
    decision = plan.decide(run, load_turns(reader), facts)
    if decision.action == "finish":
        return finish(reader, run)
    return "hand-over" if decision.action == "hand-over" else _as_command(run, decision)


def finish(reader: Reader, run: Run) -> Command | None:
    """Return the next command for a run whose hosts are done: it ends, or its acceptance test begins or decides."""
    end = plan.Decision("finish")
    if run.state == "cancelling" or not closing_test.is_wanted(run):
        return _as_command(run, end)
    last, own = last_test(reader), closing_test.find_test(reader, run)
    if last and not last.has_ended:
        return _as_command(run, plan.Decision("wait", why=closing_test.IS_RUNNING))
    if own and not closing_test.is_repeated(reader, run, own):
        why = phrase("all hosts are done, but the acceptance test has failed")
        return _as_command(
            run, plan.Decision("stop", "", why, closing_test.FAILURE_CODE) if own.state == "failed" else end
        )
    if not (steps := closing_test.needed_steps(reader, load_turns(reader))):
        return _as_command(run, end)
    if run.state == "paused":
        return _as_command(run, plan.Decision("wait"))
    (sha256, size_bytes), only_steps = describe_guest(), () if steps == ALL_STEPS else tuple(sorted(steps))
    return BeginHostRunTest(
        run=run.id, revision=run.revision, only_steps=only_steps, sha256=sha256, size_bytes=size_bytes
    )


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
