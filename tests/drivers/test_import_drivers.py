"""Drivers reach a copied disk completely or not at all. Workers, overlays and QEMU's programs are real."""

from __future__ import annotations

import contextlib
import fcntl
import os
import re
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.converter.file_jobs import DriverResult, InstallDrivers
from girginosvm.core.converter.source import SourceVm, TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.daemon.worker.client import ProcessWorkers
from girginosvm.hypervisor.converter.disk_server import shared_directory
from girginosvm.hypervisor.process import run_checked
from tests.support.import_files import as_format, content_of, marked_disk

pytestmark = pytest.mark.host
DISK = marked_disk(0)
CHANGED = b"A" * 512 + DISK[512:]
# In the place of virt-v2v, this changes and trims each disk of the description.
CHANGE_DISKS = """#!/bin/sh -e
test "$(id -u)" != 0
for disk in $(grep -o '/proc/self/fd/[0-9]*' "$5"); do
    qemu-io -f qcow2 -d unmap -c 'write -P 65 0 512' -c 'discard 1M 1M' "$disk"
done
"""
SUCCESS = "echo 'virt-v2v-in-place: This guest has virtio drivers installed.'"
FAILURES = {
    "failed: no root device": "printf 'virt-v2v-in-place: error: no root \\ndevice' >&2; exit 1",
    "exit code -9": "sleep 600 & kill -9 $$",
    "virtio-win": "echo 'warning: there are no virtio drivers available for this version of Windows'",
}


@pytest.fixture
def end_with(monkeypatch: pytest.MonkeyPatch) -> Iterator[Callable[[str], None]]:
    def write(command: str) -> None:
        (program := folder / "virt-v2v-in-place").write_text(CHANGE_DISKS + command)
        program.chmod(0o755)

    with shared_directory() as folder:
        monkeypatch.setenv("PATH", f"{folder}:/usr/bin")
        yield write


@pytest.fixture
def disks(tmp_path: Path) -> tuple[TargetDisk, ...]:
    for name in ("qcow2", "raw"):
        (tmp_path / name).write_bytes(as_format(DISK, name))
    return tuple(TargetDisk(str(tmp_path / name), name) for name in ("qcow2", "raw"))


async def install(*disks: TargetDisk) -> DriverResult:
    folder = Path(disks[0].path).parent
    job = InstallDrivers(SourceVm(platform="file", name="web", disks=()), disks, str(folder / "scratch"))
    return await ProcessWorkers(SystemClock(), folder / "no-socket", lowers_priority=False).run(job)


def states(disks: tuple[TargetDisk, ...]) -> list[str]:
    return [{DISK: "old", CHANGED: "new"}.get(content_of(disk), "wrong") for disk in disks]


@pytest.mark.parametrize("reason", FAILURES)
async def test_failure_leaves_the_disks_as_they_were(
    disks: tuple[TargetDisk, ...], end_with: Callable[[str], None], reason: str
) -> None:
    end_with(FAILURES[reason])
    result = await install(*disks)
    assert reason in str(result.reason)
    assert not result.has_virtio_disk
    assert states(disks) == ["old", "old"]


async def test_full_disk_of_the_node_ends_the_conversion(
    disks: tuple[TargetDisk, ...], end_with: Callable[[str], None], tmp_path: Path
) -> None:
    end_with(f"sleep 20; {SUCCESS}")
    (scratch := tmp_path / "scratch").mkdir()
    await run_checked("mount", "-t", "tmpfs", "-o", "size=64M", "small", str(scratch))
    try:
        assert "of free space are needed" in str((await install(*disks)).reason)
    finally:
        await run_checked("umount", "--lazy", str(scratch))
    assert states(disks) == ["old", "old"]


