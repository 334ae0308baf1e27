"""The part of the recorded log that changes a VM: devices, snapshots, repairs and schedules."""

from __future__ import annotations

from typing import Any

from girginosvm.core.action import Command
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.batch.cancellation import CancelOperation
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.image.commands import RecordImage, RemoveImage
from girginosvm.features.storage.pool.commands import ReportDisk
from girginosvm.features.vm.console.requests import RecordConsole
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk, GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.interface.commands import (
    AddVmAddress,
    ChangeInterface,
    CommitInterfaceChange,
    RemoveVmAddress,
)
from girginosvm.features.vm.migration.commands import MoveDisk
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportLeftover
from girginosvm.features.vm.repair.access import AddSshKeys, SetGuestPassword
from girginosvm.features.vm.repair.cloud_init import SetUserData
from girginosvm.features.vm.repair.guest_command import RecordGuestCommand
from girginosvm.features.vm.repair.network_reset import ResetNetwork
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.schedule.commands import AddSchedule, RemoveSchedule, RunSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder

SNAPSHOT = {"consistency": "frozen", "allocated_bytes": 1 << 20}


def record_vm_changes(log: LogRecorder) -> None:
    names = {"image": "tiny", "network": "default", "pool": "default"}
    vm = log.run(CreateVm(name="changed", node=NODE, **{noun: log.id(noun, name) for noun, name in names.items()}))[
        "vm"
    ]
    log.expect_refusal("vm-busy", AddDisk(vm=vm, size_gb=1))
    settle(log, vm)
    log.run(RecordConsole(vm=vm, node=NODE, user="ada@example.org", kind="serial"))
    log.run(RecordConsole(vm=vm, node=NODE, user="ada@example.org", kind="vnc"))
    for record in (_record_settings, _record_devices, _record_repairs, _record_snapshots):
        record(log, vm)
    _record_cancellation(log, vm)
    _record_schedules(log, vm)
    for each in (vm, log.id("vm", "copy"), log.id("vm", "half")):
        log.run(DestroyVm(vm=each, force=True, purge=True))
        settle(log, each, "gone")
    for disk in log.engine.rows("SELECT id FROM disk_kept WHERE vm_name = 'renamed' ORDER BY id"):
        log.run(ReportDisk(disk=disk["id"], node=NODE))
    log.run(RemoveImage(image=log.id("image", "rescue")))


def settle(log: LogRecorder, vm: str, state: str = "running", **fields: Any) -> None:
    (row,) = log.engine.rows("SELECT generation, reboots FROM vm WHERE id = ?", vm)
    log.report_vm(vm, state, observed_generation=row["generation"], reboots=row["reboots"], agent=True, **fields)


