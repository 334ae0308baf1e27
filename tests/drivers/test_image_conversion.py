"""Uploads in other formats become qcow2 images with the same content, and cannot read other files."""

import bz2
import contextlib
import gzip
import lzma
import os
import random
import struct
import subprocess
import tarfile
import tracemalloc
import zlib

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.host.image_types import UploadFacts
from girginosvm.core.parsing.units import MIB
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_store import ImageStore
from tests.support.disk_files import EFI_PARTITION, dynamic_vhd, gpt_disk, ovf, tar, vhd_footer

pytestmark = pytest.mark.host

PARTITION = struct.pack("<4xB3xII", 0x83, 2048, 7 * 2048)


def run(*arguments):
    subprocess.run(["qemu-img", *map(str, arguments)], check=True, capture_output=True)


@pytest.fixture
def raw(tmp_path):
    (tmp_path / "disk.raw").write_bytes(
        (b"a" * 446 + PARTITION.ljust(64, b"\0") + b"\x55\xaa").ljust(4 << 20, b"\0") + b"z" * (4 << 20)
    )
    return tmp_path / "disk.raw"


@pytest.fixture
def upload(tmp_path):
    (tmp_path / "images").mkdir()
    return tmp_path / "images/upload-1.part"


async def convert(path, check_growth=lambda size: None, max_bytes=1 << 30):
    store = ImageStore(check=qemu_img.check)
    facts = await store.convert(path, check_growth=check_growth, max_bytes=max_bytes)
    await store.inspect(path)
    return facts


@pytest.mark.parametrize(
    ("options", "compress"),
    [
        ("raw", bytes),
        ("raw", gzip.compress),
        ("qcow2", lzma.compress),
        ("vmdk", bz2.compress),
        ("vhdx", bytes),
        ("vpc -o force_size", bytes),
        ("vdi", bytes),
    ],
)
async def test_image_keeps_its_content(raw, upload, options, compress):
    run("convert", "-O", *options.split(), raw, upload)
    upload.write_bytes(compress(upload.read_bytes()))
    await convert(upload)
    run("compare", "-f", "raw", "-F", "qcow2", raw, upload)
    assert list(upload.parent.iterdir()) == [upload]


