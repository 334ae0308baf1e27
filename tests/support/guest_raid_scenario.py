"""Runs in a ``BootedHost``: the drivers of LVM and DRBD make disks, and guests put RAID and LVM on them.

The host first lacks the udev rule, then gets it as by an upgrade. Each line of the output is one observation in JSON.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import shutil
import subprocess
from pathlib import Path
from typing import Final

from girginosvm.core.host.host_types import VolumeSpec
from girginosvm.core.host.replica_size import backing_bytes
from girginosvm.core.host.replica_types import ReplicaDisk, ReplicaNode, ReplicaSpec
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.disks import guest_devices, scan
from girginosvm.hypervisor.drbd import backing
from girginosvm.hypervisor.drbd.replicas import DrbdReplicas
from girginosvm.hypervisor.storage import lvm
from girginosvm.hypervisor.storage.lvm_pool import LvmVolumes

VM: Final = "0194a1b2-7c3d-7e4f-8a5b-6c7d8e9f0a1b"
POOL: Final = "/dev/vg0/tp0"
PACKAGING: Final = Path(__file__).parents[2] / "packaging/rpm"
_DISK_BYTES: Final = 8 * MIB
# What guests write: a mirror with a volume group on it, a file system, and a volume group with the name of the host's.
_MAKE_GUEST_DISKS: Final = """
cd /root; truncate -s 8M mirror1 mirror2 filesystem group
mke2fs -q -t ext4 -L guest-data filesystem
a=$(losetup --find --show mirror1) b=$(losetup --find --show mirror2) c=$(losetup --find --show group)
udevadm settle; udevadm control --stop-exec-queue
mdadm --create /dev/md9 --quiet --run --assume-clean --homehost=guest --level=1 --raid-devices=2 $a $b
lvm <<END
vgcreate -s 1m guest-raid /dev/md9
lvcreate --activate n --zero n --size 1m --name data guest-raid
vgcreate -s 1m vg0 $c
END
mdadm --quiet --stop /dev/md9; losetup --detach $a $b $c
udevadm control --start-exec-queue
"""
# The host's own pool is on an array, too.
_MAKE_POOL: Final = """
mdadm --create /dev/md0 --quiet --run --assume-clean --size=200M --level=1 --raid-devices=2 /dev/vda /dev/vdb
vgcreate vg0 /dev/md0; lvcreate --type thin-pool --size 128m --name tp0 vg0
lvcreate --virtualsize 8m --name own vg0/tp0; mke2fs -q -t ext4 -L host-data /dev/vg0/own
"""
# AlmaLinux has the same rules under these numbers.
_RENUMBERED: Final = {"55-dm": "10-dm", "56-lvm": "11-dm-lvm", "60-persistent-storage-dm": "13-dm-disk"}


def shell(script: str) -> str:
    return subprocess.run(["sh", "-ec", script], stdout=subprocess.PIPE, text=True, check=True).stdout


def settle() -> None:
    """Wait for udev, and for the activation of volume groups that it has started."""
    shell("""udevadm settle --timeout=200
        while systemctl list-units --plain --no-legend --state=activating,running 'lvm-activate-*' | grep -q .; do
            sleep 1
        done
        udevadm settle --timeout=200""")


def was_read(device: Path) -> bool:
    """Whether udev knows what a block device contains."""
    return "ID_FS_TYPE=" in Path(f"/run/udev/data/b{(device / 'dev').read_text().strip()}").read_text()


def observe(moment: str, **more: object) -> None:
    settle()
    devices = filter(guest_devices.is_guest_device, Path("/sys/block").iterdir())
    found = {
        "arrays": sorted(md.parent.name for md in Path("/sys/block").glob("md*/md") if any(md.glob("dev-*"))),
        "health": [array.name for array in scan.arrays_of_host()],
        "guest_volumes": [path.name for path in Path("/dev/mapper").glob("guest*")],
        "labels": sorted(path.name for path in Path("/dev/disk/by-label").glob("*")),
        "holders": sorted({holder for holder, _ in guest_devices.list_holders()}),
        "read_by_udev": sorted({device.name.rstrip("-0123456789") for device in devices if was_read(device)}),
        "lacks_rule": guest_devices.lacks_rule(),
    }
    print(json.dumps({"moment": moment, **found, **more}), flush=True)


def write_as_guest(image: str, device: str) -> None:
    """Open, write and close a disk, as QEMU does."""
    with open(device, "r+b") as disk:
        disk.write(Path("/root", image).read_bytes())
        disk.flush()
        os.fsync(disk.fileno())


def disk(name: str) -> str:
    return f"/dev/vg0/{VM}-{name}"


async def create_disk(name: str, image: str = "", *, size_bytes: int = _DISK_BYTES, origin: str = "") -> str:
    await LvmVolumes().ensure(
        VolumeSpec(path=disk(name), format="raw", size_bytes=size_bytes, pool=POOL, origin=origin)
    )
    if image:
        write_as_guest(image, disk(name))
    return disk(name)


def upgrade_package() -> None:
    """Install the rule, and run the package's own commands for udev."""
    shutil.copy(PACKAGING / guest_devices.RULE, "/usr/lib/udev/rules.d")
    commands = re.search(
        r"^if \[ -S /run/udev/control.*?^fi$", (PACKAGING / "girginosvm.spec").read_text(), re.M | re.S
    )
    assert commands
    shell(commands[0])


