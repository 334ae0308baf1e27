"""The parsers of uploaded files give a result or a refusal with its reason, for any input."""

import bz2
import contextlib
import gzip
import hashlib
import io
import lzma
import random
import re
import struct
import subprocess
import tempfile
import tracemalloc
from functools import partial

import pytest

from girginosvm.core.errors import Invalid
from girginosvm.hypervisor.storage.image_files import archive, boot_records, compression, disk_headers, formats
from girginosvm.hypervisor.storage.image_files.ovf import Ovf, parse_ovf
from girginosvm.hypervisor.storage.qcow2 import read_header
from tests.support.disk_files import (
    EFI_PARTITION,
    GRUB_PARTITION,
    LINUX_PARTITION,
    dynamic_vhd,
    gpt_disk,
    ovf,
    tar,
    vhd_footer,
    with_vhd_checksum,
)

DISK = gpt_disk(LINUX_PARTITION, size=4096)
PACKERS = {"gzip": partial(gzip.compress, mtime=0), "xz": partial(lzma.compress, preset=0), "bzip2": bz2.compress}


def unpacked(data, kind):
    return b"".join(compression.decompress(io.BytesIO(data), kind))


def examined(data):
    return disk_headers.examine_disk(io.BytesIO(data), formats.detect_format(data[: formats.HEAD_BYTES]))


def extracted(data):
    chunks = []
    with tempfile.TemporaryFile(buffering=0) as file:
        file.write(data)
        archive.extract_disk(file, chunks.append)
    return b"".join(chunks)


def firmware_of_qcow2(data):
    file = io.BytesIO(data)
    return boot_records.needed_firmware(boot_records.Qcow2Content(file, read_header(file, len(data))).read)


def converted(tmp_path, disk, options):
    (tmp_path / "disk").write_bytes(disk)
    subprocess.run(["qemu-img", "convert", "-fraw", "-O", *options.split(), "disk", "out"], cwd=tmp_path, check=True)
    return (tmp_path / "out").read_bytes()


def changed(data, offset, new):
    offset %= len(data)
    return data[:offset] + new + data[offset + len(new) :]


@pytest.mark.parametrize("kind", PACKERS)
def test_streams_are_joined_and_padding_and_signature_are_ignored(kind):
    first, second = bytes(3 << 20), random.Random(1).randbytes(200_000)
    data = PACKERS[kind](first) + bytes(70_000) + PACKERS[kind](second) + b"# signature of the image\0\0\0"
    assert unpacked(data, kind) == first + second


@pytest.mark.parametrize("kind", PACKERS)
def test_damaged_later_stream_is_not_taken_for_a_signature(kind):
    stream = PACKERS[kind](DISK)
    for later in (stream[:1], stream[:-3], changed(stream, 0, b"?"), changed(stream, 30, b"??"), b"x" * 70_000):
        with pytest.raises(Invalid, match="incomplete or damaged"):
            unpacked(stream + later, kind)


@pytest.mark.parametrize(
    ("system", "firmware"),
    [
        ('<vmw:Config vmw:key="firmware" vmw:value="efi"/>', "uefi"),
        ('<vmw:ExtraConfig vmw:key="firmware" vmw:value="bios"/>', "bios"),
        ('<vbox:Machine><Hardware><Firmware type="EFI64"/></Hardware></vbox:Machine>', "uefi"),
        ('<BiosType ovf:custom="true">2</BiosType>', "uefi"),
        ("<BiosType>1</BiosType>", "bios"),
        ('<Data Name="HVM_boot_params"><Value>order=cd;firmware=uefi;</Value></Data>', "uefi"),
        ("<vssd:VirtualSystemType>Microsoft:Hyper-V:SubType:2</vssd:VirtualSystemType>", "uefi"),
        ('<vmw:Config vmw:key="bootOptions.efiSecureBootEnabled" vmw:value="false"/>', ""),
    ],
)
def test_ovf_of_each_program_tells_the_firmware(system, firmware):
    assert parse_ovf(ovf("a", system=system)).firmware == firmware


@pytest.mark.parametrize("units", ["byte * 2^30", "GigaBytes"])
def test_ovf_tells_the_capacity(units):
    description = parse_ovf(ovf("a", disk=f'ovf:capacity="8" ovf:capacityAllocationUnits="{units}"'))
    assert description.disks[0].capacity_bytes == 8 << 30


def test_ovf_with_entities_or_many_levels_says_nothing():
    assert parse_ovf(ovf("&a;").replace(b"?>", b'?><!DOCTYPE e [<!ENTITY a "b">]>')) == Ovf()
    assert parse_ovf(ovf("a", system="<a>" * 99 + "</a>" * 99)) == Ovf()


def manifest(name, data, line="SHA256({name})= {sha256}\r\n"):
    return line.format(name=name, sha1=hashlib.sha1(data).hexdigest(), sha256=hashlib.sha256(data).hexdigest()).encode()


