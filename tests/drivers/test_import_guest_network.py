"""An import reads and changes small made-up Linux disks. Workers, libguestfs and QEMU's programs are real."""

from __future__ import annotations

import asyncio
import os
import subprocess
from collections.abc import Awaitable, Callable
from pathlib import Path

import pytest

from girginosvm.core.clock import SystemClock
from girginosvm.core.converter.guest_jobs import UNFINISHED_FILE, FinishGuest, GuestNetwork, OpenGuest
from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.errors import HostError
from girginosvm.core.system.child_process import descendants
from girginosvm.daemon.worker.client import ProcessWorkers
from girginosvm.features.transfer.vm_import.guest.access import run_job
from girginosvm.hypervisor.process import run_checked
from girginosvm.hypervisor.sandbox import SANDBOX_ID
from tests.drivers.test_import_drivers import file_in, read_only
from tests.support.import_guests import INTERFACES, LINK_FILE, MAC, guestfish, order_for

pytestmark = [pytest.mark.host, pytest.mark.soak]
SIZE_BYTES = 512 << 20
SYSTEM = f"""mkdir-p /usr
mkdir-p /etc/network
write /etc/fstab "/dev/sda / auto defaults 0 0"
write /etc/network/interfaces "{INTERFACES.replace(chr(10), chr(92) + "n")}"
"""


def workers(folder: Path) -> ProcessWorkers:
    return ProcessWorkers(SystemClock(), folder / "no-socket", lowers_priority=False)


def blank(path: Path) -> TargetDisk:
    with path.open("wb") as file:
        file.truncate(SIZE_BYTES)
    return TargetDisk(str(path), "raw")


def ext4(path: Path, *commands: str, options: tuple[str, ...] = ()) -> TargetDisk:
    """Make a system without an appliance, and change it with commands of debugfs."""
    root = path.with_suffix(".root")
    for name in ("usr", "etc/network", "etc/systemd", "etc/udev/rules.d"):
        (root / name).mkdir(parents=True)
    (root / "etc/fstab").write_text("/dev/sda / ext4 defaults 0 0\n")
    (root / "etc/network/real").write_text(INTERFACES)
    (root / "etc/network/interfaces").symlink_to("/etc/network/real")
    disk = blank(path)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", *options, "-d", root, path], check=True)
    subprocess.run(["debugfs", "-w", "-f", "-", path], input="\n".join(commands), text=True, check=True)
    return disk


async def write(
    *disks: TargetDisk, meanwhile: Callable[[], Awaitable[object]] | None = None, timeout_s: float = 500
) -> GuestNetwork:
    async def order():
        if meanwhile:
            await meanwhile()
        return order_for(*disks)

    folder = Path(disks[0].path).parent
    job = OpenGuest((SIZE_BYTES,) * len(disks), str(folder / "scratch"), uses_kvm=False, timeout_s=timeout_s)
    return await run_job(workers(folder), job, order)


async def running_appliance() -> Path:
    while True:
        for process in (Path(f"/proc/{number}") for number in descendants()):
            if process.exists() and b"guestfs" in (line := (process / "cmdline").read_bytes()) and b"-kernel" in line:
                return process
        await asyncio.sleep(0.5)


def digest(disk: TargetDisk) -> bytes:
    return subprocess.check_output(["cksum", disk.path])


async def test_disk_is_read_as_it_is_at_the_order_and_an_interrupted_write_is_completed(tmp_path: Path) -> None:
    disk, data = blank(tmp_path / "disk"), blank(tmp_path / "data")

    async def last_pass() -> None:
        appliance = await running_appliance()
        assert appliance.stat().st_uid == SANDBOX_ID
        assert os.readlink(appliance / "ns/net") != os.readlink("/proc/self/ns/net")
        ext4(
            tmp_path / "disk",
            "ea_set /etc/systemd security.selinux system_u:object_r:etc_t:s0",
            "symlink /etc/udev/rules.d/70-girginosvm-net.rules /etc/fstab",
            "feature needs_recovery",
        )
        locked.__enter__()

    locked = read_only(disk)
    with pytest.raises(HostError, match="cannot write"):
        await write(disk, data, meanwhile=last_pass)
    locked.__exit__(None, None, None)
    network = await workers(tmp_path).run(FinishGuest((disk, data), str(tmp_path / "scratch")))
    assert (network.state, network.interfaces[0].addresses) == ("written", ("192.0.2.7/24",))
    assert MAC in file_in(disk, LINK_FILE)
    assert MAC in file_in(disk, "/etc/udev/rules.d/70-girginosvm-net.rules")
    assert MAC not in file_in(disk, "/etc/fstab")
    assert "etc_t" in await run_checked("debugfs", "-R", f"ea_list {LINK_FILE}", disk.path)
    assert not (tmp_path / "scratch" / UNFINISHED_FILE).exists()


async def test_btrfs_subvolume_on_lvm_is_found_beside_its_snapshot(tmp_path: Path) -> None:
    disk = blank(tmp_path / "disk")
    guestfish(
        disk,
        f"""part-disk /dev/sda gpt
pvcreate /dev/sda1
vgcreate system /dev/sda1
lvcreate root system 400
mkfs btrfs /dev/system/root
mount /dev/system/root /
btrfs-subvolume-create /@
umount-all
mount-options subvol=@ /dev/system/root /
{SYSTEM}
write /etc/fstab "/dev/system/root / btrfs defaults,subvol=@ 0 0"
umount-all
mount /dev/system/root /
btrfs-subvolume-snapshot /@ /@old""",
    )
    network = await write(disk)
    assert network.state == "written", network.notes
    assert MAC in guestfish(disk, f"mount-ro /dev/system/root /\ncat /@{LINK_FILE}")


UNCHANGED = {
    "several Linux systems": lambda folder: (ext4(folder / "one"), ext4(folder / "two")),
    "Read-only file system": lambda folder: (ext4(folder / "disk", "feature read-only"),),
    # The directory of the link file takes the last inode.
    "No space left": lambda folder: (
        ext4(folder / "disk", *(f"mknod pipe{number} p" for number in range(44)), options=("-N", "64", "-b", "4096")),
    ),
}


@pytest.mark.parametrize("reason", UNCHANGED)
async def test_guest_that_cannot_be_changed_stays_as_it_is(tmp_path: Path, reason: str) -> None:
    disks = UNCHANGED[reason](tmp_path)
    before = list(map(digest, disks))
    network = await write(*disks)
    assert (network.state, network.files) == ("failed", ())
    assert reason in network.notes[0].text
    assert list(map(digest, disks)) == before


async def test_appliance_that_does_not_answer_is_ended(tmp_path: Path) -> None:
    with pytest.raises(HostError, match="has not answered within 1 s"):
        await write(blank(tmp_path / "disk"), meanwhile=running_appliance, timeout_s=1)
    assert not descendants()
