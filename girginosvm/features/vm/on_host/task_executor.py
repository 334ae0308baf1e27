"""Runs the task of a VM on its node, and reports how it has ended."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple

from girginosvm.core.errors import HostError, InternalError, Problem
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.context import NodeContext
from girginosvm.features.vm.desired_state import DesiredVm
from girginosvm.features.vm.on_host.report_diff import TRANSIENT_ERRORS
from girginosvm.features.vm.on_host.step_executor import StepExecutor
from girginosvm.features.vm.tasks import ReportTask, Task, TaskResult, decode_task
from girginosvm.state.reader import Reader

_POLL_S: Final = 0.2


class TaskContext(NamedTuple):
    """What the handler of a task gets besides the task itself."""

    node: NodeContext
    vm: DesiredVm
    steps: StepExecutor

    async def wait_for_image(self, image: str) -> None:
        """Wait until this node has an image whose copy was requested. Raises HostError if that fails."""

        def has_image(reader: Reader) -> bool:
            row = reader.one("SELECT * FROM image_copy WHERE image = ? AND node = ?", (image, self.node.node))
            if row is None or (row["state"] != "ready" and row["problem"]):
                reason = row["problem"] if row else phrase("it was deleted")
                raise HostError(
                    "image-fetch",
                    phrase("node {node} cannot get the image: {reason}", node=self.node.node_name, reason=reason),
                )
            return bool(row["state"] == "ready")

        await wait_until(partial(self.node.read, has_image))


async def wait_until(condition: Callable[[], Awaitable[bool]]) -> None:
    """Poll until ``condition`` is true. Tasks use this to wait for the work of another reconciler."""
    while not await condition():  # noqa: ASYNC110 - the database and the host have no events for this
        await asyncio.sleep(_POLL_S)


class TaskExecutor:
    """Runs tasks. A result is kept until the log has it, so that a missing quorum does not repeat the work."""

    def __init__(self, context: NodeContext, steps: StepExecutor) -> None:
        self._context = context
        self._steps = steps
        self._handlers: dict[type[Task], Callable[[TaskContext, Any], Awaitable[TaskResult | None]]] = {}
        self._reports: dict[str, ReportTask] = {}

    async def run(self, vm: DesiredVm) -> None:
        """Run the task of a VM and report its end. If this raises a problem, the task is tried again."""
        assert vm.task is not None
        report = self._reports.get(vm.id)
        if report is None or report.task != vm.task.created_index:
            report = self._reports[vm.id] = await self._carry_out(vm, decode_task(vm.task), vm.task.created_index)
        await self._context.propose(report)
        del self._reports[vm.id]

    async def _carry_out(self, vm: DesiredVm, task: Task, index: int) -> ReportTask:
        self._handlers = self._handlers or self._context.handlers(Task)
        report = partial(ReportTask, vm=vm.id, node=self._context.node, task=index)
        if task.pauses_guest:  # a guest that a crash has left paused must not wait for a quorum
            await self._context.host.snapshots.resume_guest(vm.id)
        await self._context.propose(report())
        self._context.log.info("vm.task", vm=vm.name, kind=task.kind)
        try:
            result = await self._handlers[type(task)](TaskContext(self._context, vm, self._steps), task)
        except Exception as error:  # bugs, too: a task that never ends would keep users from their VM
            problem = error if isinstance(error, Problem) else InternalError("internal-error", repr(error))
            if problem.code in TRANSIENT_ERRORS:
                raise
            self._context.log.warning("vm.task-failed", vm=vm.name, code=problem.code, detail=problem.detail)
            return report(
                problem_code=problem.code, problem=problem.detail[:1000], problem_message=problem.reported_message
            )
        return report(result=result or {})