def announce_devices() -> None:
    """Let udev meet all block devices again: as at a boot, and as after a change."""
    shell("for action in add change; do udevadm trigger --subsystem-match=block --action=$action; done")


async def meet_the_fault_and_upgrade() -> None:
    for number, image in enumerate(("mirror1", "mirror2", "filesystem")):
        await create_disk(str(number), image)
    file = ReplicaDisk(0, 1000, shutil.copy("/root/filesystem", f"/root/{VM}-9.raw"), MIB)
    await backing.attach(file)
    observe("without the rule")
    upgrade_package()
    observe("after the upgrade")
    await LvmVolumes().remove_leftovers(POOL)
    observe("after the start of the agent")
    await backing.detach(file)


async def delete_a_held_disk() -> None:
    """Somebody has assembled the array by hand."""
    await create_disk("held", origin=disk("0"))
    shell(f"mdadm --assemble --quiet --run --readonly /dev/md8 {disk('held')}")
    settle()
    await LvmVolumes().remove(disk("held"))
    observe("after a deletion", is_deleted=await lvm.find_volume(disk("held")) is None)


async def replicate() -> tuple[DrbdReplicas, ReplicaSpec]:
    """Give a VM a mirror of a logical volume and a file, and a third disk with a volume group."""
    size_bytes, replicas = backing_bytes(_DISK_BYTES), DrbdReplicas(Path("/run/girginosvm/drbd"))
    backings = (await create_disk("copy", size_bytes=size_bytes), *(f"/root/{VM}-{number}.raw" for number in (1, 2)))
    shell(f"truncate -s {size_bytes} {' '.join(backings[1:])}")
    disks = tuple(ReplicaDisk(number, 1000 + number, path, _DISK_BYTES) for number, path in enumerate(backings))
    spec = ReplicaSpec(vm=VM, node="a", nodes=(ReplicaNode("a", 0, "127.0.0.1"),), port=7789, secret="s", disks=disks)
    await replicas.ensure(spec)
    await replicas.promote(VM, force=True)
    for number, image in enumerate(("mirror1", "mirror2", "group")):
        write_as_guest(image, f"/dev/drbd{1000 + number}")
    return replicas, spec


async def work_with_the_rule() -> None:
    group = await lvm.group_uuid("vg0")
    replicas, spec = await replicate()
    write_as_guest("mirror1", disk("0"))
    await create_disk("snap", origin=disk("1"))
    announce_devices()
    observe(
        "with the rule",
        groups_of_plain_lvm=shell("vgs --noheadings --options vg_name 2>/dev/null || :").split(),
        groups_of_driver=[await lvm.group_uuid("vg0") == group, len(await lvm.physical_volumes("vg0"))],
    )
    await replicas.remove(VM)
    for old, new in _RENUMBERED.items():
        shutil.move(f"/usr/lib/udev/rules.d/{old}.rules", f"/usr/lib/udev/rules.d/{new}.rules")
    shell("udevadm control --reload; vgchange -an vg0; vgchange -ay vg0")
    announce_devices()
    settle()
    shell(f"mdadm --assemble --quiet --run --readonly /dev/md8 {disk('copy')}")  # DRBD has to get it nevertheless
    settle()
    await replicas.ensure(spec)
    observe("in the order of AlmaLinux", copy=(await replicas.observe())[0].disk)
    await replicas.remove(VM)
    for name in ("0", "copy"):
        await LvmVolumes().remove(disk(name))
    observe("at the end", volumes=[volume.lv_name[36:] for volume in await lvm.list_volumes("vg0") if volume.is_ours])


async def main() -> None:
    shell(_MAKE_GUEST_DISKS)
    shell(_MAKE_POOL)
    await meet_the_fault_and_upgrade()
    await delete_a_held_disk()
    await work_with_the_rule()


if __name__ == "__main__":
    asyncio.run(main())
