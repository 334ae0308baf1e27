"""The boot loader of a guest is found in file systems that mtools have written."""

import random
import struct

import pytest

from girginosvm.core.converter.source import TargetDisk
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.converter import boot_loaders
from tests.support.disk_files import EFI_PARTITION, LINUX_PARTITION, gpt_disk
from tests.support.lab.fat_tools import mtools

pytestmark = pytest.mark.host
FORMATS = {"fat12": ("-T", "3072"), "fat16": ("-T", "40960"), "fat32": ("-F", "-T", "81920")}


def disk_with(folder, *paths, kind="fat12"):
    """Other files come first, so that each directory takes several clusters."""
    disk, table = folder / "disk.raw", bytearray(gpt_disk(LINUX_PARTITION, EFI_PARTITION, size=42 * MIB))
    struct.pack_into("<Q", table, 1024 + 128 + 32, 2048)
    disk.write_bytes(table)
    mtools("mformat", disk, *FORMATS[kind], "-c", "1", "-h", "16", "-s", "32", "::")
    others = [folder / f"a file with the number {number}" for number in range(12)]
    for file in others:
        file.write_text("data")
    for directory in sorted({"/".join(path.split("/")[:n]) for path in paths for n in range(1, path.count("/") + 1)}):
        mtools("mmd", disk, f"::{directory}")
        mtools("mcopy", disk, *others, f"::{directory}")
    for path in paths:
        mtools("mcopy", disk, others[0], f"::{path}")
    return disk


async def find(*disks):
    return (await boot_loaders.find([TargetDisk(str(disk), "raw") for disk in disks])).lower()


@pytest.mark.parametrize("kind", FORMATS)
async def test_best_loader_is_found_until_none_is_left(tmp_path, kind):
    best_first = ["EFI/Boot/bootx64.efi", "EFI/almalinux/shimx64.efi", "EFI/almalinux/grubx64.efi"]
    best_first += ["EFI/systemd/systemd-bootx64.efi", "EFI/Microsoft/Boot/bootmgfw.efi"]
    disk = disk_with(tmp_path, *reversed(best_first), "EFI/almalinux/mmx64.efi", kind=kind)
    (data := tmp_path / "data.raw").write_bytes(random.Random(1).randbytes(MIB))
    for path in best_first:
        assert await find(data, disk) == path.lower()
        mtools("mdel", disk, f"::{path}")
    assert await find(data, disk) == ""


def test_damaged_file_system_gives_its_loader_or_none(tmp_path):
    whole, rng, found = disk_with(tmp_path, "EFI/DEBIAN/GRUBX64.EFI").read_bytes()[: 2 * MIB], random.Random(1), set()
    for _ in range(400):
        data = bytearray(whole)
        for start, length in ((446, 800), (MIB, 100), (MIB + 512, 100)):  # partitions, boot sector, chains of clusters
            data[start + rng.randrange(length)] = rng.choice((0, 2, 3, 255))
        found.add(boot_loaders.loader_of(lambda at, size, data=data: bytes(data[at : at + size]).ljust(size, b"\0")))
    assert {path.rpartition("/")[2] for path in found} == {"", "GRUBX64.EFI"}  # a wrong chain can join directories
