"""Creates and deletes disks on real LVM, and prints what was seen, as JSON.

``tests/drivers/test_lvm.py`` runs it once in a virtual host, where each program takes about a second.

Arguments: an empty block device, and an image in qcow2 format.
"""

import asyncio
import json
import os
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

import msgspec

from girginosvm.core.backup.restores import TargetDisk
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.backup.writer import open_for_writing
from girginosvm.hypervisor.storage import lvm, lvm_growth
from girginosvm.hypervisor.storage.volumes import HostVolumes
from tests.support.volume_scenarios import VM, spec

POOLS = ("/dev/vg0", "/dev/vg0/tp0")
OLD_DATA = b"\xaa" * MIB
# The last one is what a process leaves that is killed while it creates a disk.
SET_UP = f"""
vgcreate vg0 {{device}}
lvcreate --type thin-pool --size 32m --poolmetadatasize 4m --name tp0 vg0
lvcreate --yes --size 4m --name home vg0
lvcreate --yes --size 4m --addtag {lvm.TAG} --addtag {lvm.INCOMPLETE_TAG} --name {VM}-7 vg0
"""


def create_pools(device: str) -> None:
    """Create a volume group and a thin pool on a disk that has been in use."""
    with open(device, "r+b", buffering=0) as disk:
        disk.seek(MIB)
        for _ in range(96):
            disk.write(OLD_DATA)
    subprocess.run(["lvm"], input=SET_UP.format(device=device), text=True, check=True, stdout=subprocess.DEVNULL)


async def restore_into(volumes: HostVolumes, pool: str) -> list[str]:
    """Write to the middle of an empty disk, as a restore does that skips zeros. Returns all that is not zeros then."""
    disk = spec(pool, 5, 12 * MIB)
    await volumes.ensure(disk)
    with open_for_writing(TargetDisk(name="disk0.raw", path=disk.path, format="raw", size_bytes=12 * MIB)) as write:
        write(9 * MIB, b"restored")
    content = Path(disk.path).read_bytes()
    await volumes.remove(disk.path)
    return [f"{found.start()} {found[0][:20]!r}" for found in re.finditer(rb"[^\0]+", content)]


def text_of(content: bytes) -> str:
    """Return a disk's content without the zeros at its end, cut off a little behind the length of the tests' image.

    A whole disk of old data would take minutes to leave the emulated host.
    """
    return content.rstrip(b"\0")[: MIB + 100].decode("latin-1")


async def grow_in_use(path: str) -> tuple[int, str]:
    """Enlarge a disk that is open. Returns its size, and its content without the zeros at the end."""
    with await asyncio.to_thread(open, path, "rb") as disk:
        await lvm_growth.grow(path, 16 * MIB)
        content = disk.read()
    return len(content), text_of(content)


async def use_pools(image: str) -> dict[str, Any]:
    """Create a disk in each pool from the image, and delete both."""
    volumes, seen = HostVolumes(Path("/")), {}
    disks = [
        msgspec.structs.replace(spec(pool, number, 6 * MIB), base=image, base_format="qcow2")
        for number, pool in enumerate(POOLS)
    ]
    for disk in disks:
        await volumes.ensure(disk)
    seen["contents"] = {disk.pool: text_of(Path(disk.path).read_bytes()) for disk in disks}
    seen["observed"] = await volumes.observe(POOLS[0])
    seen["thin_pool"] = await volumes.facts(POOLS[1])
    seen["leftovers"] = await volumes.remove_leftovers(POOLS[0])
    seen["grown"] = {disk.pool: await grow_in_use(disk.path) for disk in disks}
    for disk in disks:
        await volumes.remove(disk.path)
    seen["restored"] = {pool: await restore_into(volumes, pool) for pool in POOLS}
    seen["devices"] = sorted(os.listdir("/dev/vg0"))
    return seen


if __name__ == "__main__":
    create_pools(sys.argv[1])
    print(json.dumps(msgspec.to_builtins(asyncio.run(use_pools(sys.argv[2])))))
