"""The verification of a new backup, a backup that shares no data, and a check whose destination is corrected."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from girginosvm.core.backup.check_jobs import WHOLE, ExamineRepository, ReadSnapshot
from girginosvm.core.backup.destinations import DestinationSettings, RecoveryKey
from girginosvm.core.errors import HostError
from girginosvm.core.logger import Logger
from girginosvm.features.backup.check.generations import repository_for
from girginosvm.features.backup.check.reconciler import CheckReconciler
from girginosvm.features.backup.check.records import WEEK_MS
from girginosvm.features.backup.check.reports import RETRY_MS, BeginCheckStage, ReportBackupCheck, VerifyNewBackup
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup.commands import CancelVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.records import find_run
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup
from girginosvm.features.shared.work_queue import WorkQueue
from tests.support.feature_engine import NODE
from tests.support.feature_reconciler import run_round
from tests.support.policy_cluster import PolicyCluster
from tests.unit.features.backup.check.test_backup_checks import Cluster


@pytest.fixture
def cluster(tmp_path):
    async def read(job, _progress):
        if ReadSnapshot in made.failing:
            raise HostError("destination-failed", "the destination is away")
        return job.snapshot not in made.damaged

    with contextlib.closing((made := Cluster(tmp_path)).engine):
        made.context.workers.answers[ReadSnapshot] = read
        yield made


def request(cluster, **wishes):
    backup = cluster.run(RunVmBackup(vm=cluster.vm, destination=cluster.destination, **wishes))["backup"]
    cluster.run(BeginVmBackup(vm=cluster.vm, node=NODE, backup=backup))
    return backup


async def work(cluster, reconciler=None):
    """Return the kinds of the jobs that two rounds run."""
    cluster.context.workers.jobs.clear()
    reconciler = reconciler or CheckReconciler(cluster.context)
    for _ in range(2):
        await run_round(reconciler)
    return [type(job).__name__ for job in cluster.context.workers.jobs]


def correct_path(cluster):
    settings = DestinationSettings(kind="local", path="/mnt/right", shared=True)
    cluster.run(StoreDestination(id=cluster.destination, name="nas", settings=settings))


async def test_only_the_backup_that_asks_for_it_is_read_and_only_once(cluster):
    cluster.back_up()
    cluster.back_up(request(cluster, verify=True))
    assert (await work(cluster), cluster.states(), cluster.outcome()) == (["ReadSnapshot"], ["new", "verified"], "done")
    assert await work(cluster) == []


async def test_damaged_new_backup_has_its_repository_examined_and_repaired(cluster):
    cluster.back_up()
    cluster.damaged = {cluster.back_up(request(cluster, verify=True))}
    assert await work(cluster) == ["ReadSnapshot", "ExamineRepository", "RepairRepository"]
    assert (cluster.states(), cluster.outcome()) == (["verified", "damaged"], "backup-damaged")


async def test_damage_stays_known_if_the_examination_fails_and_later_backups_are_doubted(cluster):
    cluster.damaged, cluster.failing = {cluster.back_up(request(cluster, verify=True))}, {ExamineRepository}
    await work(cluster)
    cluster.back_up()
    assert cluster.states() == ["damaged", "damaged"]
    cluster.failing = set()
    assert (await cluster.work(RETRY_MS), cluster.states()) == ([WHOLE, "repair"], ["damaged", "verified"])


async def test_destination_that_is_away_makes_a_backup_neither_verified_nor_damaged(cluster):
    cluster.back_up(request(cluster, verify=True))
    cluster.failing = {ReadSnapshot}
    await work(cluster)
    assert (cluster.states(), cluster.outcome()) == (["new"], "destination-failed")
    assert await cluster.work(RETRY_MS) == [1, "prune"]


def test_wish_ends_with_a_cancelled_backup(cluster):
    request(cluster, verify=True, full=True)
    cluster.run(CancelVmBackup(vm=cluster.vm))
    assert cluster.engine.rows("SELECT * FROM backup_wish") == []


def test_full_backup_begins_a_repository_in_which_the_later_ones_continue(cluster):
    paths = []
    for full in (False, True, False, True):
        backup, reader = request(cluster, full=full), cluster.engine.reader
        paths.append(repository_for(reader, "c", find_run(reader, cluster.vm), RecoveryKey("k", "key", ".0a1b2c3d")))
        cluster.back_up(backup)
        cluster.change("UPDATE vm_backup SET repository = ? WHERE id = ?", paths[-1], backup)
    assert paths == [f"c/vm/{cluster.vm}{number}.0a1b2c3d" for number in ("", ".n2", ".n2", ".n3")]


def test_policy_deletes_no_backup_for_one_that_is_not_verified(engine):
    engine.furnish()
    cluster = PolicyCluster(engine)
    cluster.create_vm("web")
    cluster.set(all_vms=True, keep_last=1, verify=True)
    for _ in range(3):
        cluster.run_window()
    first, second, third = cluster.column("SELECT id FROM vm_backup ORDER BY taken_at_ms")
    check = engine.run(VerifyNewBackup(node=NODE, backup=second))["started"]
    assert engine.run(VerifyNewBackup(node=NODE, backup=third)) == {"started": ""}
    engine.run(BeginCheckStage(check=check, node=NODE, stage="reading"))
    engine.run(ReportBackupCheck(check=check, node=NODE, is_intact=True))
    cluster.run_window()
    kept = cluster.column("SELECT id FROM vm_backup ORDER BY taken_at_ms")
    assert (first in kept, kept[:2]) == (False, [second, third])


async def test_failed_check_is_repeated_as_soon_as_its_destination_is_changed(cluster):
    cluster.back_up()
    cluster.engine.ahead_ms += WEEK_MS
    cluster.change("SELECT 1")
    cluster.failing, reconciler = {ExamineRepository}, CheckReconciler(cluster.context)
    assert (await work(cluster, reconciler), await work(cluster, reconciler)) == (["ExamineRepository"], [])
    cluster.failing = set()
    correct_path(cluster)
    assert await work(cluster, reconciler) == ["ExamineRepository", "PruneRepository"]


async def test_check_that_waits_for_its_destination_begins_again_with_the_new_path(cluster):
    paths, has_begun = [], asyncio.Event()

    async def read(job, _progress):
        paths.append(job.repository.destination.path)
        has_begun.set()
        return paths[-1] == "/mnt/right" or await asyncio.Future()

    cluster.context.workers.answers[ReadSnapshot] = read
    cluster.back_up(request(cluster, verify=True))
    reconciler, has_ended = CheckReconciler(cluster.context), asyncio.Event()
    async with asyncio.timeout(20), asyncio.TaskGroup() as group:
        queue = WorkQueue(group, has_ended.set, Logger(level="error"))
        for _ in range(2):
            await reconciler.reconcile(queue)
        await has_begun.wait()
        correct_path(cluster)
        await reconciler.reconcile(queue)
        await has_ended.wait()
        await reconciler.reconcile(queue)
    assert (paths, cluster.states()) == (["/mnt/nas", "/mnt/right"], ["verified"])