def end_task(log: LogRecorder, vm: str, **outcome: Any) -> None:
    (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    begin = ReportTask(vm=vm, node=NODE, task=task["created_index"])
    log.run(begin)
    log.run(ReportTask(vm=vm, node=NODE, task=task["created_index"], **outcome or {"result": SNAPSHOT}))
    log.expect_refusal("generation-stale", begin)
    settle(log, vm)


def _do(log: LogRecorder, command: Command, **outcome: Any) -> None:
    log.run(command)
    end_task(log, command.vm, **outcome)


def _record_settings(log: LogRecorder, vm: str) -> None:
    log.run(ChangeVm(vm=vm, name="renamed", tags=("a",), notes="note"))
    log.expect_refusal("memory-short", ChangeVm(vm=vm, memory_mb=1024 * 1024))
    log.run(ChangeVm(vm=vm, vcpu=2, memory_mb=512))
    settle(log, vm, lacks="size")
    log.expect_refusal("iso-missing", ChangeVm(vm=vm, iso=log.id("image", "tiny")))
    facts = {"source": "upload", "sha256": "0" * 64, "size_bytes": 1, "virtual_bytes": 1, "format": "qcow2"}
    iso = log.run(RecordImage(name="rescue", node=NODE, state="ready", iso=True, **facts))["image"]
    _do(log, ChangeVm(vm=vm, iso=iso, boot="iso", disk_iops=100))
    log.expect_refusal("image-in-use", RemoveImage(image=iso))
    _do(log, ChangeVm(vm=vm, iso=""))


def _record_devices(log: LogRecorder, vm: str) -> None:
    log.expect_refusal("pool-full", AddDisk(vm=vm, size_gb=60000))
    _do(
        log,
        AddDisk(vm=vm, size_gb=1),
        problem_code="volume-failed",
        problem="no space",
        problem_message=phrase("no space"),
    )
    _do(log, AddDisk(vm=vm, size_gb=1))
    _do(log, GrowDisk(vm=vm, number=1, size_gb=2))
    log.expect_refusal("disk-too-small", GrowDisk(vm=vm, number=1, size_gb=1))
    _record_disk_move(log, vm)
    log.expect_refusal("disk-unsupported", DetachDisk(vm=vm, number=0))
    _do(log, DetachDisk(vm=vm, number=1, purge=True))
    _do(log, AddInterface(vm=vm, network=log.id("network", "default")))
    _record_interface_changes(log, vm)
    _do(log, RemoveInterface(vm=vm, number=1))
    log.expect_refusal("interface-missing", RemoveInterface(vm=vm, number=1))


def _record_disk_move(log: LogRecorder, vm: str) -> None:
    (row,) = log.engine.rows("SELECT generation FROM vm WHERE id = ?", vm)
    log.run(MoveDisk(vm=vm, number=1, pool=log.id("pool", "fast")))
    log.run(CompleteMigration(vm=vm, node=NODE, generation=row["generation"]))
    settle(log, vm)
    log.run(ReportLeftover(vm=vm, node=NODE, generation=row["generation"]))


def _record_interface_changes(log: LogRecorder, vm: str) -> None:
    address = log.run(AddVmAddress(vm=vm, number=1))["address"]
    end_task(log, vm)
    log.expect_refusal("mac-invalid", ChangeInterface(vm=vm, mac="01:00:5e:00:00:01"))
    change = ChangeInterface(vm=vm, number=1, address="auto", mac="0050.5600.0102", connected=False, reset_network=True)
    for command in (change, RemoveVmAddress(vm=vm, address=address)):
        log.run(command)
        (task,) = log.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
        log.run(CommitInterfaceChange(vm=vm, node=NODE, task=task["created_index"]))
        end_task(log, vm)


def _record_repairs(log: LogRecorder, vm: str) -> None:
    _do(log, AddSshKeys(vm=vm, keys="ssh-ed25519 AAAA ada"))
    _do(log, SetGuestPassword(vm=vm, password="sealed"))
    log.run(RecordGuestCommand(vm=vm, node=NODE, user="ada@example.org", program="uptime"))
    log.run(SetUserData(vm=vm, user_data="sealed"))
    log.expect_refusal("confirm-missing", RebuildVm(vm=vm))
    _do(log, RebuildVm(vm=vm, confirm=True, purge=True))
    _do(log, ResetNetwork(vm=vm, snapshot=True))


def _record_snapshots(log: LogRecorder, vm: str) -> None:
    _do(log, CreateSnapshot(vm=vm, name="one", memory=True))
    log.expect_refusal("snapshot-exists", CreateSnapshot(vm=vm, name="one"))
    _do(log, RevertSnapshot(vm=vm, snapshot="one"))
    _do(log, CloneVm(vm=vm, name="copy", snapshot="one"))
    _do(log, AddDisk(vm=vm, size_gb=1))
    _do(log, CreateSnapshot(vm=vm, name="two"), result={**SNAPSHOT, "disk1_bytes": 1})
    _do(log, GrowDisk(vm=vm, number=1, size_gb=2))
    _do(log, DetachDisk(vm=vm, number=1, purge=True))
    _do(log, DeleteSnapshot(vm=vm, snapshot="two"))
    _do(log, CloneVm(vm=vm, name="half"), problem_code="program-failed", problem="qemu-img failed")
    _do(log, DeleteSnapshot(vm=vm, snapshot="one"))
    log.expect_refusal("snapshot-missing", RevertSnapshot(vm=vm, snapshot="one"))


def _record_cancellation(log: LogRecorder, vm: str) -> None:
    cancel = CancelOperation(operation=log.run(CreateSnapshot(vm=vm, name="unwanted"))["operation"])
    log.run(cancel)
    end_task(log, vm, problem_code="cancelled", problem="cancelled by ada", has_leftovers=True)
    log.expect_refusal("not-cancellable", cancel)


def _record_schedules(log: LogRecorder, vm: str) -> None:
    log.expect_refusal("schedule-invalid", AddSchedule(vm=vm, what="stop", cron="0 0 30 2 *"))
    schedule = log.run(AddSchedule(vm=vm, what="snapshot", cron="* * * * *", keep=1))["schedule"]
    run = RunSchedule(schedule=schedule, node=NODE)
    for tasks in (1, 2):  # the second snapshot replaces the first one
        log.advance_time(60_000)
        assert [log.run(run)["result"] for _ in range(2)] == ["done", "not-due"]
        for _ in range(tasks):
            end_task(log, vm)
    _do(log, CreateSnapshot(vm=vm, name=_name_of_next_snapshot(log)))
    assert log.run(run)["result"] == "refused"
    log.advance_time(3_600_000)
    assert log.run(run)["result"] == "missed"
    log.run(RemoveSchedule(schedule=schedule))
    zone = "Europe/Berlin CET-1CEST,M3.5.0,M10.5.0/3" if log.engine.reader.level >= 5 else ""
    reboot = log.run(AddSchedule(vm=vm, what="reboot", cron="* * * * *", schedule_zone=zone))["schedule"]
    log.advance_time(60_000)
    assert log.run(RunSchedule(schedule=reboot, node=NODE))["result"] == "done"


def _name_of_next_snapshot(log: LogRecorder) -> str:
    rest_ms = 1000 - log.engine.now_ms % 1000
    log.advance_time(60_000 + rest_ms)  # the next entries are in one second
    return rfc3339(log.engine.now_ms + 60_000 + rest_ms)[:19].replace(":", "-").replace("T", "_")
