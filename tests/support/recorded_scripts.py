"""The part of the recorded log in which root runs `ovmf-refresh`."""

from __future__ import annotations

import msgspec

from girginosvm.features.administration.event.script_commands import RecordScriptRun
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.vm.repair.uefi_reset import ResetUefi
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import FACTS, NODE
from tests.support.log_recorder import LogRecorder
from tests.support.node_records import create_vm
from tests.support.recorded_vm_changes import settle


def record_scripts(log: LogRecorder) -> None:
    """A stopped VM gets new UEFI variables, and then its old ones."""
    (name,) = (row["name"] for row in log.engine.rows("SELECT name FROM node WHERE id = ?", NODE))
    log.run(RecordScriptRun(name="ovmf-refresh", node_name=name))
    log.run(ReportNode(node=NODE, name=name, facts=msgspec.structs.replace(FACTS, firmwares=("bios", "uefi"))))
    vm = create_vm(log.engine, "refreshed", firmware="uefi", memory_mb=64, node=NODE)["vm"]
    settle(log, vm)
    log.expect_refusal("uefi-reset-refused", ResetUefi(vm=vm))
    log.run(StopVm(vm=vm))
    settle(log, vm, "stopped")
    for undo in (False, True):
        log.run(ResetUefi(vm=vm, undo=undo))
        (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
        log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], result={}))
        settle(log, vm, "stopped")
    log.run(RecordScriptRun(name="ovmf-refresh", node_name=name, exit_code=0))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    settle(log, vm, "gone")
