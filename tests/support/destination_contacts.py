"""A node whose jobs use real directories as destinations, and write their state."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.stores import destination
from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.backup.destinations import DestinationSettings, DestinationSpec
from girginosvm.core.backup.jobs import Job
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.destination.contacts import ContactReconciler
from girginosvm.features.backup.destination.service import load_destination
from girginosvm.features.cluster.node.commands import ReportNode
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round


def give_up_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let no step at a destination be repeated."""
    real = destination.Destination.__init__

    def without_retries(self: Any, name: str, files: Any, retry_s: float, *more: Any, **options: Any) -> None:
        real(self, name, files, 0, *more, **options)

    monkeypatch.setattr(destination.Destination, "__init__", without_retries)


class ContactNode:
    def __init__(self, engine: Engine, root: Path, node: str = NODE) -> None:
        self._engine, self._root = engine, root
        root.mkdir(exist_ok=True)
        self.context = ReconcilerHarness(engine, root, node=node).context
        self._reconciler = ContactReconciler(self.context)

    def add_share(self, name: str) -> Path:
        create_marker(path := self._root / name)
        settings = DestinationSettings(kind="local", path=str(path), shared=True)
        self._engine.run(StoreDestination(name=name, settings=settings))
        return path

    async def spec(self, name: str = "nas") -> DestinationSpec:
        return await load_destination(self.context, name)

    async def run(self, job: Job[Any]) -> Any:
        return await self.context.workers.run(job)

    def wait(self, time_ms: int) -> None:
        """Let time pass, in which all nodes send their heartbeats."""
        self._engine.ahead_ms += time_ms
        for row in self._engine.rows("SELECT id, name FROM node"):
            self._engine.run(ReportNode(node=row["id"], name=row["name"], facts=FACTS), node=row["id"])

    async def attempts_after(self, seconds: int) -> int:
        """Run a round of the reconciler after some time, and return how many jobs it has started."""
        self.wait(seconds * 1000)
        before = len(self.context.workers.jobs)
        await run_round(self._reconciler)
        return len(self.context.workers.jobs) - before