ARCHIVES = {
    "oVirt": {"vm.ovf": ovf("5f0c2a1e", disk='ovf:parentRef=""'), "pad": bytes(512), "5f0c2a1e": DISK},
    "a floppy beside it": {"a.ovf": ovf("my%20disk"), "floppy.img": b"x", "./my disk": DISK, "._my disk": b"x"},
    "parts": {"a.ovf": ovf("d", file='ovf:size="4096"'), "d.000000000": DISK[:999], "d.000000001": DISK[999:]},
    "manifest": {"a.ovf": ovf("d"), "d": DISK, "a.mf": manifest("d", DISK) + manifest("a.ovf", ovf("d"))},
    "no OVF, no suffix": {"README": b"text", "disk": DISK},
}
OTHER = changed(DISK, 3000, b"x")
REFUSED_ARCHIVES = {
    "changed disk": ({"a.ovf": ovf("d"), "a.mf": manifest("d", OTHER), "d": DISK}, "checksum"),
    "VirtualBox": ({"d.raw": DISK, "a.mf": manifest("d.raw", OTHER, "SHA1 ({name}) = {sha1}")}, "checksum"),
    "sha256sum": ({"d.raw": DISK, "a.mf": manifest("d.raw", OTHER, "{sha256}  {name}\n")}, "checksum"),
    "changed OVF": ({"a.ovf": ovf("d"), "a.mf": manifest("a.ovf", b""), "d": DISK}, "'a.ovf' does not have"),
    "two disks": ({"a.ovf": ovf("a", "b"), "a": DISK, "b": DISK}, "2 disks"),
    "one of two": ({"a.ovf": ovf("a.raw", "b.raw"), "a.raw": DISK}, "2 disks"),
    "no disk": ({"a.ovf": ovf("a")}, "lacks the disk 'a'"),
    "parent": ({"a.ovf": ovf("a", disk='ovf:parentRef="b"'), "a": DISK}, "snapshot"),
    "missing part": ({"a.ovf": ovf("d", file='ovf:size="4096"'), "d.000000000": DISK[:999]}, "incomplete"),
    "flat VMDK": ({"a.vmdk": b"# Disk DescriptorFile", "a-flat.vmdk": DISK}, "VMDK in several files"),
    "XVA": ({"ova.xml": b"<value/>", "Ref:1/00000000": DISK}, "XVA"),
}


@pytest.mark.parametrize("members", ARCHIVES.values(), ids=ARCHIVES)
def test_disk_of_an_archive_is_found(members):
    assert extracted(tar(members)) == DISK


@pytest.mark.parametrize(("members", "reason"), REFUSED_ARCHIVES.values(), ids=REFUSED_ARCHIVES)
def test_archive_without_one_sound_disk_is_refused(members, reason):
    with pytest.raises(Invalid, match=reason):
        extracted(tar(members))


VHD = dynamic_vhd(DISK)
REFUSED_FILES = {
    "VHD with a parent": (dynamic_vhd(DISK, 4), "snapshot"),
    "first footer": (changed(VHD, 100, b"x"), "footer of the VHD has a wrong checksum"),
    "last footer": (changed(VHD, -100, b"x"), "footer of the VHD has a wrong checksum"),
    "header": (changed(VHD, 900, b"x"), "header of the VHD has a wrong checksum"),
    "other footer": (VHD[:-512] + vhd_footer(8192, 3), "differ"),
    "short fixed VHD": (DISK + vhd_footer(8192, 2), "incomplete"),
    "ZIP": (b"PK\x03\x04" + DISK, "ZIP archive; unpack it"),
    "7z": (b"7z\xbc\xaf\x27\x1c", "7z archive; unpack it"),
    "delta of ESXi": (b"COWD", "snapshot"),
    "OVF alone": (ovf("a"), "upload the disk that it names"),
}


@pytest.mark.parametrize(("data", "reason"), REFUSED_FILES.values(), ids=REFUSED_FILES)
def test_file_that_is_no_whole_disk_is_refused(data, reason):
    with pytest.raises(Invalid, match=reason):
        examined(data)


def test_vdi_vhdx_and_vmdk_with_a_parent_are_refused(tmp_path):
    vdi, vhdx, vmdk = (converted(tmp_path, gpt_disk(), name) for name in ("vdi", "vhdx", "vmdk"))
    metadata = vhdx.index(b"metadata")
    parameters = metadata + struct.unpack_from("<I", vhdx, metadata + 48)[0]  # the first item
    children = (
        changed(vdi, 0x4C, b"\4"),
        changed(vhdx, parameters + 4, b"\2"),
        vmdk.replace(b"=ffffffff", b"=0badcafe"),
    )
    for parent, child in zip((vdi, vhdx, vmdk), children, strict=True):
        assert examined(parent)[1] == 2 << 20
        with pytest.raises(Invalid, match="snapshot"):
            examined(child)


def test_each_file_of_a_split_vmdk_says_how_to_join_them(tmp_path):
    descriptor = converted(tmp_path, gpt_disk(), "vmdk -o subformat=twoGbMaxExtentSparse")
    for data in (descriptor, (tmp_path / "out-s001").read_bytes()):
        with pytest.raises(Invalid, match="join the files"):
            examined(data)


