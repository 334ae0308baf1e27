"""The part of the recorded log in which the acceptance test fails, is cancelled, and passes."""

from __future__ import annotations

from girginosvm.features.administration.cluster_selftest import commands, reports
from girginosvm.features.administration.cluster_selftest.leftovers import deletions
from girginosvm.features.administration.cluster_selftest.progress import CLEANING_MS, SILENCE_MS
from girginosvm.features.administration.cluster_selftest.records import Step
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder

_BEGIN = commands.BeginClusterSelftest(sha256="5" * 64, size_bytes=1000)


def record_selftest(log: LogRecorder, destination: str, backup: str) -> None:
    if log.engine.reader.level < 4:
        return
    log.expect_refusal("not-looked-up", commands.StartClusterSelftest())
    part = {"run": log.run(_BEGIN)["run"], "node": NODE}
    log.expect_refusal("selftest-running", _BEGIN)
    log.run(reports.ReportSelftestStep(**part, number=0, step=Step(kind="create", state="running", subject="default")))
    place = {"target": NODE, "pool": log.id("pool", "default"), "network": log.id("network", "default")}
    create = reports.CreateSelftestVm(**part, **place, destination=destination)
    vm = log.run(create)["vm"]
    copy = log.run(reports.RestoreSelftestBackup(**part, target=NODE, backup=backup))["vm"]
    (task,) = log.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", copy)
    log.run(ReportTask(**task, vm=copy, node=NODE, problem_code="destination-failed", problem="it is away"))
    log.run(reports.EndSelftestPart(**part, is_interrupted=True))
    log.expect_refusal("overtaken", create)
    log.advance_time(SILENCE_MS + CLEANING_MS)
    log.run(reports.AdvanceClusterSelftest())
    _delete(log)
    for each in (vm, copy):
        log.report_vm(each, "gone", observed_generation=3)
    log.run(reports.ForgetSelftestRepository(id=vm))
    _clean_up(log)
    log.run(_BEGIN)
    log.run(commands.CancelClusterSelftest())
    _clean_up(log)
    assert log.engine.rows("SELECT state FROM selftest_run") == [{"state": "incomplete"}]
    run = log.run(_BEGIN)["run"]
    for row in log.engine.rows("SELECT node FROM selftest_part ORDER BY node"):
        log.run(reports.EndSelftestPart(run=run, **row), node=row["node"])
    _clean_up(log)
    assert log.engine.rows("SELECT state FROM selftest_run") == [{"state": "passed"}]


def _delete(log: LogRecorder) -> None:
    for command in deletions(log.engine.reader).values():
        log.run(command)


def _clean_up(log: LogRecorder) -> None:
    _delete(log)
    sql = "SELECT id AS image, image_gone.node FROM image_gone JOIN selftest_object USING (id) ORDER BY id, 2"
    for row in log.engine.rows(sql):
        log.run(ReportImage(**row, state="gone"), node=row["node"])
    log.run(reports.AdvanceClusterSelftest())
    assert log.engine.rows("SELECT * FROM selftest_object") == []
