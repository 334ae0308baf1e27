"""Concurrent work of a reconciler, at most one task for each subject, with a growing pause after failures."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.logger import Logger

_BACKOFF_MIN_S: Final = 1.0
_BACKOFF_MAX_S: Final = 60.0


class WorkQueue:
    """Runs each piece of work as a task of ``group``, and calls ``trigger`` when it ends, so that the next round sees
    the result.

    After a failure the subject stays active for a pause that doubles each time (1 s to 60 s). A host error or a bug of
    one subject therefore delays no other one, and nothing is retried without a pause.
    """

    def __init__(
        self,
        group: asyncio.TaskGroup,
        trigger: Callable[[], None],
        log: Logger,
        *,
        backoff_s: float = _BACKOFF_MIN_S,
    ) -> None:
        self._group = group
        self._trigger = trigger
        self._log = log
        self._min_backoff_s = backoff_s
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._backing_off: set[str] = set()
        self._failures: dict[str, int] = {}
        # Errors of subjects that failed repeatedly and that no row of the database shows: the cluster refused a report,
        # or there is a bug.
        self.unreported_errors: dict[str, str] = {}

    def active(self) -> frozenset[str]:
        """The subjects whose task is running or backing off."""
        return frozenset(self._tasks)

    def is_backing_off(self, subject: str) -> bool:
        """Whether the subject's last task failed and its pause is not over."""
        return subject in self._backing_off

    def keep_running(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        """Start a task for a subject, unless it has one that is running or backing off."""
        if subject not in self._tasks:
            self.submit(subject, work)

    def submit(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        """Start a task for a subject. Raises ValueError if it has one that is running or backing off."""
        if subject in self._tasks:
            raise ValueError(f"{subject} has a piece of work under way")
        task = self._tasks[subject] = self._group.create_task(self._run(subject, work))
        # A callback also covers a task that is cancelled before its first step.
        task.add_done_callback(lambda _: self._remove_task(subject))

    def cancel(self, subject: str) -> None:
        """Cancel the subject's task or end its pause. ``trigger`` is called when that is done."""
        self._failures.pop(subject, None)
        self.unreported_errors.pop(subject, None)
        if subject in self._tasks and not self._tasks[subject].cancelling():
            self._tasks[subject].cancel()  # once: a second call would interrupt its cleanup

    async def _run(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        try:
            await work()
            self._failures.pop(subject, None)
            self.unreported_errors.pop(subject, None)
        except Problem as problem:
            # Host errors are reported with their subject, and a missing quorum is reported by the node itself.
            is_reported = isinstance(problem, HostError | NoQuorum | OutcomeUnknown)
            await self._back_off(subject, problem.code, problem.detail, is_reported=is_reported)
        except Exception as error:  # a bug in one task must not end the others
            await self._back_off(subject, "bug", repr(error))

    def _remove_task(self, subject: str) -> None:
        del self._tasks[subject]
        self._trigger()

    async def _back_off(self, subject: str, code: str, detail: str, *, is_reported: bool = False) -> None:
        failures = self._failures[subject] = self._failures.get(subject, 0) + 1
        if failures > 1 and not is_reported:
            self.unreported_errors[subject] = detail
        pause_s = retry_delay_s(failures, first_s=self._min_backoff_s, max_s=max(_BACKOFF_MAX_S, self._min_backoff_s))
        self._log.warning("work.failed", subject=subject, code=code, detail=detail, again_in_s=pause_s)
        self._backing_off.add(subject)
        try:
            await asyncio.sleep(pause_s)
        finally:
            self._backing_off.discard(subject)
