"""When repositories are checked, repaired and pruned, and what a result does to the backups."""

from __future__ import annotations

import contextlib
from unittest.mock import patch

import pytest

from girginosvm.core.backup.check_jobs import WHOLE, Examination, ExamineRepository, PruneRepository, RepairRepository
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import HostError, Problem
from girginosvm.features.administration.batch.cancellation import CancelOperation
from girginosvm.features.backup.check import records
from girginosvm.features.backup.check.commands import VerifyVmBackup
from girginosvm.features.backup.check.reconciler import CheckReconciler
from girginosvm.features.backup.check.records import WEEK_MS
from girginosvm.features.backup.check.reports import RETRY_MS, BeginCheckStage, StartWeeklyCheck
from girginosvm.features.backup.deleted.commands import SetDeletionRules
from girginosvm.features.backup.destination.commands import RemoveDestination, StoreDestination
from girginosvm.features.backup.destination.key_commands import StoreRecoveryKey
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.reports import (
    BeginVmBackup,
    CompleteBackup,
    ReportVmBackup,
    ReportVmBackupDeletion,
)
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round


class Cluster(ReconcilerHarness):
    """The VM "web" and a destination. Its workers find the snapshots ``damaged``, and fail the jobs in ``failing``."""

    def __init__(self, root, *, shared=True):
        engine = Engine()
        image = engine.furnish()
        super().__init__(engine, root)
        self.context.cluster = "c"
        self.run(SetDeletionRules(keep="off"))
        settings = DestinationSettings(kind="local", path="/mnt/nas", shared=shared)
        self.destination = self.run(StoreDestination(name="nas", settings=settings))["destination"]
        self.run(StoreRecoveryKey(id="k", text="key", origin="first"))
        names = {table: self.row(f"SELECT id FROM {table}")["id"] for table in ("network", "pool")}
        self.vm = self.run(CreateVm(name="web", image=image, memory_mb=64, **names))["vm"]
        self.run(ReportVm(vm=self.vm, node=NODE, state="running", sequence=1, observed_generation=1))
        self.damaged, self.failing, self.meanwhile = set(), set(), {}
        self.context.workers.answers = dict.fromkeys((ExamineRepository, RepairRepository, PruneRepository), self._work)

    async def _work(self, job, _progress):
        self.meanwhile.pop(type(job), lambda: None)()
        if type(job) in self.failing:
            raise HostError("destination-failed", "the destination is away")
        damaged = tuple(each for each in getattr(job, "snapshots", ()) if each in self.damaged)
        found = Examination(damaged, ("pack",) * bool(damaged), bool(damaged))
        return {ExamineRepository: found, RepairRepository: damaged, PruneRepository: None}[type(job)]

    def change(self, sql, *values):
        with patch.object(VerifyVmBackup, "apply", lambda _, tx: tx.execute(sql, values)):
            self.run(VerifyVmBackup(backup="any"))

    def begin_backup(self):
        backup = self.run(RunVmBackup(vm=self.vm, destination=self.destination))["backup"]
        return backup, self.run(BeginVmBackup(vm=self.vm, node=NODE, backup=backup))["begun"]

    def back_up(self, backup=None, cluster="c"):
        """Each backup has its ID as that of its snapshot."""
        backup, reader = backup or self.begin_backup()[0], self.engine.reader
        place = {"cluster": cluster, "repository": "c/vm/web", "key": "k", "snapshot": backup}
        spec = load_spec(reader, get_vm(reader, self.vm))
        result = CompleteBackup(id=backup, taken_at_ms=self.engine.now_ms, consistency="frozen", spec=spec, **place)
        self.run(ReportVmBackup(vm=self.vm, node=NODE, backup=backup, result=result))
        return backup

    async def work(self, after_ms=0):
        """Let time pass and the node work, and return its jobs. An examination is shown as its part."""
        self.engine.ahead_ms += after_ms
        self.change("SELECT 1")
        self.context.workers.jobs.clear()
        reconciler = CheckReconciler(self.context)
        for _ in range(2):
            await run_round(reconciler)
        names = {RepairRepository: "repair", PruneRepository: "prune"}
        return [names.get(type(job)) or job.part for job in self.context.workers.jobs]

    def states(self):
        state = "iif(damage <> '', 'damaged', iif(verified_at_ms, 'verified', 'new'))"
        return self.engine.reader.column(f"SELECT {state} FROM vm_backup ORDER BY created_index")

    def outcome(self):
        row = self.row("SELECT * FROM operation WHERE kind = 'vm.backup-verify' ORDER BY created_index DESC")
        return row["problem_code"] or row["state"]


