"""What the list of destinations shows of their space and of the test of a deletion, and when that is renewed."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from girginosvm.backup.stores.directory import create_marker
from girginosvm.core.backup.destination_jobs import MeasuredDestination, MeasureDestination
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import HostError
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.joining import as_new_destination
from girginosvm.features.backup.destination.queries import ShowDestination
from girginosvm.features.backup.destination.reconciler import (
    AFTER_START_MS,
    INTERVAL_MS,
    SpaceReconciler,
    request_measurement,
)
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.destination.reports import ReportDestination
from girginosvm.features.backup.destination.responses import Destination
from tests.support.alert_watch import HOUR_S, AlertWatch
from tests.support.feature_engine import NODE, Engine
from tests.support.feature_reconciler import run_round

CENTER = "0190a8c0-0000-7000-8000-000000000001/center"


@pytest.fixture
def watch(engine: Engine, tmp_path: Path) -> AlertWatch:
    engine.furnish()
    return AlertWatch(engine, tmp_path)


def store(engine: Engine, destination: str = "", **settings: Any) -> str:
    command = StoreDestination(id=destination, name="vault", settings=DestinationSettings(**settings))
    return str(engine.run(command)["destination"])


def shown(engine: Engine) -> Destination:
    return ShowDestination(destination="vault").fetch(engine.reader)


def report(engine: Engine, node: str = NODE, **values: Any) -> ReportDestination:
    row = get_destination(engine.reader, "vault")
    return ReportDestination(id=row.id, node=node, revision=row.revision, **values)


async def test_space_is_measured_when_due_or_asked_and_keeps_its_time_while_that_fails(
    engine: Engine, watch: AlertWatch, tmp_path: Path
) -> None:
    async def used_after(time_ms: int) -> int | None:
        engine.ahead_ms += time_ms
        engine.run(report(engine))  # moves the clock
        await run_round(reconciler)
        return shown(engine).used_bytes

    create_marker(share := tmp_path / "share")
    (share / CENTER).mkdir(parents=True)
    (share / CENTER / "first").write_bytes(bytes(100))
    destination, reconciler = (
        store(engine, kind="local", path=str(share), append_only=True),
        SpaceReconciler(watch.context),
    )
    assert (await used_after(0), await used_after(AFTER_START_MS + 1000)) == (None, 100)
    assert (shown(engine).deletion, shown(engine).free_bytes > 0) == ("allowed", True)
    (share / CENTER / "second").write_bytes(bytes(10))
    assert (await used_after(INTERVAL_MS // 2), await used_after(INTERVAL_MS // 2)) == (100, 110)
    (share / CENTER / "first").unlink()
    request_measurement(watch.context, destination)
    assert await used_after(0) == 10

    async def fail(job: Any, progress: Any) -> None:
        raise HostError("destination-failed", "away")

    measured_at, jobs = shown(engine).measured_at, len(watch.context.workers.jobs)
    watch.context.workers.answers[MeasureDestination] = fail
    assert (await used_after(INTERVAL_MS), await used_after(1000)) == (10, 10)
    assert (shown(engine).measured_at, len(watch.context.workers.jobs)) == (measured_at, jobs + 1)


def test_proof_and_space_hold_only_for_the_settings_that_they_were_found_with(
    engine: Engine, watch: AlertWatch
) -> None:
    server = {"kind": "rest", "url": "https://one.example.net", "append_only": True}
    destination = store(engine, **server)
    engine.run(report(engine, space=MeasuredDestination(7, None, has_marker=True), deletion="refused"))
    assert (shown(engine).deletion, shown(engine).used_bytes, shown(engine).has_marker) == ("refused", 7, True)
    late = report(engine, deletion="refused")
    store(engine, destination, **server, user="other")
    engine.run(late)
    assert (shown(engine).deletion, shown(engine).used_bytes) == (None, 7)
    store(engine, destination, **server | {"url": "https://two.example.net"})
    assert (shown(engine).used_bytes, shown(engine).measured_at) == (None, None)
    engine.run(report(engine, space=MeasuredDestination(7, None), deletion="refused"))
    engine.run(RemoveDestination(destination=destination))
    assert engine.rows("SELECT 1 FROM destination_space UNION ALL SELECT 1 FROM destination_deletion") == []


async def test_alert_lasts_while_an_append_only_server_allows_deletions(engine: Engine, watch: AlertWatch) -> None:
    store(engine, kind="rest", url="https://one.example.net", append_only=True)
    for result, is_listed in (("locked", True), ("refused", False)):
        engine.run(report(engine, deletion=result))
        await watch.wait(2 * HOUR_S, step_s=HOUR_S // 2)
        assert (("destination-deletable", "vault") in watch.listed()) == is_listed


def test_server_with_a_marker_comes_along_into_an_older_cluster() -> None:
    engine, settings = Engine(level=3), DestinationSettings(kind="ftp", host="one.example.net", has_marker=True)
    engine.run(as_new_destination(engine.reader, StoreDestination(name="vault", settings=settings)))
    assert (shown(engine).host, shown(engine).has_marker) == ("one.example.net", False)
