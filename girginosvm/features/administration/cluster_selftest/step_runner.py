"""Runs the steps of one node: proposes their commands, waits for operations and guests, and reports each result."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable
from typing import Any, Final

from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Command
from girginosvm.core.errors import HostError, NoQuorum, NotFound, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message, shorten
from girginosvm.features.administration.cluster_selftest.queries import AskSelftestGuest, SelftestGuest
from girginosvm.features.administration.cluster_selftest.records import Run, Step, StepKind, StepState
from girginosvm.features.administration.cluster_selftest.reports import ReportSelftestStep
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.cluster.operation.records import Operation, find_operation
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.service import get_vm

STEP_TIMEOUT_S: Final = 300
_GUEST_TIMEOUT_S: Final = 240  # UEFI is slow without KVM
# An operation that repeats a failed attempt for so long is taken for failed. It would go on without an end.
_RETRYING_S: Final = 30
_RETRYING_STEPS: Final = ("step.again", "step.image-fails")
_POLL_S: Final = 0.25
_REPEAT_S: Final = 1.0
_MAX_VALUE_CHARS: Final = 600
_MAX_DENIALS: Final = 20
_MAX_DENIAL_CHARS: Final = 300
# Refusals that show no fault: the cluster has no room now, or it cannot do this by its design.
_REFUSALS: Final[dict[str, StepState]] = {
    **dict.fromkeys(("memory-short", "pool-full", "node-cordoned", "addresses-exhausted"), "postponed"),
    **dict.fromkeys(("cpu-incompatible", "platform-differs", "firmware-missing"), "left-out"),
}


class StepError(Exception):
    """Ends a step with this result."""

    def __init__(self, state: StepState, says: Message | str, advice: Message | str = "") -> None:
        super().__init__(says)
        self.state, self.says, self.advice = state, says, advice


class PartEndedError(Exception):
    """The log has ended the part of this node, because the run was cancelled or the node counted as lost."""


class StepRunner:
    """Has one step at a time. While ``is_skipping`` is set, steps are left out because they need an earlier one."""

    def __init__(self, context: NodeContext, run: Run) -> None:
        self._context, self._run = context, run
        self._has_step = run.setup.has_step
        self._number = 0
        self._waits_for: Message | str = ""
        self.started_s = context.clock.wall_ms() / 1000
        self.is_skipping = False

    async def step(
        self, kind: StepKind, subject: str, work: Callable[[], Awaitable[Message]], peer: str = ""
    ) -> StepState:
        """Do a step and report it. ``work`` returns what it has found, or raises why it has not passed."""
        if not self._has_step(kind):
            return "left-out"
        step = Step(kind=kind, state="running", subject=subject, peer=peer)
        if self.is_skipping:
            step = replace(
                step, state="left-out", says=phrase("this step depends on an earlier step that has not passed")
            )
        else:
            await self._report(step)
            step = await self._try(step, work)
        await self._report(step)
        self._number += 1
        return step.state

    async def _try(self, step: Step, work: Callable[[], Awaitable[Message]]) -> Step:
        began_s, self._waits_for = self._context.clock.wall_ms() / 1000, ""
        try:
            async with asyncio.timeout(STEP_TIMEOUT_S):
                end = StepError("passed", await work())
        except TimeoutError:
            says = phrase("it has not ended within {seconds} s", seconds=STEP_TIMEOUT_S)
            end = StepError(
                "failed", phrase("{what}: {why}", what=says, why=self._waits_for) if self._waits_for else says
            )
        except Problem as problem:
            end = _as_step_error(problem.code, problem.cause, problem.hint_message or problem.hint)
        except StepError as error:
            end = error
        denials: tuple[str, ...] = ()
        if end.state == "failed" or step.kind == "selinux":
            with contextlib.suppress(HostError):  # the step about SELinux reports that
                found = await self._context.host.trials.denials(self.started_s if step.kind == "selinux" else began_s)
                denials = tuple(text[:_MAX_DENIAL_CHARS] for text in found.texts[:_MAX_DENIALS])
        advice = end.advice or (phrase("{command}", command="girginosvm doctor logs") if end.state == "failed" else "")
        return replace(step, state=end.state, says=_short(end.says), advice=_short(advice), denials=denials)

    async def _report(self, step: Step) -> None:
        await self.send(ReportSelftestStep(run=self._run.id, node=self._context.node, number=self._number, step=step))

    async def send(self, report: Command) -> None:
        """Propose a report until the log has it. Raises PartEndedError if it is too late."""
        while True:
            try:
                await self._context.propose(report)
            except NoQuorum, OutcomeUnknown, Unavailable:
                await asyncio.sleep(_REPEAT_S)
            except Problem as problem:
                if problem.code == "overtaken":
                    raise PartEndedError from problem
                raise
            else:
                return

    async def begin(self, command: Command) -> dict[str, Any]:
        """Propose a command as soon as the cluster takes it, and return its result."""
        while True:
            try:
                result: Any = await self._context.propose(command)
            except (NoQuorum, Unavailable) as problem:
                self._waits_for = problem.cause
                await asyncio.sleep(_REPEAT_S)
            else:
                return dict(result.value)

    async def carry_out(self, command: Command) -> dict[str, Any]:
        """Propose a command, wait until its operation is done, and return the result of the command."""
        result = await self.begin(command)
        await self.wait_for(result["operation"])
        return result

    async def wait_for(self, operation: str) -> None:
        """Wait until an operation is done. Raises StepError with its cause if it fails, or only repeats an attempt."""
        clock = asyncio.get_running_loop().time
        worked_s = clock()
        while True:
            row = await self._context.read(lambda reader: find_operation(reader, operation))
            if row is None or row.state == "running":
                self._waits_for, is_retrying = self._describe(row) if row else ("", False)
                worked_s = worked_s if is_retrying else clock()
                if clock() - worked_s > _RETRYING_S:
                    raise StepError("failed", self._waits_for)
                await asyncio.sleep(_POLL_S)
            elif row.state == "done":
                return
            else:
                cause = decode_message(row.problem_message, "problem") if row.problem_message else None
                raise _as_step_error(row.problem_code, cause or row.problem)

    def _describe(self, operation: Operation) -> tuple[Message | str, bool]:
        """Return what an operation waits for, and whether that is an error after which it tries again."""
        transfer = self._context.workers.transfer_of(operation.id)
        if transfer and transfer.retrying:
            return transfer.retrying.detail, True
        step = decode_message(operation.step, "step")
        return step or operation.step, step is not None and step.code in _RETRYING_STEPS

    async def until_answered[T](self, ask: Callable[[], Awaitable[T]]) -> T:
        """Repeat a question to a guest that may still be booting or arriving."""
        clock = asyncio.get_running_loop().time
        end_s = clock() + _GUEST_TIMEOUT_S
        while True:
            try:
                return await ask()
            except (HostError, NotFound, Unavailable) as problem:
                if problem.code == "volume-failed" or clock() > end_s:
                    raise
                self._waits_for = problem.cause
            await asyncio.sleep(_REPEAT_S)

    async def read_guest(self, vm: str) -> SelftestGuest:
        """Return what a guest reads from its disk, on whichever node it runs."""
        context = self._context
        actor = Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)

        async def ask() -> SelftestGuest:
            node = await context.read(lambda reader: get_vm(reader, vm).node)
            if node != context.node:
                return await ask_node(context, node, AskSelftestGuest(id=vm), actor, SelftestGuest, timeout_s=40)
            answer = await context.host.trials.ask_guest(vm, "read")
            return SelftestGuest(answer.marker, answer.disk_bytes)

        return await self.until_answered(ask)


def _as_step_error(code: str, cause: Message | str, hint: Message | str = "") -> StepError:
    return StepError(_REFUSALS.get(code, "failed"), cause, hint or f"girginosvm explain {code}")


def _short(text: Message | str) -> Message | None:
    message = text if isinstance(text, Message) else phrase("{text}", text=text)
    return shorten(message, _MAX_VALUE_CHARS) if text else None
