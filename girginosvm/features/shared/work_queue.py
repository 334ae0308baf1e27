"""Concurrent work of a reconciler, at most one task for each subject, with a growing pause after failures."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Iterator
from typing import Final

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Problem, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.shared.watches import EVERYTHING, PendingChanges
from girginosvm.state.reader import lift_read_deadline

_BACKOFF_MIN_S: Final = 1.0
_BACKOFF_MAX_S: Final = 60.0
# A round waits for the answer of a pool twice as long as the last one took, within these limits.
MIN_PATIENCE_S = 5.0
_MAX_PATIENCE_S: Final = 60.0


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
        pending: PendingChanges | None = None,
    ) -> None:
        self._group = group
        self._trigger = trigger
        self._log = log
        self._min_backoff_s = backoff_s
        self._pending = pending or PendingChanges()
        # What has started the present round.
        self.changes = EVERYTHING
        # A round sets this if its result also depends on VMs that do not concern this node.
        self.watches_all_vms = False
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._backing_off: set[str] = set()
        self._failures: dict[str, int] = {}
        # Errors of subjects that failed repeatedly and that no row of the database shows: the cluster refused a report,
        # or there is a bug.
        self.unreported_errors: dict[str, str] = {}
        # Errors of the items that the present round has passed over.
        self.item_errors: dict[str, str] = {}
        self._unanswered: set[str] = set()
        self._patience_s: dict[str, float] = {}

    def active(self) -> frozenset[str]:
        """The subjects whose task is running or backing off."""
        return frozenset(self._tasks)

    def note_host_change(self) -> None:
        """Start a round because of a change on the host. It may use the rows of the last one again."""
        self._trigger()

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

    @contextlib.contextmanager
    def isolate(self, item: str) -> Iterator[None]:
        """Let a round go on with the next item if the block for this one fails. It is tried again in a later round.

        An error that says that the log takes no commands now concerns all items, and ends the round.
        """
        try:
            yield
        except NoQuorum, OutcomeUnknown, Unavailable:
            raise
        except Exception as error:
            self.item_errors[item] = f"{item}: {error.detail if isinstance(error, Problem) else repr(error)}"

    async def ask_pool[T](self, path: str, question: Callable[[], Awaitable[T]]) -> T:
        """Return the answer to a question about a pool, which never comes if its disk or its NFS server is dead.

        Raises HostError ``pool-unreadable`` if it is late, and at once until it has come: a call that hangs keeps a
        thread, so it is not repeated.
        """
        if path not in self._unanswered:
            self._unanswered.add(path)
            answer: asyncio.Future[T] = asyncio.get_running_loop().create_future()
            self._group.create_task(self._get_answer(path, question, answer))
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._patience_s.get(path, MIN_PATIENCE_S)):
                    return await answer
        raise HostError("pool-unreadable", phrase("{path} does not answer", path=path))

    async def _get_answer[T](self, path: str, question: Callable[[], Awaitable[T]], answer: asyncio.Future[T]) -> None:
        clock = asyncio.get_running_loop().time
        asked_s = clock()
        try:
            with contextlib.suppress(asyncio.InvalidStateError):  # the round has gone on
                try:
                    result = await question()
                except Exception as error:
                    answer.set_exception(error)
                else:
                    answer.set_result(result)
        finally:
            self._unanswered.remove(path)
        self._patience_s[path] = min(max(MIN_PATIENCE_S, 2 * (clock() - asked_s)), _MAX_PATIENCE_S)
        if answer.cancelled():
            self._pending.add_everything()
            self._trigger()

    async def _run(self, subject: str, work: Callable[[], Awaitable[None]]) -> None:
        lift_read_deadline(with_subtasks=True)  # a round is simply repeated, but a migration or a backup would fail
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
        self._pending.add_ended(subject)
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
