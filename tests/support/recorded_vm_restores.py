"""The part of the recorded log in which a deleted VM is restored, restored again in place, and copied in vain."""

from __future__ import annotations

from typing import Any

from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.backup.vm_restore.replication import ReplicateRestoredVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_vm_restores(log: LogRecorder, backup: str) -> None:
    def begin(**options: Any) -> dict[str, Any]:
        vm = log.run(RestoreBackup(backup=backup, **options))["vm"]
        (task,) = log.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", vm)
        return {"vm": vm, "node": NODE, **task}

    def confirm(vm: str, state: str) -> None:
        log.report_vm(vm, state, observed_generation=get_vm(log.engine.reader, vm).generation)

    log.expect_refusal("vm-missing", RestoreBackup(backup=backup, replace=True))
    for options in ({"start": True, "node": NODE}, {"replace": True, "disks": (0,)}):
        task = begin(**options)
        log.run(ReportRestoredDisks(**task, user_data="sealed:1:x"))
        log.run(ReportTask(**task, result={}))
        confirm(vm := task["vm"], "running")
    log.run(ReplicateRestoredVm(vm=vm, node=NODE, secret="sealed:1:x"))
    log.expect_refusal("name-taken", RestoreBackup(backup=backup))
    copy = begin(name="saved-copy", node=NODE)
    log.run(ReportTask(**copy, problem_code="backup-damaged", problem="a chunk is missing"))
    live = begin(name="live-copy", node=NODE, live=True)
    log.run(ReportRestoredDisks(**live, user_data="sealed:1:x"))
    log.run(ReportTask(**live, problem_code="volume-failed", problem="the task is started again"))
    log.expect_refusal("vm-busy", DestroyVm(vm=live["vm"], force=True))
    for each in (live["vm"], vm):
        log.run(DestroyVm(vm=each, purge=True, force=True))
    for each in (copy["vm"], live["vm"], vm):
        confirm(each, "gone")
