"""The part of the recorded log with an import that is finished, and one that is cancelled."""

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.file_jobs import DriverResult
from girginosvm.core.converter.guest_jobs import GuestInterface, GuestNetwork
from girginosvm.core.converter.settings import KeptSettings
from girginosvm.core.converter.source import SourceDisk, SourceNic, SourceVm
from girginosvm.core.errors import ErrorInfo
from girginosvm.core.host.host_types import Limits
from girginosvm.features.transfer.host_import import commands as of_host
from girginosvm.features.transfer.vm_import import commands
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.reports import ContinueImport, CreateImport, ReportImport
from girginosvm.features.transfer.vm_import.responses import Trial, TriedInterface
from girginosvm.features.transfer.vm_import.task import ImportOrigin
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder

ORIGIN = ImportOrigin(holder=NODE, ticket="0" * 32, url="proxmox://pve1.invalid/100")
SOURCE = SourceVm(
    platform="proxmox",
    name="old",
    memory_bytes=2**27,
    is_running=True,
    disks=(SourceDisk(name="scsi0", path="/dev/pve/vm-100-disk-0", format="raw", size_bytes=2**20),),
    nics=(SourceNic(network="vmbr0", mac="bc:24:11:00:00:01"),),
)


def record_imports(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return

    def start(**fields) -> tuple[str, dict]:
        choices = ImportChoices(name="imported", node=NODE, pool=log.id("pool", "default"))
        vm = log.run(CreateImport(choices=choices, origin=ORIGIN, source=SOURCE, **fields))["vm"]
        task = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)[0]["created_index"]
        return vm, {"vm": vm, "node": NODE, "task": task}

    for kind in (commands.StartImport, commands.FinishImport, commands.ResumeImport):
        log.expect_refusal("not-looked-up", kind(name="imported"))
    vm, report = start()
    log.run(ReportImport(**report, copied_bytes=100))
    log.run(ContinueImport(vm=vm, is_last=True))
    log.run(ReportImport(**report, request=1, done_disks=1, copied_bytes=1))
    if log.engine.reader.level >= 5:
        nic = GuestInterface(nic=0, source_nic=0, mac=SOURCE.nics[0].mac, name="ens18", is_dhcp=True)
        network = GuestNetwork(state="written", interfaces=(nic,), files=("/etc/udev/rules.d/70-girginosvm-net.rules",))
        log.run(ReportImport(**report, request=1, network=network, ends_network=True))
    log.run(ReportImport(**report, request=1, drivers=DriverResult(has_virtio_disk=True)))
    log.run(ReportTask(**report, result={}))
    log.run(DestroyVm(vm=vm, purge=True))
    log.report_vm(vm, "gone", observed_generation=3)
    kept = KeptSettings(tags=("old",), notes="kept", delete_protection=True, limits=Limits(disk_iops=500))
    vm, report = start(kept=kept, disks=DiskChoice(skipped=("scsi1",))) if log.engine.reader.level >= 4 else start()
    log.run(ReportImport(**report, problem=ErrorInfo("ssh-denied", "refused")))
    log.run(ContinueImport(vm=vm))
    log.run(commands.CancelImport(name=vm))
    log.run(ReportTask(**report, problem_code="cancelled", problem="cancelled"))
    log.report_vm(vm, "gone", observed_generation=2)
    if log.engine.reader.level >= 4:
        _record_host_import(log, *start(wave_size=2, pools=(log.id("pool", "default"),)))


def _record_host_import(log: LogRecorder, vm: str, report: dict) -> None:
    host = "proxmox://pve1.invalid"
    for kind in (of_host.FinishHostImport, of_host.ResumeHostImport):
        log.expect_refusal("not-looked-up", kind(source=host))
    log.run(ReportImport(**report, copied_bytes=100, took_ms=5000))
    interface = TriedInterface(number=0, mac="bc:24:11:00:00:01", result="silent", expected=("192.0.2.9",))
    tried = (interface,) if log.engine.reader.level >= 5 else ()
    for request, result in enumerate(("failed", "unconfirmed", "passed"), 1):
        problem = ErrorInfo("domain-off", "the guest has stopped") if result == "failed" else None
        log.run(commands.TryImport(name=vm))
        trial = Trial(result=result, duration_s=120, problem=problem)
        log.run(ReportImport(**report, request=request, trial=trial, tried=tried))
    log.run(of_host.ContinueHostImport(source=host, kind="finish", origin=ORIGIN))
    log.run(of_host.CancelHostImport(source=host))
    log.run(ReportTask(**report, problem_code="cancelled", problem="cancelled"))
    log.report_vm(vm, "gone", observed_generation=2)