def mbr_disk(partition_type, boot_code):
    return changed(gpt_disk(boot_code=boot_code), 450, bytes([partition_type]))


def cd(*platforms):
    heads = b"".join(
        bytes([kind, platform]).ljust(64, b"\0") for kind, platform in zip((1, 0x91), platforms, strict=False)
    )
    record = b"\0CD001\1EL TORITO SPECIFICATION".ljust(0x47, b"\0") + b"\x12"
    return (bytes(0x8800) + record.ljust(2048, b"\0") + heads).ljust(1 << 16, b"\0")


@pytest.mark.parametrize(
    ("disk", "firmware"),
    [
        (gpt_disk(EFI_PARTITION), "uefi"),
        (gpt_disk(LINUX_PARTITION, EFI_PARTITION, boot_code=b"as parted writes it"), "uefi"),
        (gpt_disk(GRUB_PARTITION, EFI_PARTITION), "uefi"),
        (gpt_disk(GRUB_PARTITION, EFI_PARTITION, boot_code=b"code"), ""),
        (gpt_disk(GRUB_PARTITION, LINUX_PARTITION, boot_code=b"code"), "bios"),
        (gpt_disk(LINUX_PARTITION), ""),
        (mbr_disk(0xEF, b""), "uefi"),
        (mbr_disk(0x83, b"code"), "bios"),
        (mbr_disk(0x0C, b"code"), ""),
        (cd(0xEF), "uefi"),
        (cd(0, 0xEF), ""),
    ],
    ids=lambda value: value if isinstance(value, str) else "disk",
)
def test_boot_records_tell_the_firmware(disk, firmware):
    assert boot_records.needed_firmware(partial(disk_headers.read_at, io.BytesIO(disk))) == firmware


@pytest.mark.parametrize("options", ["", "-c", "-o compat=0.10", "-c -o cluster_size=512", "-o extended_l2=on"])
def test_partitions_are_read_from_each_kind_of_qcow2(tmp_path, options):
    assert firmware_of_qcow2(converted(tmp_path, gpt_disk(EFI_PARTITION), f"qcow2 {options}")) == "uefi"


def mutations(data, count, pieces=(b"\0", b"\1", b"\x7f", b"\xff", bytes(8), b"\xff" * 8)):
    """Copies with a few bytes changed where the original has content, or cut off there."""
    chance = random.Random(25)
    places = [found.start() for found in re.finditer(rb"[^\0]", data)]
    for _ in range(count):
        copy = data
        for _ in range(chance.randint(1, 3)):
            copy = changed(copy, chance.choice(places) - chance.randrange(4), chance.choice(pieces))
        yield copy[: chance.choice(places)] if chance.random() < 0.1 else copy


@contextlib.contextmanager
def little_memory():
    tracemalloc.start()
    try:
        yield
        assert tracemalloc.get_traced_memory()[1] < 32 << 20
    finally:
        tracemalloc.stop()


def assert_result_or_refusal(parse, inputs):
    outcomes = set()
    with little_memory():
        for data in inputs:
            try:
                parse(data)
                outcomes.add("result")
            except Invalid as error:
                outcomes.add(error.code)
    assert outcomes == {"result", "image-unsafe"}


def test_any_ovf_gives_a_result():
    sound = ovf("a", file='ovf:size="1"', disk='ovf:capacity="8"', system="<BiosType>2</BiosType>")
    pieces = (b"<", b">", b'"', b"&", b"\0", b"\xff", b"9" * 30, b"-", b":", b' encoding="utf-7"?>', b"<a>", b" ")
    with little_memory():
        assert {parse_ovf(data).firmware for data in mutations(sound, 2000, pieces)} == {"", "uefi"}


def test_any_vhd_header_gives_a_result_or_a_refusal():
    def with_checksums(data):
        footer = with_vhd_checksum(data[:512].ljust(512, b"\0"), 64)
        return footer + with_vhd_checksum(data[512:].ljust(1024, b"\0"), 36) + footer

    assert_result_or_refusal(examined, [*mutations(VHD, 300), *map(with_checksums, mutations(VHD[:1536], 700))])


@pytest.mark.parametrize("options", ["vmdk", "vdi", "vhdx -o log_size=1M,block_size=1M", "qcow2 -c"])
def test_any_other_header_gives_a_result_or_a_refusal(tmp_path, options):
    sound = converted(tmp_path, gpt_disk(EFI_PARTITION, size=1 << 16), options)
    sound = sound[: sound.find(b"metadata") + 70_000] if "vhdx" in options else sound
    assert_result_or_refusal(firmware_of_qcow2 if "qcow2" in options else examined, mutations(sound, 60))


def test_any_archive_gives_a_result_or_a_refusal():
    assert_result_or_refusal(extracted, mutations(tar(ARCHIVES["manifest"] | {"long" * 40: b"x"}), 200))
