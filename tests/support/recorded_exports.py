"""The part of the recorded log with images and exports of a VM, and files in the iso directory."""

from girginosvm.features.storage.image.iso_files import ReportIsoFile
from girginosvm.features.storage.image.local_images import ImageFile
from girginosvm.features.storage.image.ownership import ChangeImage
from girginosvm.features.transfer.vm_export import commands
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_exports(log: LogRecorder) -> None:
    if log.engine.reader.level < 3:
        return
    names = {"image": "tiny", "network": "default", "pool": "default"}
    vm = log.run(CreateVm(name="model", node=NODE, **{noun: log.id(noun, name) for noun, name in names.items()}))["vm"]
    log.report_vm(vm, "running", observed_generation=1)

    def complete(**result: int | str) -> None:
        task = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)[0]["created_index"]
        log.run(ReportTask(vm=vm, node=NODE, task=task, result=result))

    image = log.run(commands.CreateImage(name="model", vm=vm))["image"]
    complete(sha256="1" * 64, size_bytes=1, virtual_bytes=1024)
    log.run(ChangeImage(image=image, name="template", os="windows", disk_bus="sata"))
    export = log.run(commands.ExportVm(vm=vm))["export"]
    complete(size_bytes=1, consistency="frozen")
    log.run(commands.RecordExportDownload(export=export))
    log.run(commands.ExpireExport(export=export))  # too early
    log.run(commands.RemoveExport(export=export))
    log.run(DestroyVm(vm=vm, force=True, purge=True))
    log.report_vm(vm, "gone", observed_generation=2)
    log.run(ReportIsoFile(node=NODE, file="Live CD.iso", stamp="0", problem="the file is incomplete"))
    for digit in "12":
        file = ImageFile(f"00000000-0000-4000-8000-00000000000{digit}", digit * 64, 1, 2048)
        log.run(ReportIsoFile(node=NODE, file="Live CD.iso", stamp=digit, image=file))
    log.run(ReportIsoFile(node=NODE, file="Live CD.iso"))
