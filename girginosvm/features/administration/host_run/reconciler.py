"""A host's part of a run: it carries out its own steps, and reports their ends."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import Final

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.texts.phrases import clauses
from girginosvm.core.texts.stored_messages import shorten
from girginosvm.features.administration.host_run import plan
from girginosvm.features.administration.host_run.belongings.comparison import find_belongings
from girginosvm.features.administration.host_run.belongings.stored import Belonging
from girginosvm.features.administration.host_run.early_download import EarlyDownload
from girginosvm.features.administration.host_run.facts import load_facts
from girginosvm.features.administration.host_run.kinds import KINDS
from girginosvm.features.administration.host_run.records import Needs, find_run, find_turn, has_own_step
from girginosvm.features.administration.host_run.reports import ReportHostStep
from girginosvm.features.administration.host_run.work import HostWork
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.5
_MAX_VALUE_LENGTH: Final = 1000
_PASSING: Final = (NoQuorum, OutcomeUnknown, Unavailable)


class _Overtaken(Exception):
    """The run no longer wants the step."""


class HostStepReconciler:
    """Runs one step at a time, and never cuts one off: the log ignores the report of a step that is overtaken."""

    name = "host-run"
    watched_tables = ("host_run",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._early = EarlyDownload(context)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Begin the step that this host has to carry out, if there is one."""
        if await self._context.read(self._due_work):
            queue.keep_running("step", self._carry_out)
        elif "early download" not in queue.active() and await self._early.is_due():
            queue.keep_running("early download", self._early.run)
        return None

    def _due_work(self, reader: Reader) -> HostWork | None:
        run = find_run(reader)
        turn = find_turn(reader, self._context.node) if run else None
        return KINDS[run.kind](self._context, run, turn) if run and turn and has_own_step(run, turn) else None

    async def _carry_out(self) -> None:
        if (work := await self._context.read(self._due_work)) is None:
            return
        report = partial(ReportHostStep, node=self._context.node, step_index=work.turn.step_index)
        try:
            outcome = report(result="done", needs=await self._run_step(work))
        except _Overtaken:
            return
        except _PASSING:
            raise
        except Problem as problem:
            why = clauses(filter(None, (problem.cause, problem.hint_message or problem.hint)))
            outcome = report(result="failed", code=problem.code, why=shorten(why, _MAX_VALUE_LENGTH))
        except Exception as error:  # the host may be drained, so a bug must not keep the run waiting
            self._context.log.error("host-run.failed", code="internal-error", detail=repr(error))
            outcome = report(result="failed", code="internal-error", why=clauses([type(error).__name__]))
        await self._deliver(outcome)

    async def _deliver(self, outcome: ReportHostStep) -> None:
        """Repeat the report and not the step, which may be what has cut this host off."""
        while True:
            try:
                await self._context.propose(outcome)
            except _PASSING:
                await asyncio.sleep(_POLL_S)
            else:
                return

    async def _run_step(self, work: HostWork) -> Needs | None:
        match work.turn.step:
            case "check":
                await self._early.forget()
                return await work.check()
            case "download":
                return await self._early.download(work)
            case "install":
                return await (await self._announce(work, await find_belongings(work))).install()
            case "restart":
                await self._restart(work)
            case _:
                await work.verify()
        return None

    async def _restart(self, work: HostWork) -> None:
        if self._has_rebooted(work):
            return
        has = await find_belongings(work)  # first, since it may take long, and the permission must be fresh
        while not await self._may_restart(work):
            await asyncio.sleep(_POLL_S)
            work = await self._reload(work)
        work = await self._announce(work, has)
        if not self._has_rebooted(work):
            await work.restart()
        while work.reboots and not self._has_rebooted(work):
            await asyncio.sleep(_POLL_S)
            await self._reload(work)

    def _has_rebooted(self, work: HostWork) -> bool:
        return work.reboots and work.turn.boot_id not in ("", self._context.packages.boot_id())

    async def _may_restart(self, work: HostWork) -> bool:
        """The leader has allowed it, but this agent may have been down since."""
        context = self._context
        view = await context.control.view()
        if view.leader == context.node:
            await context.control.hand_over_leadership()

        def is_safe(reader: Reader) -> bool:
            facts = load_facts(reader, view, now_ms=context.log_clock.now_ms(reader.log_time_ms))
            return plan.restart_obstacle(work.run, work.turn, facts) is None

        return bool(view.leader) and await context.read(is_safe)

    async def _announce(self, work: HostWork, has: tuple[Belonging, ...]) -> HostWork:
        """Write an entry with all that the host has, before a change. The database is then current, and shows whether
        the step is still wanted."""
        context = self._context
        boot_id = context.packages.boot_id()
        await context.propose(
            ReportHostStep(node=context.node, step_index=work.turn.step_index, result="begun", boot_id=boot_id, has=has)
        )
        return await self._reload(work)

    async def _reload(self, work: HostWork) -> HostWork:
        current = await self._context.read(self._due_work)
        if current is None or current.turn.step_index != work.turn.step_index:
            raise _Overtaken
        return current
