"""The entries with which nodes begin a run and carry it on. The leader plans (``plan.py``), and they record it."""

from __future__ import annotations

from typing import Annotated, Literal

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.cluster_selftest.commands import BeginClusterSelftest, begin_run
from girginosvm.features.administration.cluster_selftest.records import StepKind
from girginosvm.features.administration.cluster_selftest.records import last_run as last_test
from girginosvm.features.administration.host_run import closing_test, left_maintenance, service
from girginosvm.features.administration.host_run.belongings.stored import (
    MAX_MISSING,
    Belonging,
    Missing,
    belongings_of,
    store_belongings,
    store_missing,
)
from girginosvm.features.administration.host_run.plan import Action
from girginosvm.features.administration.host_run.records import (
    ENDED,
    Kind,
    Needs,
    Run,
    Turn,
    find_run,
    find_turn,
    has_own_step,
)
from girginosvm.features.administration.update.service import store_why
from girginosvm.features.cluster.membership.service import members
from girginosvm.features.cluster.node.service import require_own_node
from girginosvm.state.tx import Tx

Answer = dict[str, bool]
Id = Annotated[str, field("An ID.", max_length=64)]
Code = Annotated[str, field("Code of the error.", max_length=64)]
Why = Annotated[Message | None, field("The error, or what the run waits for.")]


@action(
    "POST /v1/host-run/start",
    permission="host.report",
    summary="Begin a run on the hosts",
    audit="begin a run on the hosts: {kind}",
    response=dict[str, str],
    levels=(4,),
)
class StartHostRun(Command, frozen=True, kw_only=True):
    """A node sends this for a user, once it has made the plan."""

    kind: Annotated[Kind, field("What is done on each host.")]
    nodes: Annotated[tuple[Id, ...], field("The nodes; empty: all members.", max_length=1000)] = ()
    options: Annotated[str, field("What that kind of work needs to know.", max_length=100_000)] = ""
    leaves_vms: Annotated[bool, field("VMs that cannot move stay on a host that restarts.")] = False
    starts_at_ms: Annotated[int, field("When it begins; 0: now.", ge=0, le=2**47)] = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        service.require_nothing_running(tx)
        left_maintenance.remember_maintenances(tx)
        tx.execute("DELETE FROM host_turn WHERE true")
        tx.execute("DELETE FROM host_run WHERE true")
        tx.insert(
            "host_run",
            one=1,
            id=tx.new_id(),
            kind=self.kind,
            state="scheduled" if self.starts_at_ms > tx.log_time_ms else "checking",
            options=self.options,
            leaves_vms=int(self.leaves_vms),
            actor=tx.actor.name,
            starts_at_ms=max(self.starts_at_ms, tx.log_time_ms),
            changed_at_ms=tx.log_time_ms,
        )
        chosen = [row for row in members(tx) if row.state == "member" and (row.id in self.nodes or not self.nodes)]
        for row in chosen:
            tx.insert(
                "host_turn", node=row.id, name=row.name, step="check", step_index=tx.index, step_at_ms=tx.log_time_ms
            )
        left_maintenance.take_over_maintenances(tx)
        run = service.require_open_run(tx)
        service.record_event(tx, run, f"host_run.{self.kind}-asked", names=", ".join(sorted(r.name for r in chosen)))
        return {"run": run.id}


@action(
    "POST /v1/host-run/advance",
    permission="host.report",
    summary="Record a decision of the leader about the run on the hosts",
    audit="record the decision {decision} in the run on the hosts",
    response=Answer,
    levels=(4,),
)
class AdvanceHostRun(Command, frozen=True, kw_only=True):
    """It has no effect if the run has changed since the leader has read it."""

    run: Id
    revision: Annotated[int, field("The revision that the leader has read.", ge=0)]
    decision: Annotated[Action, field("What happens.")]
    host: Annotated[str, field("ID of the node that it concerns.", max_length=64)] = ""
    code: Code = ""
    why: Why = None

    def apply(self, tx: Tx) -> Answer:
        run = find_run(tx)
        if run is None or (run.id, run.revision) != (self.run, self.revision) or run.state in (*ENDED, "stopped"):
            return {"accepted": False}
        self._record(tx, run, find_turn(tx, self.host))
        return {"accepted": True}

    def _record(self, tx: Tx, run: Run, turn: Turn | None) -> None:
        match self.decision:
            case "wait":
                service.change_run(tx, why=store_why(self.why))
            case "begin":
                service.change_run(tx, state="checking" if run.state == "scheduled" else "running", why="")
            case "advance" if turn:
                service.advance(tx, run, turn)
            case "give-vote" if turn:
                service.give_vote(tx, turn)
            case "leave-off" if turn:
                service.leave_off(tx, run, turn)
            case "stop":
                service.stop(tx, run, turn, self.code, self.why or Message(self.code))
            case "finish" if run.state == "cancelling":
                service.cancel(tx, run)
            case "finish":
                service.change_run(tx, state="done", why="")
                service.record_event(tx, run, "host_run.done")