@pytest.mark.parametrize("options", ["raw", "vmdk", "vmdk -o subformat=streamOptimized", "vhdx", "vpc", "vdi"])
async def test_image_without_its_end_is_refused(raw, upload, options):
    raw.write_bytes(raw.read_bytes()[: 4 << 20] + random.Random(1).randbytes(4 << 20))
    run("convert", "-O", *options.split(), raw, upload)
    os.truncate(upload, upload.stat().st_size * 6 // 10)
    with pytest.raises(Problem) as caught:
        await convert(upload)
    assert caught.value.code == "image-unsafe"


@pytest.mark.parametrize("disk_format", ["qcow2", "vmdk"])
async def test_image_that_is_cut_within_its_last_cluster_is_refused(raw, upload, disk_format):
    run("convert", "-O", disk_format, raw, upload)
    os.truncate(upload, len(upload.read_bytes().rstrip(b"\0")) - 4096)
    with pytest.raises(Problem, match="4,096 bytes are missing"):
        await convert(upload)


@pytest.mark.parametrize("wrap", [dynamic_vhd, lambda disk: disk + vhd_footer(len(disk), 2)], ids=["dynamic", "fixed"])
async def test_vhd_has_the_size_of_its_footer_not_of_its_geometry(raw, upload, wrap):
    raw.write_bytes(gpt_disk(EFI_PARTITION))
    upload.write_bytes(wrap(raw.read_bytes()))
    assert await convert(upload) == UploadFacts(firmware="uefi")
    run("compare", "-f", "raw", "-F", "qcow2", raw, upload)
    assert (await qemu_img.describe(str(upload), "qcow2"))["virtual-size"] == raw.stat().st_size


async def test_image_that_is_smaller_than_its_file_says_is_refused(raw, upload):
    run("convert", "-O", "vmdk", raw, upload)
    upload.write_bytes(upload.read_bytes().replace(b"RW 16384 ", b"RW 32768 "))
    with pytest.raises(Problem, match="says that its disk has 16,777,216 bytes"):
        await convert(upload)


async def test_image_that_does_not_fit_is_not_called_damaged(raw, upload):
    upload.write_bytes(raw.read_bytes())
    with pytest.raises(Problem, match="does not fit"):
        await convert(upload, max_bytes=MIB)
    assert list(upload.parent.iterdir()) == [upload]


async def test_partitions_of_a_qcow2_with_zstd_tell_the_firmware(raw, upload):
    raw.write_bytes(gpt_disk(EFI_PARTITION))
    run("convert", "-c", "-O", "qcow2", "-o", "compression_type=zstd", raw, upload)
    assert await convert(upload) == UploadFacts(firmware="uefi")
    assert list(upload.parent.iterdir()) == [upload]


async def test_compressed_ova_tells_firmware_and_capacity(upload):
    description = ovf("disk", disk=f'ovf:capacity="{1 << 30}"', system='<Config key="firmware" value="efi"/>')
    upload.write_bytes(gzip.compress(tar({"a.ovf": description, "disk": gzip.compress(gpt_disk())})))
    assert await convert(upload) == UploadFacts(firmware="uefi", min_disk_bytes=1 << 30)


async def test_ova_gives_its_only_disk(raw, upload):
    run("convert", "-O", "vmdk", "-o", "subformat=streamOptimized", raw, raw.with_suffix(".vmdk"))
    for names in (["a.VMDK", "b.vmdk"], ["../a.vmdk"]):
        with tarfile.open(upload, "w") as archive:
            for name in ("vm.ovf", *names):
                archive.add(raw.with_suffix(".vmdk"), name)
        if len(names) > 1:
            with pytest.raises(Problem, match="2 disks instead of one"):
                await convert(upload)
    await convert(upload)
    run("compare", "-f", "raw", "-F", "qcow2", raw, upload)


async def test_vmdk_that_names_other_files_is_refused(raw, upload, tmp_path):
    run("convert", "-O", "vmdk", raw, tmp_path / "parent.vmdk")
    run("create", "-f", "vmdk", "-b", tmp_path / "parent.vmdk", "-F", "vmdk", upload)
    with pytest.raises(Problem, match="refers to other files"):
        await convert(upload)
    descriptor = f'# Disk DescriptorFile\nversion=1\ncreateType="monolithicFlat"\nRW 8 FLAT "{raw}" 0\n'.encode()
    header = (tmp_path / "parent.vmdk").read_bytes()
    upload.write_bytes(header[:12] + bytes(8) + header[20:512] + descriptor.ljust(10240, b"\0"))
    with pytest.raises(Problem, match="refers to other files"):
        await convert(upload)
    upload.write_bytes(descriptor)
    with pytest.raises(Problem, match="not an image"):
        await convert(upload)


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        (b"<html>Not found</html>", "not an image"),
        (b"\x28\xb5\x2f\xfd....", "zstd -dc"),
        (gzip.compress(bytes(range(256)) * 99)[:-20], "incomplete"),
        (b"vhdxfile" + bytes(999), "damaged"),
    ],
    ids=["html", "zstd", "half", "header only"],
)
async def test_other_file_is_refused_with_reason(upload, data, reason):
    upload.write_bytes(data)
    with pytest.raises(Problem, match=reason):
        await convert(upload)
    assert list(upload.parent.iterdir()) == [upload]


async def test_unpacking_ends_at_the_limit(upload):
    def refuse(size):
        if size > 2 << 20:
            raise MemoryError(size)

    upload.write_bytes(gzip.compress(bytes(64 << 20)))
    with pytest.raises(MemoryError, match=str(3 << 20)):
        await convert(upload, refuse)
    assert list(upload.parent.iterdir()) == [upload]


async def peak_bytes_of_conversion(path):
    """The most memory that this process has allocated until the file is converted or refused."""
    tracemalloc.start()
    try:
        with contextlib.suppress(Problem):
            await convert(path)
        return tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()


async def test_long_name_in_an_ova_takes_no_memory_of_the_agent(upload):
    header = tarfile.TarInfo("././@LongLink")
    header.type, header.size = tarfile.GNUTYPE_LONGNAME, 100 * MIB
    upload.write_bytes(gzip.compress(header.tobuf(tarfile.GNU_FORMAT)) + gzip.compress(bytes(MIB)) * 101)
    assert await peak_bytes_of_conversion(upload) < 80 * MIB


async def test_large_xz_dictionary_takes_no_memory_of_the_agent(raw, upload):
    packed = bytearray(lzma.compress(raw.read_bytes(), preset=0))
    assert packed[12:16] == b"\x02\x00\x21\x01"  # the header of the first block, with the filter LZMA2
    packed[16] = 36  # as `xz --lzma2=dict=1GiB` writes it
    packed[20:24] = zlib.crc32(packed[12:20]).to_bytes(4, "little")
    upload.write_bytes(packed)
    assert await peak_bytes_of_conversion(upload) < 80 * MIB  # xz -9 needs 64 MiB
