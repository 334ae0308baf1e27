"""A node in one process and in virtual time: production commands on an SQLite database, production reconcilers, and a
fake host. Everything random comes from one seed, and nothing waits for a real clock or thread, so a seed replays
exactly."""

from __future__ import annotations

import asyncio
import selectors
from collections.abc import Callable
from concurrent.futures import Executor
from pathlib import Path
from random import Random
from typing import Any

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import OutcomeUnknown, Problem, Unavailable
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon.agent.controllers import Controller
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.reconciler import ImageReconciler
from girginosvm.features.storage.pool.reconciler import StorageReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.hypervisor.fake.host import FakeHost
from tests.support import node_audit
from tests.support.feature_engine import NODE, START_MS, Engine
from tests.support.stand_in_workers import StandInWorkers


class _Selector(selectors.SelectSelector):
    """A selector that advances the clock instead of waiting."""

    def __init__(self, advance_s: Callable[[float], None]) -> None:
        super().__init__()
        self._advance_s = advance_s

    def select(self, timeout: float | None = None) -> list[Any]:
        events = super().select(0)
        if not events and timeout:
            self._advance_s(timeout)
        assert events or timeout is not None, "no event and no timer is left: the simulation hangs"
        return events


class VirtualTimeLoop(asyncio.SelectorEventLoop):
    """An event loop in virtual time. It runs the work of threads at once."""

    def __init__(self) -> None:
        self._now_s = 0.0
        super().__init__(_Selector(self._advance))

    def _advance(self, seconds: float) -> None:
        self._now_s += seconds

    def time(self) -> float:
        return self._now_s

    def run_in_executor(self, executor: Executor | None, func: Callable[..., Any], *args: Any) -> Any:
        future = self.create_future()
        try:
            future.set_result(func(*args))
        except Exception as error:
            future.set_exception(error)
        return future


class VirtualClock:
    """The time of the loop, with the interface that production code uses."""

    def __init__(self, loop: VirtualTimeLoop) -> None:
        self._loop = loop

    def wall_ms(self) -> int:
        return START_MS + self.monotonic_ms()

    def monotonic_ms(self) -> int:
        return int(self._loop.time() * 1000)


class Node:
    """The log, the host, and one agent after the other."""

    def __init__(self, root: Path, rng: Random, loop: VirtualTimeLoop) -> None:
        self.root = root
        self.rng = rng
        self.engine = Engine()
        directory = root / node_audit.HOME
        (directory / "db").mkdir(parents=True)
        (directory / "db/state.db").symlink_to(self.engine.path)
        self.image = self.engine.furnish()
        (directory / "images").mkdir()
        (directory / f"images/{self.image}.qcow2").touch()
        self.host = FakeHost(directory / "fake-host.json")
        with self.host.state.edit(
            "pools"
        ) as pools:  # the engine has a report on it, so an empty one would be unmounted
            pools[str(directory / "storage")] = "marker"
        self.log_is_unreliable = True  # commands can be lost on their way to the log
        self._clock = VirtualClock(loop)
        self._settings = Settings(root=str(root))
        self._controllers: list[Controller] = []
        self._agent_task: asyncio.Task[None] | None = None

    def execute(self, command: Command) -> Any:
        """Execute a user's command. Returns its value, or the code of its problem."""
        self.engine.ahead_ms = max(self.engine.ahead_ms, self._clock.monotonic_ms())
        try:
            return self.engine.run(command)
        except Problem as problem:
            return problem.code
        finally:
            self.notify_controllers()

    def notify_controllers(self) -> None:
        for controller in self._controllers:
            controller.notify(())

    def wake(self, *names: str) -> None:
        for controller in self._controllers:
            if controller.reconciler.name in names:
                controller.trigger()

    def start(self) -> None:
        """Start a new agent, without any state of the previous one."""
        context = NodeContext(
            handlers=REGISTRY.handlers,
            node=NODE,
            node_name="h1",
            settings=self._settings,
            host=self.host,
            query_database=self._query_database,
            propose=self._propose,
            decrypt=str,
            clock=self._clock,
            workers=StandInWorkers(self._clock),
            log=Logger(level="error"),
            progress={},
            trigger=self.wake,
        )
        reconcilers = (
            NodeReconciler(context, "h1"),
            StorageReconciler(context),
            NetworkReconciler(context),
            FirewallReconciler(context),
            ImageReconciler(context),
            VmReconciler(context),
        )
        self._controllers = [Controller(reconciler, context.log) for reconciler in reconcilers]
        self._agent_task = asyncio.get_running_loop().create_task(self._run_controllers())

    async def stop(self) -> None:
        """Stop the agent in the middle of its work."""
        if self._agent_task is not None:
            self._agent_task.cancel()
            await asyncio.gather(self._agent_task, return_exceptions=True)

    async def _run_controllers(self) -> None:
        async with asyncio.TaskGroup() as group:
            for controller in self._controllers:
                group.create_task(controller.run())

    async def _query_database(self, fetch: Any) -> Any:
        await asyncio.sleep(self.rng.uniform(0, 0.01))
        return fetch(self.engine.reader)

    async def _propose(self, command: Command) -> Any:
        """Propose a report. The proposal can be lost, or its answer."""
        await asyncio.sleep(self.rng.uniform(0, 0.05))
        failure_draw = self.rng.random() if self.log_is_unreliable else 1.0
        if failure_draw < 0.03:
            raise Unavailable("raft-away", "the raft process does not answer")
        self.engine.ahead_ms = max(self.engine.ahead_ms, self._clock.monotonic_ms())
        value = self.engine.run(command)
        self.notify_controllers()
        if failure_draw < 0.06:
            raise OutcomeUnknown("no-answer", "the answer was lost")
        return msgspec.convert(value, dict) if isinstance(value, dict) else value
