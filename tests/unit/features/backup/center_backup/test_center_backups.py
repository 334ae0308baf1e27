"""The rows of the center's backups, the rules of daily ones, and the check of `doctor`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from typing import Annotated

import pytest

from girginosvm.core.action import Command, action
from girginosvm.core.backup.archives import archive_name, is_archive_name
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.registry import Feature, Registry
from girginosvm.features.backup.center_backup import daily, service
from girginosvm.features.backup.center_backup.commands import BackUpCenter, RemoveCenterBackup
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup, ReportLocalArchives
from girginosvm.features.backup.cluster_restore.commands import RestoreCluster
from girginosvm.features.monitoring.diagnostics.center_backup_checks import check_center_backup
from girginosvm.features.monitoring.diagnostics.facts import CenterBackup, Facts
from girginosvm.features.registry import REGISTRY
from girginosvm.state.tx import Tx
from tests.support.center_archives import archive_facts
from tests.support.feature_engine import NODE, Engine

DAY_MS = 86_400_000


@action("POST /v1/test/policy", permission="backup.report", summary="Run a policy", response=str, levels=(3,))
class RunPolicy(Command, frozen=True, kw_only=True):
    """Requests a backup as a policy does."""

    policy: Annotated[str, field("The policy.")]

    def apply(self, tx: Tx) -> str:
        return service.request_center_backup(tx, node=tx.node, destination="nas", policy=self.policy, keep=2).id


@pytest.fixture
def engine() -> Iterator[Engine]:
    with closing(
        Engine(Registry((*REGISTRY.features, Feature(name="test", actions=(RunPolicy,))), is_tested=True))
    ) as engine:
        engine.furnish()
        yield engine


def states(engine: Engine) -> list[str]:
    return [row["state"] for row in engine.rows("SELECT state FROM center_backup ORDER BY created_index")]


def complete(engine: Engine, backup: str) -> None:
    engine.run(ReportCenterBackup(backup=backup, state="running", archive=archive_facts("", engine.now_ms)))


def test_policy_deletes_its_oldest_backup_only_after_a_new_one_is_complete(engine: Engine) -> None:
    for policy in ("other", "nightly", "nightly"):
        complete(engine, engine.run(RunPolicy(policy=policy)))
    failed = engine.run(RunPolicy(policy="nightly"))
    engine.run(ReportCenterBackup(backup=failed, state="running", code="destination-full", problem="it is full"))
    assert states(engine) == ["ready"] * 3
    assert engine.event_texts("backup.failed")[0].endswith("failed: it is full")
    complete(engine, engine.run(RunPolicy(policy="nightly")))
    assert states(engine) == ["ready", "deleting", "ready", "ready"]


def test_restore_ends_work_and_pauses_deletions(engine: Engine) -> None:
    for _ in range(3):
        complete(engine, engine.run(RunPolicy(policy="nightly")))
    engine.run(BackUpCenter())
    engine.run(ReportLocalArchives(node=NODE, archives=(archive_facts("center-2026-05-18.tar.zst"),)))
    engine.run(
        RestoreCluster(member="new", name="new", restore="1", backup="b", backup_at_ms=1, backup_index=1), node="new"
    )
    assert states(engine) == ["ready"] * 3
    backup = engine.run(RunPolicy(policy="nightly"), node="new")
    engine.run(ReportCenterBackup(backup=backup, state="running", archive=archive_facts("")), node="new")
    assert states(engine) == ["ready"] * 4
    with pytest.raises(Problem, match="until the restore of the center is confirmed"):
        engine.run(RemoveCenterBackup(name=engine.rows("SELECT name FROM center_backup")[0]["name"]))


def test_deletion_cancels_a_running_backup(engine: Engine) -> None:
    name = engine.run(BackUpCenter())["name"]
    backup = engine.rows("SELECT id FROM center_backup")[0]["id"]
    engine.run(RemoveCenterBackup(name=name))
    complete(engine, backup)  # it comes too late
    assert states(engine) == ["deleting"]
    engine.run(ReportCenterBackup(backup=backup, state="deleting"))
    operations = engine.rows("SELECT state FROM operation WHERE noun = 'backup' ORDER BY created_index")
    assert (states(engine), [row["state"] for row in operations]) == ([], ["failed", "done"])


def test_node_reports_only_its_own_files(engine: Engine) -> None:
    with pytest.raises(Problem, match="spoke for"):
        engine.run(ReportLocalArchives(node=NODE, archives=()), node="other")


@pytest.mark.parametrize("name", ["../center-2026-05-18.tar.zst", "center-2026-05-18.tar.zst\n", "center-.tar.zst"])
def test_other_file_on_a_destination_cannot_be_deleted(engine: Engine, name: str) -> None:
    assert not is_archive_name(name)
    with pytest.raises(Problem, match="there is no backup"):
        engine.run(RemoveCenterBackup(name=name, destination="nas"))


def test_daily_backup_is_due_once_a_day_and_survives_a_wrong_clock() -> None:
    future, today, old = (archive_facts(archive_name(day * DAY_MS), day * DAY_MS) for day in (900, 10, 9))
    assert daily.is_due([future, old], 10 * DAY_MS)
    assert not daily.is_due([today], 11 * DAY_MS - 1)
    assert daily.superfluous([future, today, old], today.name, keep=1) == [future.name, old.name]


@pytest.mark.parametrize(
    ("age_hours", "cluster_age_hours", "expected"),
    [(None, 47, []), (None, 48, ["warn"]), (47, 100, ["ok"]), (48, 100, ["warn"])],
)
def test_doctor_warns_of_an_old_or_missing_backup(
    age_hours: int | None, cluster_age_hours: int, expected: list[str]
) -> None:
    results = check_center_backup(Facts(center_backup=CenterBackup(age_hours, cluster_age_hours)))
    assert [result.state for result in results] == expected
