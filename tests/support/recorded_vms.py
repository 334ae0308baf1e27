"""The part of the recorded log about the life of VMs, and about unmanaged ones."""

from __future__ import annotations

from typing import Any

import msgspec

from girginosvm.core.host.host_types import DiskSpec, ObservedDomain, ObservedNic, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import message
from girginosvm.features.cluster.operation.commands import FailOperation
from girginosvm.features.network.network.commands import RemoveNetwork
from girginosvm.features.storage.image.commands import RemoveImage
from girginosvm.features.storage.pool.commands import (
    DeleteDisk,
    ForgetDisk,
    ImportDisk,
    RemovePool,
    ReportDisk,
)
from girginosvm.features.vm.vm.adopted_disks import AdoptedDisk, ReportAdoptedVm
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.power import RebootVm, StartVm, StopVm
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.reports import ReportDiskSizes, ReportUnmanagedVms, ReportVm
from tests.support.feature_engine import NODE
from tests.support.log_recorder import ADA, LogRecorder

TAGS = tuple("abcdefgh")


def record_vms(log: LogRecorder) -> None:
    create_web = new_vm(log, disk_gb=10, ssh_keys=("ssh-ed25519 AAAA ada",), tags=TAGS)
    web = log.run(create_web, actor=ADA, key="web")["vm"]
    assert log.run(create_web, actor=ADA, key="web")
    log.expect_refusal("name-taken", new_vm(log))
    log.expect_refusal("disk-too-small", new_vm(log, name="small", image=log.id("image", "debian"), disk_gb=1))
    log.expect_refusal("memory-short", new_vm(log, name="huge", memory_mb=1024 * 1024))
    log.expect_refusal("pool-full", new_vm(log, name="wide", disk_gb=60000))
    log.expect_refusal(
        "address-outside", new_vm(log, name="far", network=log.id("network", "office"), address="198.51.100.1")
    )
    for n in range(5):
        log.run(new_vm(log, name=f"office{n}", network=log.id("network", "office"), full_copy=n == 4))
    log.expect_refusal("addresses-exhausted", new_vm(log, name="office5", network=log.id("network", "office")))
    log.report_vm(web, "stopped", step="building its disk")
    log.report_vm(web, "stopped", step="bridge br0 is not ready", step_message=message("step.bridge", bridge="br0"))
    log.report_vm(web, "running", reason="booted", observed_generation=1, acceleration="tcg")
    log.report_vm(web, "running", reason="booted", observed_generation=1, acceleration="tcg", agent=True)
    versions = tuple(log.engine.reader.row_version(table, column, web) for table, column in ShowVm.etag_rows)
    log.expect_refusal("report-late", ReportVm(vm=web, node=NODE, state="stopped", sequence=1))
    log.run(RebootVm(vm=web), actor=ADA, seen=versions)
    log.expect_refusal("etag-mismatch", RebootVm(vm=web), actor=ADA, seen=versions)
    log.report_vm(web, "running", observed_generation=2, reboots=1)
    log.run(StopVm(vm=web, force=True, after_s=30))
    operation = log.run(StartVm(vm=web))["operation"]
    log.run(FailOperation(operation=operation), actor=ADA)
    log.report_vm(web, "crashed", problem_code="qemu-died", problem="QEMU was killed", failed_generation=4)
    log.expect_refusal("vm-running", DestroyVm(vm=web))
    log.run(StopVm(vm=web, graceful=True))
    log.expect_refusal("vm-off", RebootVm(vm=web))
    log.expect_refusal("image-in-use", RemoveImage(image=log.id("image", "tiny")))
    _record_vm_removal(log, web)


