"""A node whose reconcilers run in virtual time, with real commands and a sender that only records."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.action import Command
from girginosvm.core.clock import LogClock
from girginosvm.core.errors import NoQuorum
from girginosvm.daemon.agent.controllers import Controller
from girginosvm.features.monitoring.alert_channel.deliveries import Attempt
from girginosvm.features.monitoring.alert_channel.notification import Notification
from girginosvm.features.monitoring.alert_channel.records import StoredChannel
from girginosvm.features.monitoring.alert_channel.sending.quorum_watch import Contact, QuorumWatch
from girginosvm.features.monitoring.alert_channel.sending.reconciler import DeliveryReconciler
from tests.simulation.failover.virtual_loop import VirtualLoop
from tests.support.feature_engine import START_MS, Engine
from tests.support.feature_reconciler import ReconcilerHarness


@dataclass(frozen=True)
class Sent:
    """An attempt, successful or not."""

    at_s: int
    channel: str
    id: str
    message: Any
    settled: tuple[str, ...]

    @property
    def notices(self) -> list[str]:
        return [f"{notice.object_name} {notice.kind}" for notice in self.message.notices]


class TimedNode:
    """``result`` decides each attempt. One for a channel in ``hanging`` takes 30 s."""

    def __init__(self, engine: Engine, root: Path) -> None:
        self.engine, self.loop = engine, VirtualLoop()
        self.attempts: list[Sent] = []
        self.result: Callable[[Sent], Attempt] = lambda sent: Attempt()
        self.hanging: set[str] = set()
        self.is_leading, self.can_commit = True, True
        self.contact = Contact(is_voter=True, has_leader=True)
        self.context = ReconcilerHarness(engine, root, node="11111111-2222-7333-8444-555555555555").context
        self.context.clock, self.context.log_clock, self.context.propose = self, LogClock(self), self._propose
        self.context.settings.path().mkdir(parents=True, exist_ok=True)
        self._controllers: list[Controller] = []
        self._tasks: list[asyncio.Task[None]] = []
        self.restart()

    def monotonic_ms(self) -> int:
        return round(self.loop.time() * 1000)

    def wall_ms(self) -> int:
        return START_MS + self.monotonic_ms()

    def restart(self) -> None:
        """End the reconcilers wherever they are, and start new ones, which remember nothing."""
        self.stop()
        reconcilers = (
            DeliveryReconciler(self.context, self, self._is_leading),
            QuorumWatch(self.context, self, self._contact),
        )
        self._controllers = [Controller(reconciler, self.context.log) for reconciler in reconcilers]
        self._tasks = [self.loop.create_task(controller.run()) for controller in self._controllers]

    def stop(self) -> None:
        for task in self._tasks:
            task.cancel()
            with contextlib.suppress(asyncio.CancelledError):
                self.loop.run_until_complete(task)

    def pass_time(self, seconds: float) -> None:
        """Let the reconcilers see all changes, and run."""
        self._trigger()
        self.loop.run_until_complete(asyncio.sleep(seconds))
        self.engine.ahead_ms = self.monotonic_ms() - len(self.engine.log)
        assert self.can_commit is False or [controller.problems for controller in self._controllers] == [[], []]

    def sent_to(self, channel: str) -> list[Sent]:
        return [sent for sent in self.attempts if sent.channel == channel]

    async def send(
        self, channel: StoredChannel, message_id: str, message: Notification | None, settled: Collection[str] = ()
    ) -> Attempt:
        self.attempts.append(sent := Sent(round(self.loop.time()), channel.name, message_id, message, tuple(settled)))
        await asyncio.sleep(30 if channel.name in self.hanging else 0.01)
        return self.result(sent)

    async def _propose(self, command: Command) -> object:
        if not self.can_commit:
            raise NoQuorum("no-leader", "there is no leader")
        self.engine.ahead_ms = self.monotonic_ms() - len(self.engine.log)
        self._trigger()
        return self.engine.run(command)

    def _trigger(self) -> None:
        for controller in self._controllers:
            controller.trigger()

    async def _is_leading(self) -> bool:
        return self.is_leading

    async def _contact(self) -> Contact:
        return self.contact


@pytest.fixture
def start_timed_node(tmp_path: Path) -> Iterator[Callable[[Engine], TimedNode]]:
    with contextlib.ExitStack() as stack:

        def start(engine: Engine) -> TimedNode:
            node = TimedNode(engine, tmp_path)
            stack.callback(node.loop.close)
            stack.callback(node.stop)
            return node

        yield start


@pytest.fixture
def node(engine: Engine, start_timed_node: Callable[[Engine], TimedNode]) -> TimedNode:
    engine.furnish()
    return start_timed_node(engine)