async def test_missing_program_is_a_result(disks: tuple[TargetDisk, ...], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nonexistent")
    assert "not installed" in str((await install(*disks)).reason)


async def test_interrupted_commit_is_completed_without_virt_v2v(
    disks: tuple[TargetDisk, ...], end_with: Callable[[str], None]
) -> None:
    end_with(SUCCESS)
    with read_only(disks[1]), pytest.raises(HostError, match=f"cannot write {disks[1].path}"):
        await install(*disks)
    assert states(disks) == ["new", "old"]
    end_with("exit 1")
    assert await install(*disks) == DriverResult(has_virtio_disk=True, has_virtio_nic=True)
    assert states(disks) == ["new", "new"]


@contextlib.contextmanager
def read_only(disk: TargetDisk) -> Iterator[None]:
    """A lock on byte 201 is how one QEMU forbids all others to write."""
    with open(disk.path, "rb") as file:
        fcntl.lockf(file, fcntl.LOCK_SH, 1, 201)
        yield


def small_debian(folder: Path) -> TargetDisk:
    """What virt-v2v looks at in a Debian: this system's kernel and shell, and scripts for the two programs it calls."""
    root, version = folder / "root", max(os.listdir("/lib/modules"))
    modules = f"/lib/modules/{version}"
    kernel = [f"/boot/vmlinuz-{version}", f"/boot/config-{version}", *map(str, Path(modules).rglob("virtio*.ko*"))]
    libraries = re.findall(r"/\S+", subprocess.check_output(["ldd", "/bin/sh"], text=True))
    texts = {
        "etc/debian_version": "13.0\n",
        "etc/os-release": 'ID=debian\nVERSION_ID="13"\nPRETTY_NAME="Debian 13"\n',
        # libguestfs 1.54 takes a name like /dev/sda for that of its own kernel, which sometimes swaps the disks.
        "etc/fstab": "LABEL=root / ext4 defaults 0 0\n/dev/sdb /srv ext4 defaults 0 0\n",
        "etc/initramfs-tools/modules": "",
        "boot/grub/menu.lst": f"default 0\ntitle Debian\n\tkernel {kernel[0]} root=/dev/sda\n",
        f"boot/initrd.img-{version}": "old",
        "var/lib/dpkg/status": f"Package: linux-image-{version}\nStatus: install ok installed\n"
        "Architecture: amd64\nVersion: 1-1\n\n",
        "usr/bin/dpkg": f"#!/bin/sh\nprintf '%s\\n' {modules} {' '.join(kernel)}\n",
        "usr/sbin/update-initramfs": f"#!/bin/sh\necho rebuilt >/boot/initrd.img-{version}\n",
    }
    files = {name[1:]: Path(name).read_bytes() for name in ("/bin/sh", *libraries, *kernel)}
    for name, content in (files | {name: text.encode() for name, text in texts.items()}).items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(content)
        (root / name).chmod(0o755)
    for name in ("dev", "proc", "sys", "tmp", "srv", "etc/modprobe.d"):
        (root / name).mkdir()
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-L", "root", "-d", root, folder / "disk", "512M"], check=True)
    return TargetDisk(str(folder / "disk"), "raw")


def data_disk(folder: Path) -> TargetDisk:
    subprocess.run(["mke2fs", "-q", "-t", "ext4", folder / "data", "64M"], check=True)
    return TargetDisk(str(folder / "data"), "raw")


def file_in(disk: TargetDisk, path: str) -> str:
    subprocess.run(["e2fsck", "-fn", disk.path], check=True)
    return subprocess.check_output(["debugfs", "-R", f"cat {path}", disk.path], text=True)


@pytest.mark.soak
async def test_real_virt_v2v_prepares_a_guest_for_virtio(tmp_path: Path) -> None:
    disk = small_debian(tmp_path)
    assert await install(disk, data_disk(tmp_path)) == DriverResult(has_virtio_disk=True, has_virtio_nic=True)
    assert "virtio_blk" in file_in(disk, "/etc/initramfs-tools/modules")
    assert re.findall(r"/dev/\w+", file_in(disk, "/etc/fstab")) == ["/dev/vdb"]
