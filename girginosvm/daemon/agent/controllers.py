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
from girginosvm.daemon.agent.own_changes import OwnChanges
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import PendingChanges, VmWatch
from girginosvm.features.shared.work_queue import WorkQueue

_BACKOFF_MIN_S: Final = 1.0
_BACKOFF_MAX_S: Final = 60.0
# After a pass the loop pauses for this many times its duration, so that one pass serves a burst of changes.
_PAUSE_FACTOR: Final = 3
_MAX_PAUSE_S: Final = 0.25
# The end of work skips the pause, until pauses of this length in all are owed. So the stages of one request follow each
# other at once, and a node that stays busy pauses as often as without that.
_MAX_OWED_PAUSE_S: Final = 0.2
_MAX_SHOWN_ERRORS: Final = 5
_TIMER_PRECISION_S: Final = 0.001
# A routine pass waits for so long, in such steps, while others run. Those of shorter intervals never wait.
_MAX_TURN_WAIT_S: Final = 2.0
_TURN_CHECK_S: Final = 0.05
_MIN_ROUTINE_INTERVAL_S: Final = 10.0
# Those that act on the events of a domain. Taps come and go with the domains.
_DOMAIN_FOLLOWERS: Final = frozenset({"vm", "network", "arpguard", "warm_standby"})
# The only reconciler for which a guest waits at the end of its migration, unless it hurries others.
_SWITCHOVER_RECONCILER: Final = "migration"


