"""The parts of a scan that QEMU's disks cannot show, and the ways in which the agent gets one."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.disk_types import IoError, ScanOrder
from girginosvm.hypervisor.disks import block_devices, driver, places
from girginosvm.hypervisor.disks.kernel_log import parse_io_errors


def write_attributes(sysfs: Path, device: str, attributes: dict[str, str]) -> None:
    for name, text in attributes.items():
        file = sysfs / "block" / device / name
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_text(f"{text}\n", encoding="latin-1")


def test_only_failed_reads_and_writes_that_the_kernel_has_logged_count() -> None:
    tail = "flags 0x0 phys_seg 1 prio class 0\n"
    records = [
        f"3,10,1000000,-;I/O error, dev sdb, sector 2064 op 0x1:(WRITE) {tail}",
        f"3,11,2000000,-,caller=T7;critical medium error, dev nvme0c1n2, sector 8 op 0x0:(READ) {tail}",
        f"3,12,2000000,-;critical target error, dev sda, sector 8 op 0x3:(DISCARD) {tail}",
        f"3,13,2000000,-;operation not supported error, dev sda, sector 8 op 0x9:(WRITE_ZEROES) {tail}",
        f"11,14,2000000,-;I/O error, dev sdc, sector 8 op 0x0:(READ) {tail}",
        "3,15,2000000,-;Buffer I/O error on dev dm-3, logical block 0, async page read\n",
    ]
    assert parse_io_errors(records, 5_000_000) == [IoError(10, "sdb", 4000), IoError(11, "nvme0n2", 3000)]


def test_disks_get_their_kind_and_a_key_of_their_own(tmp_path: Path) -> None:
    sas = {"size": "8", "device/vendor": "SEAGATE ", "device/model": "ST4000NM0023", "queue/rotational": "1"}
    write_attributes(tmp_path, "sda", {**sas, "device/vpd_pg80": "\0\x80\0\x2a  Z1Z0", "device/state": "offline"})
    for name in ("sdb", "sdc"):
        write_attributes(tmp_path, name, {"size": "8", "device/wwid": "naa.6001", "device/vendor": "ATA"})
    write_attributes(tmp_path, "sdd", {"size": "8", "device/vendor": "VMware", "device/model": "Disk \x1b[2J"})
    write_attributes(tmp_path, "sde", {"size": "0"})
    for name in ("loop0", "sr0", "zram0", "nvme0c0n1"):
        write_attributes(tmp_path, name, {"size": "8"})
    assert [(disk.key, disk.model, disk.media, disk.is_offline) for disk in block_devices.list_disks(tmp_path)] == [
        ("Z1Z0", "SEAGATE ST4000NM0023", "hdd", True),
        ("sdb naa.6001", "", "ssd", False),
        ("sdc naa.6001", "", "ssd", False),
        ("sdd", "VMware Disk [2J", "virtual", False),
    ]
    assert [block_devices.protocol_of(name, tmp_path) for name in ("sda", "sdb")] == ["", "sat"]


@pytest.mark.parametrize(
    ("attributes", "expected"),
    [
        ({"level": "raid6", "degraded": "2", "sync_action": "recover"}, [(False, True)]),
        ({"level": "raid5", "degraded": "2"}, [(True, False)]),
        ({"level": "raid0", "array_state": "broken"}, [(True, False)]),
        ({"level": "raid1", "degraded": "0", "sync_action": "check"}, [(False, False)]),
        ({"array_state": "inactive", "metadata_version": "external:imsm"}, []),
    ],
)
def test_array_has_failed_when_its_level_cannot_lose_so_many(tmp_path: Path, attributes: Any, expected: Any) -> None:
    write_attributes(tmp_path, "md0/md", {"raid_disks": "4", "dev-sda/state": "in_sync", **attributes})
    assert [(array.has_failed, array.is_rebuilding) for array in block_devices.list_arrays(tmp_path)] == expected


async def test_file_system_that_hangs_is_an_error(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    answers, usage = threading.Event(), os.statvfs(tmp_path)
    monkeypatch.setattr(os, "statvfs", lambda _: answers.wait() and usage)
    place = await places.examine(str(tmp_path), places.read_mounts(), 0.05, is_pool=True)
    answers.set()
    await asyncio.gather(*asyncio.all_tasks() - {asyncio.current_task()})
    assert (place.space, place.error) == (None, "no answer within 0.05 s")


async def test_child_process_scans_without_systemd(tmp_path: Path) -> None:
    paths = (str(tmp_path), str(tmp_path / "missing"))
    scan = await driver.HostDisks(tmp_path).scan(ScanOrder(paths))
    usage = os.statvfs(tmp_path)
    assert scan.places[paths[0]].space.capacity_bytes == usage.f_blocks * usage.f_frsize
    assert scan.places[paths[1]].error == "No such file or directory"


@pytest.mark.parametrize(
    ("answer", "error"), [(b'{"boot_id":"7"}\n', ""), (b'{"boo', "without a result"), (b"", "0.1 s")]
)
async def test_service_is_asked_if_its_socket_exists(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, answer: bytes, error: str
) -> None:
    writers = []

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writers.append(writer)
        await reader.read()
        writer.write(answer)
        if answer and error:
            writer.close()

    monkeypatch.chdir(tmp_path)  # the path of a socket is short
    monkeypatch.setattr(driver, "TIMEOUT_S", 30 if answer else 0.1)
    server = await asyncio.start_unix_server(serve, driver.SOCKET_NAME)
    try:
        if error:
            with pytest.raises(HostError, match=error):
                await driver.HostDisks(Path()).scan(ScanOrder())
        else:
            assert (await driver.HostDisks(Path()).scan(ScanOrder())).boot_id == "7"
    finally:
        for closable in (server, *writers):
            closable.close()


def test_scan_ends_quietly_if_the_agent_no_longer_waits_for_it(tmp_path: Path) -> None:
    without_disks = (
        "import sys; from girginosvm.hypervisor.disks import scan; "
        "scan.block_devices.list_disks = scan.kernel_log.read_io_errors = list; scan.main(sys.argv[1:])"
    )
    reading, writing = os.pipe()
    os.close(reading)
    with open(writing, "wb") as output:
        command = [sys.executable, "-c", without_disks, str(tmp_path)]
        ended = subprocess.run(command, input=b"{}", stdout=output, stderr=subprocess.PIPE, timeout=60, check=False)
    assert (ended.returncode, ended.stderr) == (0, b"")
