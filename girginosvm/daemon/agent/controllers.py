"""Runs the reconcilers of this node, each in a loop of its own that changes and time start again."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Collection, Iterable
from typing import Final, Protocol

from girginosvm.core.backoff import retry_delay_s
from girginosvm.core.errors import Problem, is_disk_full
from girginosvm.core.logger import Logger
from girginosvm.core.registry import Registry
from girginosvm.features.context import NodeContext
from girginosvm.features.work_queue import WorkQueue

_BACKOFF_MIN_S: Final = 1.0
_BACKOFF_MAX_S: Final = 60.0
# After a pass the loop pauses for this many times its duration, so that one pass serves a burst of changes.
_PAUSE_FACTOR: Final = 3
_MAX_PAUSE_S: Final = 0.25
_MAX_SHOWN_ERRORS: Final = 5


class Reconciler(Protocol):
    """Compares desired and observed state and acts on the difference. Each pass reads both again."""

    @property
    def name(self) -> str:
        """The name of its feature."""
        ...

    @property
    def watched_tables(self) -> tuple[str, ...]:
        """Tables whose changes start a pass."""
        ...

    @property
    def resync_s(self) -> float:
        """Seconds between passes when nothing changes."""
        ...

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass. Work that may take long goes into ``queue``. Returns the seconds until the next pass, or None
        to wait for a change."""
        ...


class Controller:
    """Runs one reconciler until it is cancelled. After a failed pass the next one is the retry."""

    def __init__(self, reconciler: Reconciler, log: Logger) -> None:
        self.reconciler = reconciler
        self._log = log.bind(reconciler=reconciler.name)
        self._tables = frozenset(reconciler.watched_tables)
        self._triggered = asyncio.Event()
        self._hurried = asyncio.Event()
        self._is_work_urgent = False
        self._failures = 0
        self.last_error = ""
        self._unreported_errors: dict[str, str] = {}

    @property
    def problems(self) -> list[str]:
        """The error of the last pass, and a few of the subjects whose work keeps failing."""
        details = dict.fromkeys(self._unreported_errors.values())
        return [detail for detail in (self.last_error, *list(details)[:_MAX_SHOWN_ERRORS]) if detail]

    def notify(self, tables: Collection[str]) -> None:
        """Start a pass if one of its tables has changed. No tables: any of them may have."""
        if not tables or not self._tables.isdisjoint(tables):
            self.trigger()

    def trigger(self) -> None:
        """Start a pass soon."""
        self._triggered.set()

    def hurry(self) -> None:
        """Start a pass as soon as the present one has ended, without the pause. So does the next end of its work."""
        self._triggered.set()
        self._hurried.set()
        self._is_work_urgent = True

    def _on_work_ended(self) -> None:
        self._triggered.set()
        if self._is_work_urgent:
            self._is_work_urgent = False
            self._hurried.set()

    async def run(self) -> None:
        """Run passes until cancelled. Queued work is cancelled with it.

        After each pass it pauses for three times as long as the pass took, 0.25 s at most. One pass then serves a burst
        of changes, and other tasks get their share of the time.
        """
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as group:
            queue = WorkQueue(group, self._on_work_ended, self._log)
            self._unreported_errors = queue.unreported_errors
            while True:
                self._triggered.clear()
                self._hurried.clear()
                started_s = clock()
                wait_s = await self._reconcile_once(queue)
                ended_s = clock()
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(wait_s):
                        await self._triggered.wait()
                await asyncio.sleep(0)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(ended_s + min(_PAUSE_FACTOR * (ended_s - started_s), _MAX_PAUSE_S)):
                        await self._hurried.wait()

    async def _reconcile_once(self, queue: WorkQueue) -> float:
        queue.item_errors.clear()
        try:
            wait_s = await self.reconciler.reconcile(queue)
        except Problem as problem:
            return self._back_off(problem.code, problem.detail)
        except Exception as error:  # a bug in one feature must not stop the others
            if isinstance(error, OSError) and is_disk_full(error):
                return self._back_off("disk-full", f"cannot write this node's files: {error.strerror}")
            return self._back_off("bug", repr(error))
        wait_s = self.reconciler.resync_s if wait_s is None else min(wait_s, self.reconciler.resync_s)
        if queue.item_errors:
            return min(wait_s, self._back_off("item", "; ".join(list(queue.item_errors.values())[:_MAX_SHOWN_ERRORS])))
        self._failures, self.last_error = 0, ""
        return wait_s

    def _back_off(self, code: str, detail: str) -> float:
        """Record the error. Returns the seconds until the retry, which double with each failure."""
        self._failures += 1
        if detail != self.last_error:
            self._log.error("reconcile.failed", code=code, detail=detail)
        self.last_error = detail
        return retry_delay_s(self._failures, first_s=_BACKOFF_MIN_S, max_s=_BACKOFF_MAX_S)


class ControllerManager:
    """All controllers of a running agent."""

    def __init__(self, log: Logger) -> None:
        self._log = log
        self._controllers: list[Controller] = []
        self._tasks: list[asyncio.Task[None]] = []

    def start(self, group: asyncio.TaskGroup, reconcilers: Iterable[Reconciler]) -> None:
        """Start a controller for each reconciler, besides those that run already."""
        controllers = [Controller(reconciler, self._log) for reconciler in reconcilers]
        self._controllers += controllers
        self._tasks += [group.create_task(controller.run()) for controller in controllers]

    def notify(self, tables: Collection[str]) -> None:
        """Tell all controllers which tables have changed; see ``Controller.notify``."""
        for controller in self._controllers:
            controller.notify(tables)

    def trigger(self, feature: str) -> None:
        """Start a pass of a feature's reconcilers soon."""
        for controller in self._controllers:
            if controller.reconciler.name == feature:
                controller.trigger()

    def hurry(self, feature: str) -> None:
        """Start a pass of a feature's reconcilers at once, because a guest waits for it."""
        for controller in self._controllers:
            if controller.reconciler.name == feature:
                controller.hurry()

    def current_errors(self) -> list[str]:
        """Current errors of all reconcilers, each after the feature's name."""
        return [
            f"{controller.reconciler.name}: {problem}"
            for controller in self._controllers
            for problem in controller.problems
        ]

    def stop(self) -> None:
        """Cancel all controllers."""
        for task in self._tasks:
            task.cancel()


def feature_reconcilers(registry: Registry, context: NodeContext, *, without_quorum: bool) -> tuple[Reconciler, ...]:
    """Create the features' reconcilers: those that start without a quorum, or the others."""
    return tuple(
        reconciler
        for feature in registry.features
        if feature.starts_without_quorum is without_quorum
        for reconciler in feature.reconcilers(context)
    )
