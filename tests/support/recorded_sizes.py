"""The part of the recorded log with overcommit, and with a VM that has a password and grows."""

from __future__ import annotations

from girginosvm.core.headroom import headroom_for
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.parsing.units import GIB
from girginosvm.features.storage.pool.overcommit_commands import SetMemoryOvercommit, SetPoolOvercommit
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_sizes(log: LogRecorder) -> None:
    """A VM is deleted while it grows. Node and pool end without overcommit."""
    ids = {"image": log.id("image", "tiny"), "network": log.id("network", "default"), "pool": log.id("pool", "default")}
    log.run(SetMemoryOvercommit(node=NODE, percent=150))
    log.run(SetPoolOvercommit(pool=ids["pool"], percent=200))
    vm = log.run(CreateVm(name="growing", node=NODE, memory_mb=1024, password="sealed hash", **ids))["vm"]
    guest = GuestProcessor(model="host", machine_type="pc-q35-7.2", acceleration="kvm", headroom=headroom_for(1, GIB))
    log.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1, processor=guest))
    assert not log.run(ChangeVm(vm=vm, memory_mb=2048))["restart_needed"]
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    log.run(ReportVm(vm=vm, node=NODE, state="gone", observed_generation=3))
    log.run(SetMemoryOvercommit(node=NODE, percent=100))
    log.run(SetPoolOvercommit(pool=ids["pool"], percent=100))
