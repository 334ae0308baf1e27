"""The part of the recorded log about processors and machine types."""

from __future__ import annotations

from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.features.cluster.processor.commands import (
    IgnoreCpuFeatures,
    ReportProcessor,
    ResetDefaultCpuModel,
    SetDefaultCpuModel,
)
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder
from tests.support.processor_records import LATER_QEMU, NEW, OLD
from tests.support.recorded_vm_changes import end_task, settle


def record_processors(log: LogRecorder) -> None:
    log.expect_refusal("cpu-model-unknown", SetDefaultCpuModel(cpu_model="westmere"))
    log.run(ReportProcessor(node=NODE, processor=NEW))
    log.expect_refusal("not-your-row", ReportProcessor(node="n2", processor=NEW))
    log.run(SetDefaultCpuModel(cpu_model="westmere"))
    names = {"image": "tiny", "network": "default", "pool": "default"}
    options = {"node": NODE, **{noun: log.id(noun, name) for noun, name in names.items()}}
    vm = log.run(CreateVm(name="fast", cpu_model="HOST", memory_mb=64, **options))["vm"]
    log.run(ResetDefaultCpuModel())
    settle(log, vm, processor=GuestProcessor(model="host", machine_type="pc-q35-7.1").started_on(NEW))
    log.run(CreateSnapshot(vm=vm, name="wide", memory=True))
    end_task(log, vm, result={"consistency": "memory", "allocated_bytes": 1})
    log.run(ReportProcessor(node=NODE, processor=LATER_QEMU))
    log.run(IgnoreCpuFeatures(features=("avx512f",)))
    log.run(IgnoreCpuFeatures(features=()))
    log.run(ReportProcessor(node=NODE, processor=OLD))
    log.expect_refusal("cpu-incompatible", RevertSnapshot(vm=vm, snapshot="wide"))
    log.expect_refusal("machine-type-unknown", ChangeVm(vm=vm, machine_type="pc-q35-1.0"))
    log.run(ChangeVm(vm=vm, cpu_model="haswell-notsx", machine_type="latest", nested=True))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    settle(log, vm, "gone")