@action(
    "POST /v1/host-run/test",
    permission="host.report",
    summary="Begin the acceptance test with which an upgrade of hosts ends",
    audit="begin the acceptance test after an upgrade of hosts",
    response=Answer,
    levels=(5,),
)
class BeginHostRunTest(Command, frozen=True, kw_only=True):
    """Sent by the leader when all hosts are done. The run stops if the test cannot begin."""

    run: Id
    revision: Annotated[int, field("The revision that the leader has read.", ge=0)]
    only_steps: Annotated[tuple[StepKind, ...], field("The kinds of steps; empty: all.", max_length=100)] = ()
    sha256: Annotated[str, field("SHA-256 checksum of the guest's image.", max_length=64)]
    size_bytes: Annotated[int, field("Size of that file in bytes.", ge=1)]

    def apply(self, tx: Tx) -> Answer:
        run, last = find_run(tx), last_test(tx)
        is_current = run is not None and (run.id, run.revision) == (self.run, self.revision)
        if run is None or not is_current or run.state in (*ENDED, "stopped") or (last and not last.has_ended):
            return {"accepted": False}
        request = BeginClusterSelftest(sha256=self.sha256, size_bytes=self.size_bytes)
        try:
            with tx.savepoint():
                begin_run(tx, request, run.id, self.only_steps)
        except Problem as refusal:
            why = phrase("all hosts are done, but the acceptance test cannot begin: {reason}", reason=refusal.cause)
            service.stop(tx, run, None, closing_test.FAILURE_CODE, why)
        else:
            service.change_run(tx, state="running", why=store_why(closing_test.IS_RUNNING))
        return {"accepted": True}


@action(
    "POST /v1/host-run/report",
    permission="host.report",
    summary="Report a host's step in the run",
    audit="report a step of node {node} in the run on the hosts",
    response=Answer,
    levels=(4, 5),
)
class ReportHostStep(Command, frozen=True, kw_only=True):
    """A host reports `begun` before it changes anything, and so learns whether the step is still wanted."""

    node: Id
    step_index: Annotated[int, field("The log entry that began the step.", ge=0)]
    result: Annotated[Literal["begun", "done", "failed"], field("How far the step has got.")]
    boot_id: Id = ""
    needs: Annotated[Needs | None, field("What the host needs, if the step has found that out.")] = None
    code: Code = ""
    why: Why = None
    has: Annotated[tuple[Belonging, ...] | None, field("What the host has before it is changed.", since=2)] = None
    missing: Annotated[tuple[Missing, ...], field("What it lacks afterwards.", max_length=MAX_MISSING, since=2)] = ()

    def apply(self, tx: Tx) -> Answer:
        require_own_node(tx, self.node)
        run, turn = find_run(tx), find_turn(tx, self.node)
        if not (run and turn and has_own_step(run, turn) and turn.step_index == self.step_index):
            return {"accepted": False}
        turn = self._store_belongings(tx, turn)
        if self.result == "failed":
            service.stop(tx, run, turn, self.code, self.why or Message(self.code))
        elif self.result == "done":
            service.advance(tx, run, self._store_needs(tx, turn))
        elif turn.step == "restart" and not turn.boot_id:
            service.change_turn(tx, turn, is_unverified=1, boot_id=self.boot_id)
        elif not turn.is_unverified:
            service.change_turn(tx, turn, is_unverified=1)
        return {"accepted": True}

    def _store_belongings(self, tx: Tx, turn: Turn) -> Turn:
        """A second record, as before the restart, only adds to the first one."""
        if self.has is not None:
            turn = service.change_turn(tx, turn, had=store_belongings((*belongings_of(turn), *self.has)))
        if self.missing or (turn.missing and self.result == "done"):
            turn = service.change_turn(tx, turn, missing=store_missing(self.missing))
        return turn

    def _store_needs(self, tx: Tx, turn: Turn) -> Turn:
        if (needs := self.needs) is None:
            return turn
        return service.change_turn(
            tx,
            turn,
            packages=needs.packages,
            drains=int(needs.drains or needs.restarts),
            restarts=int(needs.restarts),
            details=needs.details,
        )
