"""The files of exports: an OVA as its readers see it, and a copy that meets a full disk."""

import asyncio
import hashlib
import os
import tarfile
from types import SimpleNamespace
from xml.etree import ElementTree as ET

import pytest

from girginosvm.core.backup.exports import ExportedDisk, FileExport
from girginosvm.core.errors import HostError, Invalid
from girginosvm.core.host.host_types import DiskSpec, ImageFacts
from girginosvm.core.parsing.units import GIB
from girginosvm.features.backup.vm_backup.manifest import SavedNic, VmSpec
from girginosvm.features.transfer.vm_export.ova import frame
from girginosvm.hypervisor.backup.disk_server import DiskServer
from girginosvm.hypervisor.process import run
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_files.archive import extract_disk
from girginosvm.hypervisor.storage.image_store import ImageStore

NICS = tuple(SavedNic(number=number, network="lan", mac="") for number in range(2))
VM = VmSpec(id="", name="w" * 63, project="", vcpu=2, memory_bytes=GIB, firmware="uefi", disks=(), nics=NICS)


def write_ova(path, disks):
    files = [ImageFacts("vmdk", GIB, len(disk), hashlib.sha256(disk).hexdigest()) for disk in disks]
    path.write_bytes(b"".join(part + disk for part, disk in zip(frame(VM, files, 0), [*disks, b""], strict=True)))
    return path


def read_disk(path, number):
    chunks = []
    with path.open("rb") as file:
        return extract_disk(file, chunks.append, number).firmware, b"".join(chunks)


def test_upload_takes_each_disk_of_an_ova_and_checks_its_manifest(tmp_path):
    path = write_ova(tmp_path / "ova", [b"KDMV first", b"KDMV second"])
    assert [read_disk(path, number) for number in (0, 1)] == [("uefi", b"KDMV first"), ("uefi", b"KDMV second")]
    path.write_bytes(path.read_bytes().replace(b"second", b"secant"))
    for number, reason in ((None, "--disk"), (1, "checksum"), (2, "no disk 2")):
        with pytest.raises(Invalid, match=reason):
            read_disk(path, number)


def test_ovf_comes_first_and_gives_each_disk_a_place(tmp_path):
    with tarfile.open(write_ova(tmp_path / "ova", [b"KDMV"] * 16)) as tar:
        items = ET.parse(tar.extractfile(tar.next())).findall(".//{*}Item")
    places = {(i.findtext("{*}Parent"), i.findtext("{*}AddressOnParent")) for i in items if i.findtext("{*}Parent")}
    assert len(places) == 16
    assert {int(unit) for _, unit in places} == set(range(16)) - {7}
    assert [item.findtext("{*}VirtualQuantity") for item in items[:2]] == ["2", "1024"]


def test_large_disk_has_its_size_in_a_single_header():
    head, _ = frame(VM, [ImageFacts("vmdk", 20 * GIB, 9 * GIB, "0" * 64)], 0)
    assert tarfile.TarInfo.frombuf(head[-512:], "ascii", "strict").size == 9 * GIB


def test_copy_that_reaches_the_reserve_of_its_disk_leaves_nothing(tmp_path, monkeypatch):
    (tmp_path / "raw").write_bytes(b"x" * 512)
    disk = ExportedDisk(name="disk0", size_bytes=512, source=FileExport(path=str(tmp_path / "raw")))
    free = iter((50, 4))
    monkeypatch.setattr(os, "statvfs", lambda _: SimpleNamespace(f_bavail=next(free), f_blocks=100, f_frsize=GIB))
    with pytest.raises(HostError, match="does not fit"):
        asyncio.run(ImageStore().copy_disk(disk, tmp_path / "exports/copy", "qcow2", print))
    assert os.listdir(tmp_path / "exports") == []


def test_disk_from_qemu_nbd_returns_through_an_ova_and_an_upload(tmp_path_factory):
    folder, store = tmp_path_factory.mktemp("nbd"), ImageStore(check=qemu_img.check)
    raw, vmdk, upload = folder / "raw", folder / "exports/disk", folder / "upload-1.part"
    raw.write_bytes(b"marker!!" * 2**17)

    async def round_trip():
        server = DiskServer("disk1", DiskSpec(str(raw), "raw", "vdb"), folder / "socket")
        try:
            await store.copy_disk(await server.wait_until_ready(), vmdk, "vmdk", print)
        finally:
            await server.stop()
        write_ova(upload, [b"KDMV other", vmdk.read_bytes()])
        await store.convert(upload, check_growth=print, max_bytes=GIB, disk=1)
        return await run("qemu-img", "compare", "-f", "qcow2", str(upload), str(raw))

    assert asyncio.run(round_trip()).code == 0
    assert vmdk.parent.stat().st_mode & 0o777 == 0o700