def _record_retained_disks(log: LogRecorder) -> None:
    vm = log.id("vm", "office1")
    log.run(DestroyVm(vm=vm, force=True))
    log.report_vm(vm, "gone", observed_generation=2)
    disk = log.engine.rows("SELECT id FROM disk_kept")[0]["id"]
    for problem in ("volume-failed", ""):
        log.run(DeleteDisk(disk=disk), actor=ADA)
        log.expect_refusal("disk-deleting", ForgetDisk(disk=disk))
        log.run(ReportDisk(disk=disk, node=NODE, problem_code=problem, problem="Input/output error" if problem else ""))
    log.run(ReportDisk(disk=disk, node=NODE))
    kept = ImportDisk(
        node=NODE, path="/srv/fast/old.qcow2", pool="fast", size_bytes=GIB, image="", vm_name="old", at_ms=1
    )
    log.run(kept)
    log.expect_refusal("disk-brought", kept)


def _record_vm_removal(log: LogRecorder, web: str) -> None:
    log.run(DestroyVm(vm=web, force=True))
    log.expect_refusal("vm-doomed", StartVm(vm=web))
    log.report_vm(web, "gone", observed_generation=6)
    log.expect_refusal("vm-missing", StartVm(vm=web))
    kept = log.engine.rows("SELECT id FROM disk_kept")[0]["id"]
    log.run(ForgetDisk(disk=kept), actor=ADA)
    log.expect_refusal("disk-missing", ForgetDisk(disk=kept))
    _record_retained_disks(log)
    purged = log.id("vm", "office0")
    log.run(DestroyVm(vm=purged, purge=True, force=True))
    log.report_vm(purged, "gone", observed_generation=2)
    log.expect_refusal("network-in-use", RemoveNetwork(network=log.id("network", "office")))
    log.expect_refusal("pool-in-use", RemovePool(pool=log.id("pool", "default")))


def record_unmanaged_vms(log: LogRecorder) -> None:
    unmanaged = ObservedDomain(
        id="11111111-2222-4333-8444-555555555555",
        name="mail",
        managed=False,
        power=PowerState.RUNNING,
        vcpu=2,
        memory_bytes=GIB,
        disks=(DiskSpec("/srv/mail.qcow2", "qcow2", "vda"),),
        nics=(ObservedNic("52:54:00:aa:bb:cc", "virbr7", "vnet3"),),
    )
    log.run(ReportUnmanagedVms(node=NODE, domains=(unmanaged,)))
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged,)), node="n2")
    log.expect_refusal("foreign-missing", AdoptVm(vm="99999999-2222-4333-8444-555555555555"))
    log.expect_refusal("foreign-twice", AdoptVm(vm=unmanaged.id))
    log.run(AdoptVm(vm=unmanaged.id, name="post", node=NODE), actor=ADA)
    log.expect_refusal("vm-exists", AdoptVm(vm=unmanaged.id, name="copy"))
    log.run(ReportDiskSizes(vm=unmanaged.id, node=NODE, sizes=((0, 5 * GIB),)))
    log.run(ReportUnmanagedVms(node=NODE, domains=()))
    managed = msgspec.structs.replace(
        unmanaged,
        id="22222222-2222-4333-8444-555555555555",
        name="back-22222222",
        managed=True,
        generation=7,
        disks=(DiskSpec("/srv/back.qcow2", "qcow2", "vda"),),
        nics=(),
    )
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged, managed)), node="n2")
    log.run(AdoptVm(vm=managed.id, name="back"), actor=ADA)
    disk = AdoptedDisk(number=0, size_bytes=GIB, pool=log.id("pool", "default"), path="/srv/back.qcow2")
    for options in (None, VmOptions(instance=1)):
        log.run(ReportAdoptedVm(vm=managed.id, node="n2", disks=(disk,), options=options), node="n2")
    log.run(ReportUnmanagedVms(node="n2", domains=(unmanaged,)), node="n2")


def new_vm(log: LogRecorder, **fields: Any) -> CreateVm:
    options = {"name": "web01"} | fields
    for noun, name in (("image", "tiny"), ("network", "default"), ("pool", "default")):
        rows = log.engine.rows(f"SELECT id FROM {noun} WHERE name = ?", name)
        options.setdefault(noun, rows[0]["id"] if rows else "none")
    return CreateVm(**options)
