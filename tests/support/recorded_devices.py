"""The part of the recorded log in which a VM gets a device of its host, which then changes its address."""

from __future__ import annotations

from girginosvm.core.passthrough import HostDevice
from girginosvm.features.vm.passthrough.commands import AddVmDevice, RemoveVmDevice, ReportHostDevices
from girginosvm.features.vm.passthrough.mappings import ChangeDeviceMapping, CreateDeviceMapping, RemoveDeviceMapping
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def report_gpu(address: str, sequence: int = 0) -> ReportHostDevices:
    gpu = HostDevice(address=address, kind="pci", hardware_id="10de:2235", iommu_group=1)
    return ReportHostDevices(node=NODE, devices=(gpu,), sequence=sequence)


def record_devices(log: LogRecorder) -> None:
    if log.engine.reader.level < 4:
        return
    names = {"image": "tiny", "network": "default", "pool": "default"}
    place = {noun: log.id(noun, name) for noun, name in names.items()}
    vm = log.run(CreateVm(name="renders", node=NODE, memory_mb=128, start=False, **place))["vm"]
    log.report_vm(vm, "stopped", observed_generation=1)
    log.run(report_gpu("0000:41:00.0"))
    log.run(CreateDeviceMapping(name="gpu", hardware_id="10de:2235"))
    log.run(AddVmDevice(vm=vm, mapping="gpu"))
    log.expect_refusal("host-device-short", AddVmDevice(vm=vm, mapping="gpu"))
    log.run(report_gpu("0000:42:00.0"))
    log.run(ChangeDeviceMapping(mapping="gpu", only=()))
    log.run(RemoveVmDevice(vm=vm, device="gpu"))
    log.run(RemoveDeviceMapping(mapping="gpu"))
    log.run(DestroyVm(vm=vm, purge=True, force=True))
    log.report_vm(vm, "gone", observed_generation=2)