@pytest.fixture
def cluster(tmp_path):
    with contextlib.closing((made := Cluster(tmp_path)).engine):
        yield made


async def test_four_weeks_verify_the_backups_that_existed_in_the_first(cluster):
    cluster.back_up()
    assert await cluster.work(WEEK_MS - 60_000) == []
    assert await cluster.work(60_000) == [1, "prune"]
    cluster.back_up()
    assert [await cluster.work(WEEK_MS) for _ in range(2)] == [[2, "prune"], [3, "prune"]]
    assert (cluster.states(), await cluster.work(WEEK_MS // 2)) == (["new", "new"], [])
    assert await cluster.work(WEEK_MS) == [4, "prune"]
    assert (cluster.states(), cluster.outcome()) == (["verified", "new"], "done")
    assert await cluster.work(WEEK_MS) == [1, "prune"]


async def test_damage_is_marked_and_repaired_and_read_again_until_it_is_gone(cluster):
    first, second = cluster.back_up(), cluster.back_up()
    cluster.damaged = {first}
    for backup, outcome in ((first, "backup-damaged"), (second, "done")):
        cluster.run(VerifyVmBackup(backup=backup))
        assert await cluster.work() == [WHOLE, "repair"]
        assert (cluster.states(), cluster.outcome()) == (["damaged", "verified"], outcome)
    assert records.vms_with_damage(cluster.engine.reader) == ("web",)
    assert (await cluster.work(WEEK_MS), cluster.outcome()) == ([WHOLE, "repair"], "backup-damaged")
    cluster.damaged = set()
    assert await cluster.work(WEEK_MS) == [WHOLE, "prune"]
    assert cluster.states() == ["verified", "verified"]


async def test_a_repair_waits_for_a_backup_and_examines_it_too(cluster):
    first, running = cluster.back_up(), cluster.begin_backup()[0]
    cluster.damaged, seen = {first, running}, []

    def end_backup():
        if cluster.states() == ["damaged"]:
            seen.append(cluster.row("SELECT stage FROM backup_check")["stage"])
            cluster.back_up(running)

    cluster.on_report = end_backup
    cluster.run(VerifyVmBackup(backup=first))
    assert await cluster.work() == [WHOLE, "repair"]
    assert (seen, cluster.states()) == (["waiting"], ["damaged", "damaged"])


@pytest.mark.parametrize(("job", "may_begin"), [(ExamineRepository, True), (PruneRepository, False)])
async def test_a_backup_begins_beside_the_reading_and_not_beside_the_prune(cluster, job, may_begin):
    cluster.back_up()
    begun = []

    def try_backup():
        backup, has_begun = cluster.begin_backup()
        begun.append(has_begun and bool(cluster.back_up(backup)))

    cluster.meanwhile[job] = try_backup
    assert await cluster.work(WEEK_MS) == [1, "prune"]
    assert begun == [may_begin]


@pytest.mark.parametrize("cause", ["backup", "restore of the center", "other cluster", "other node"])
async def test_no_weekly_check_begins(cluster, cause):
    cluster.back_up(cluster="other" if cause == "other cluster" else "c")
    if cause == "backup":
        cluster.begin_backup()
    elif cause == "restore of the center":
        cluster.change("INSERT INTO cluster_restore VALUES (1, 'id', 1, 'archive', 1, 1, 0, 1)")
    elif cause == "other node":
        cluster.engine.run(ReportNode(node="n2", name="h2", facts=FACTS), node="n2")
        cluster.change("UPDATE vm_backup SET node = 'n2'")
    assert await cluster.work(2 * WEEK_MS) == []
    if cause != "other cluster":
        start = StartWeeklyCheck(node=NODE, destination=cluster.destination, repository="c/vm/web")
        assert cluster.run(start) == {"started": ""}


async def test_backups_on_the_disk_of_another_node_are_not_taken_for_lost(tmp_path):
    cluster = Cluster(tmp_path, shared=False)
    with contextlib.closing(cluster.engine):
        elsewhere, _ = cluster.back_up(), cluster.back_up()
        cluster.change("UPDATE vm_backup SET node = 'n2' WHERE id = ?", elsewhere)
        cluster.damaged = {elsewhere}
        assert await cluster.work(2 * WEEK_MS) == [1, "prune"]
        assert cluster.states() == ["new", "new"]


@pytest.mark.parametrize(
    ("failing", "again"),
    [(ExamineRepository, [1, "prune"]), (RepairRepository, [WHOLE, "prune"]), (PruneRepository, [])],
)
async def test_a_failed_check_verifies_nothing_and_is_repeated(cluster, failing, again):
    backup = cluster.back_up()
    cluster.failing, cluster.damaged = {failing}, {backup} if failing is RepairRepository else set()
    await cluster.work(WEEK_MS)
    assert cluster.outcome() != "done"
    assert "verified" not in cluster.states()
    assert records.vms_with_failed_checks(cluster.engine.reader) == ("web",)
    assert "the destination is away" in cluster.engine.event_texts("vm.backup-check-failed")[0]

    cluster.failing, cluster.damaged = set(), set()
    assert await cluster.work(RETRY_MS // 2) == []
    assert await cluster.work(RETRY_MS) == again
    await cluster.work(WEEK_MS)
    assert records.vms_with_failed_checks(cluster.engine.reader) == ()


async def test_a_check_holds_its_backup_until_it_is_cancelled(cluster):
    backup = cluster.back_up()
    await cluster.work(WEEK_MS)
    operation = cluster.run(VerifyVmBackup(backup=backup))["operation"]
    removal = RemoveVmBackup(backup=backup)
    for command in (VerifyVmBackup(backup=backup), removal, RemoveDestination(destination=cluster.destination)):
        with pytest.raises(Problem, match=r"verif|being read"):
            cluster.run(command)

    cluster.run(CancelOperation(operation=operation))
    assert (await cluster.work(), cluster.outcome()) == ([], "cancelled")
    cluster.run(removal)
    cluster.run(ReportVmBackupDeletion(backup=backup, node=NODE, is_deleted=True))
    assert cluster.engine.rows("SELECT * FROM repository_schedule") == []


@pytest.mark.parametrize(("restarts", "jobs", "outcome"), [(2, [WHOLE], "done"), (3, [], "worker-failed")])
async def test_a_check_begins_again_after_a_restart(cluster, restarts, jobs, outcome):
    operation = cluster.run(VerifyVmBackup(backup=cluster.back_up()))["operation"]
    for _ in range(restarts):
        cluster.run(BeginCheckStage(check=operation, node=NODE, stage="reading"))
    assert (await cluster.work(), cluster.outcome()) == (jobs, outcome)


async def test_no_new_backup_counts_as_good_until_the_repository_is_repaired(cluster):
    first = cluster.back_up()
    cluster.damaged, cluster.failing = {first}, {RepairRepository}
    cluster.meanwhile[ExamineRepository] = cluster.back_up
    cluster.run(VerifyVmBackup(backup=first))
    await cluster.work()
    cluster.damaged.add(cluster.back_up())
    assert cluster.states() == ["damaged", "damaged", "damaged"]

    cluster.failing = set()
    assert await cluster.work(RETRY_MS) == [WHOLE, "repair"]
    cluster.back_up()
    assert cluster.states() == ["damaged", "verified", "damaged", "new"]