class Reconciler(Protocol):
    """Compares desired and observed state and acts on the difference. Each pass reads both again."""

    @property
    def name(self) -> str:
        """The name of its feature."""
        ...

    @property
    def watched_tables(self) -> tuple[str | VmWatch, ...]:
        """Tables whose changes start a pass."""
        ...

    @property
    def resync_s(self) -> float:
        """The most seconds between two passes that read everything."""
        ...

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one pass. Work that may take long goes into ``queue``. Returns the seconds until the next pass, or None
        to wait for a change."""
        ...


class Controller:
    """Runs one reconciler until it is cancelled. After a failed pass the next one is the retry.

    ``running`` is shared with the other controllers, and has those that are in a pass.
    """

    def __init__(self, reconciler: Reconciler, log: Logger, running: set[Controller] | None = None) -> None:
        self._running = set() if running is None else running
        self.reconciler = reconciler
        self._log = log.bind(reconciler=reconciler.name)
        self._tables = frozenset(each for each in reconciler.watched_tables if isinstance(each, str))
        self._vm_watches = tuple(each for each in reconciler.watched_tables if isinstance(each, VmWatch))
        self.all_tables = self._tables.union(watch.table for watch in self._vm_watches)
        self._pending = PendingChanges()
        self._watches_all_vms = False
        self._has_ignored_changes = False  # of other nodes' VMs, since the last pass began
        self._resync_at_s = 0.0
        self._triggered = asyncio.Event()
        self._hurried = asyncio.Event()
        self._is_work_urgent = False
        self._rested_at_s = 0.0  # when the last pause would end if none had been skipped
        self._held_until_s = 0.0
        self._released = asyncio.Event()
        self._failures = 0
        self.last_error = ""
        self._unreported_errors: dict[str, str] = {}

    @property
    def problems(self) -> list[str]:
        """The error of the last pass, and a few of the subjects whose work keeps failing."""
        details = dict.fromkeys(self._unreported_errors.values())
        return [detail for detail in (self.last_error, *list(details)[:_MAX_SHOWN_ERRORS]) if detail]

    def notify(self, tables: Collection[str], own: OwnChanges | None = None) -> None:
        """Start a pass if something that it watches has changed. No tables: any of them may have. Without ``own``, any
        VM may have."""
        if not tables or not (self.all_tables if own is None else self._tables).isdisjoint(tables):
            self.trigger()
        elif own is not None and any(_has_changed(watch, tables, own) for watch in self._vm_watches):
            if self._watches_all_vms:
                self.trigger()
            else:
                self._has_ignored_changes = True
            if own.vms:
                self._pending.add_vms(own.vms, has_new_rows=True)
                self._triggered.set()

    def notify_domain(self, vm: str) -> None:
        """Start a pass because the domain of a VM has changed."""
        self._pending.add_vms((vm,), has_new_rows=False)
        self._triggered.set()

    def trigger(self) -> None:
        """Start a pass that reads everything soon."""
        self._pending.add_everything()
        self._triggered.set()

    def hurry(self, vm: str = "") -> None:
        """Start such a pass as soon as the present one has ended, without the pause. So does the next end of work.

        With a VM, the pass may leave the others out."""
        if vm:
            self.notify_domain(vm)
        else:
            self.trigger()
        self._hurried.set()
        self._is_work_urgent = True

    def hold_back(self) -> None:
        """Begin no pass until ``release``, or for as long as the longest pause. Hurried passes are not held back."""
        if not self._hurried.is_set():
            self._held_until_s = asyncio.get_running_loop().time() + _MAX_PAUSE_S
            self._released.clear()

    def release(self) -> None:
        """End ``hold_back``."""
        self._released.set()

    def _on_work_ended(self) -> None:
        self._triggered.set()
        if self._is_work_urgent:
            self.release()
        if self._is_work_urgent or self._rested_at_s - asyncio.get_running_loop().time() <= _MAX_OWED_PAUSE_S:
            self._is_work_urgent = False
            self._hurried.set()

    async def run(self) -> None:
        """Run passes until cancelled. Queued work is cancelled with it.

        After each pass it pauses for three times as long as the pass took, 0.25 s at most. One pass then serves a burst
        of changes, and other tasks get their share of the time.
        """
        clock = asyncio.get_running_loop().time
        async with asyncio.TaskGroup() as group:
            queue = WorkQueue(group, self._on_work_ended, self._log, pending=self._pending)
            self._unreported_errors = queue.unreported_errors
            while True:
                self._triggered.clear()
                self._hurried.clear()
                started_s = clock()
                wait_s = await self._run_pass(queue)
                ended_s = clock()
                pause_s = min(_PAUSE_FACTOR * (ended_s - started_s), _MAX_PAUSE_S)
                self._rested_at_s = ended_s + pause_s + max(0, self._rested_at_s - started_s)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(wait_s):
                        await self._triggered.wait()
                await asyncio.sleep(0)
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout_at(ended_s + pause_s):
                        await self._hurried.wait()
                if wait_s >= self._resync_at_s - ended_s - _TIMER_PRECISION_S:  # it has asked for no earlier pass
                    await self._wait_for_turn()
                if clock() < self._held_until_s:
                    with contextlib.suppress(TimeoutError):
                        async with asyncio.timeout_at(self._held_until_s):
                            await self._released.wait()

    async def _wait_for_turn(self) -> None:
        """Let routine passes follow each other. Their intervals often end together, and several threads that compute
        at once leave the event loop little of the interpreter lock. A change ends the wait."""
        if self.reconciler.resync_s < _MIN_ROUTINE_INTERVAL_S:
            return
        for _ in range(round(_MAX_TURN_WAIT_S / _TURN_CHECK_S)):
            if self._triggered.is_set() or not self._running:
                return
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_TURN_CHECK_S):
                    await self._triggered.wait()

    async def _run_pass(self, queue: WorkQueue) -> float:
        """Tell the reconciler what has changed, and run it. Returns the seconds until the next pass."""
        clock = asyncio.get_running_loop().time
        if self._failures or not self._vm_watches or clock() >= self._resync_at_s - _TIMER_PRECISION_S:
            self._pending.add_everything()
        queue.changes, self._has_ignored_changes = self._pending.take(), False
        self._running.add(self)
        try:
            wait_s = await self._reconcile_once(queue)
        finally:
            self._running.discard(self)
        self._watches_all_vms = queue.watches_all_vms
        if self._watches_all_vms and self._has_ignored_changes:  # it has only now begun to depend on them
            self.trigger()
        if queue.changes.vms is None:
            self._resync_at_s = clock() + self.reconciler.resync_s
            return wait_s
        return min(wait_s, self._resync_at_s - clock())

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


def _has_changed(watch: VmWatch, tables: Collection[str], own: OwnChanges) -> bool:
    return watch.table in tables and not (watch.columns and watch.columns.isdisjoint(own.columns))


class ControllerManager:
    """All controllers of a running agent."""

    def __init__(self, log: Logger) -> None:
        self._log = log
        self._controllers: list[Controller] = []
        self._tasks: list[asyncio.Task[None]] = []
        self._tables: set[str] = set()
        self._running: set[Controller] = set()

    def start(self, group: asyncio.TaskGroup, reconcilers: Iterable[Reconciler]) -> None:
        """Start a controller for each reconciler, besides those that run already."""
        controllers = [Controller(reconciler, self._log, self._running) for reconciler in reconcilers]
        self._controllers += controllers
        self._tables.update(*(controller.all_tables for controller in controllers))
        self._tasks += [group.create_task(controller.run()) for controller in controllers]

    def is_watching(self, tables: Collection[str]) -> bool:
        """Return whether a change of these tables may start a pass."""
        return not self._tables.isdisjoint(tables)

    def notify(self, tables: Collection[str], own: OwnChanges | None = None) -> None:
        """Tell all controllers what has changed; see ``Controller.notify``."""
        for controller in self._controllers:
            controller.notify(tables, own)

    def notify_domain(self, vm: str) -> None:
        """Tell those that follow domains that the one of a VM has changed. Without a VM, any of them may have."""
        for controller in self._controllers:
            if controller.reconciler.name not in _DOMAIN_FOLLOWERS:
                continue
            if vm:
                controller.notify_domain(vm)
            else:
                controller.trigger()

    def make_way_for_switchover(self) -> None:
        """Hold the passes back that a guest does not need while it is paused at the end of its migration.

        Its events and its log entry start some twenty of them, which would share the interpreter with its way back to
        running. The next ``hurry`` ends this, because a guest may then wait for any of them.
        """
        for controller in self._controllers:
            if controller.reconciler.name != _SWITCHOVER_RECONCILER:
                controller.hold_back()

    def trigger(self, feature: str) -> None:
        """Start a pass of a feature's reconcilers soon."""
        for controller in self._controllers:
            if controller.reconciler.name == feature:
                controller.trigger()

    def hurry(self, feature: str, vm: str = "") -> None:
        """Start a pass of a feature's reconcilers at once, because a guest waits for it."""
        for controller in self._controllers:
            controller.release()
            if controller.reconciler.name == feature:
                controller.hurry(vm)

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
