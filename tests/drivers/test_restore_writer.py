"""The job of a restore fills real volumes. Their content is compared with the original, and with what restic reads."""

from __future__ import annotations

import asyncio
import hashlib
import subprocess
from pathlib import Path

import pytest

from girginosvm.core.backup.destinations import DestinationSpec, RepositorySpec
from girginosvm.core.backup.restores import RestoreDisks, TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.daemon.worker.jobs.restore import restore_disks
from girginosvm.hypervisor.storage.directory_pool import DirectoryVolumes
from tests.support.repositories import MIB, PASSWORD, MemoryDisk, directory_store, open_repository, restic

pytestmark = [pytest.mark.host, pytest.mark.parametrize("disk_format", ["qcow2", "raw"])]

DISKS = {"disk0.raw": MemoryDisk(16 * MIB), "disk2.raw": MemoryDisk(5 * MIB + 512, seed=2)}


def prepare(share: Path, pool: Path, disk_format: str) -> RestoreDisks:
    """Make a backup in ``share``, and return the job that restores it into new volumes."""
    summary = open_repository(directory_store(share)).write_snapshot(DISKS, {"vm.json": b"{}"})
    disks = tuple(
        TargetDisk(name=name, path=f"{pool}/{name}.{disk_format}", format=disk_format, size_bytes=disk.size_bytes)
        for name, disk in DISKS.items()
    )
    for disk in disks:
        spec = VolumeSpec(path=disk.path, format=disk_format, size_bytes=disk.size_bytes, pool=str(pool))
        asyncio.run(DirectoryVolumes().ensure(spec))
    destination = DestinationSpec(id="", name="nas", kind="local", path=str(share))
    repository = RepositorySpec(destination, "repository", PASSWORD)
    return RestoreDisks(repository=repository, snapshot=summary.snapshot_id, disks=disks, files=("vm.json", "absent"))


def checksum(disk: TargetDisk) -> str:
    raw = Path(f"{disk.path}.copy")
    subprocess.run(["qemu-img", "convert", "-f", disk.format, "-O", "raw", disk.path, raw], check=True)
    return hashlib.sha256(raw.read_bytes()).hexdigest()


def test_volumes_get_the_disks_and_no_space_for_zeros(tmp_path: Path, disk_format: str) -> None:
    job, reports = prepare(tmp_path, tmp_path, disk_format), []
    assert restore_disks(job, lambda *report: reports.append(report)) == {"vm.json": b"{}"}
    for disk in job.disks:
        by_restic = restic(directory_store(tmp_path), "dump", job.snapshot, f"/{disk.name}")
        assert checksum(disk) == DISKS[disk.name].checksum == hashlib.sha256(by_restic).hexdigest()
    assert Path(job.disks[0].path).stat().st_blocks * 512 < 13 * MIB
    assert reports == sorted(reports)
    assert reports[-1] == (16 * MIB + 512,) * 2


def test_pool_that_runs_full_is_named(tmp_path: Path, disk_format: str) -> None:
    (pool := tmp_path / "pool").mkdir()
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", pool], check=True)
    try:
        job = prepare(tmp_path, pool, disk_format)
        with pytest.raises(HostError, match=str(pool)) as caught:
            restore_disks(job, lambda *_: None)
    finally:
        subprocess.run(["umount", pool], check=True)  # fails if qemu-nbd still runs
    assert caught.value.code == "disk-full"


def test_file_system_without_direct_writes_gets_the_disks(tmp_path: Path, disk_format: str) -> None:
    (pool := tmp_path / "pool").mkdir()
    subprocess.run(["mount", "-t", "ramfs", "ramfs", pool], check=True)
    try:
        job = prepare(tmp_path, pool, disk_format)
        restore_disks(job, lambda *_: None)
        assert [checksum(disk) for disk in job.disks] == [disk.checksum for disk in DISKS.values()]
    finally:
        subprocess.run(["umount", pool], check=True)


def test_volume_that_is_missing_is_not_created(tmp_path: Path, disk_format: str) -> None:
    job = prepare(tmp_path, tmp_path, disk_format)
    Path(job.disks[0].path).unlink()
    with pytest.raises(HostError, match="No such file"):
        restore_disks(job, lambda *_: None)
    assert not Path(job.disks[0].path).exists()
