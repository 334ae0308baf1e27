"""Small disks, OVF files and archives, laid out as other hypervisors export them."""

from __future__ import annotations

import io
import struct
import tarfile
import uuid

EFI_PARTITION = "c12a7328-f81f-11d2-ba4b-00a0c93ec93b"
GRUB_PARTITION = "21686148-6449-6e6f-744e-656564454649"
LINUX_PARTITION = "0fc63daf-8483-4772-8e79-3d69d8477de4"


def gpt_disk(*partition_types: str, boot_code: bytes = b"", size: int = 2 << 20) -> bytes:
    """A raw disk with a GPT, without its checksums, and with a mark in its last sector."""
    last = size // 512 - 1
    mbr = boot_code.ljust(446, b"\0") + struct.pack("<4xB3xII", 0xEE, 1, last).ljust(64, b"\0") + b"\x55\xaa"
    header = struct.pack("<8s16xQQ32xQII", b"EFI PART", 1, last, 2, 128, 128).ljust(512, b"\0")
    entries = b"".join(uuid.UUID(kind).bytes_le.ljust(128, b"\0") for kind in partition_types)
    return (mbr + header + entries).ljust(size - 8, b"\0") + b"the end."


def with_vhd_checksum(block: bytes, offset: int) -> bytes:
    """A footer or header of a VHD with the right checksum at this offset."""
    total = sum(block) - sum(block[offset : offset + 4])
    return block[:offset] + struct.pack(">I", ~total & 0xFFFFFFFF) + block[offset + 4 :]


def vhd_footer(size: int, disk_type: int) -> bytes:
    """A footer as XCP-ng writes it: the geometry is less than the size. Types: 2 fixed, 3 dynamic, 4 differencing."""
    header_at = 2**64 - 1 if disk_type == 2 else 512
    fields = (b"conectix", 2, 1 << 16, header_at, b"caml", size, size, size // 512 // 68 % 65536, 4, 17, disk_type)
    return with_vhd_checksum(struct.pack(">8sIIQ4x4s8xQQHBBI", *fields).ljust(512, b"\0"), 64)


def dynamic_vhd(disk: bytes, disk_type: int = 3) -> bytes:
    """A VHD with one block, for a disk of 2 MiB."""
    footer = vhd_footer(len(disk), disk_type)
    header = struct.pack(">8sqQIII", b"cxsparse", -1, 1536, 1 << 16, 1, len(disk)).ljust(1024, b"\0")
    table = struct.pack(">I", 4).ljust(512, b"\xff")
    return footer + with_vhd_checksum(header, 36) + table + b"\xff" * 512 + disk + footer


def ovf(*disk_names: str, file: str = "", disk: str = "", system: str = "") -> bytes:
    """An OVF with these disks. The other arguments are added to each File, each Disk, and the VirtualSystem."""
    files = "".join(f'<File ovf:id="f{n}" ovf:href="{name}" {file}/>' for n, name in enumerate(disk_names))
    disks = "".join(f'<Disk ovf:diskId="d{n}" ovf:fileRef="f{n}" {disk}/>' for n in range(len(disk_names)))
    return (
        '<?xml version="1.0"?><Envelope xmlns:ovf="http://schemas.dmtf.org/ovf/envelope/1">'
        f"<References>{files}</References><DiskSection>{disks}</DiskSection>"
        f"<VirtualSystem>{system}</VirtualSystem></Envelope>"
    ).encode()


def tar(members: dict[str, bytes]) -> bytes:
    """An archive with these files, in this order."""
    output = io.BytesIO()
    with tarfile.open(fileobj=output, mode="w") as archive:
        for name, data in members.items():
            member = tarfile.TarInfo(name)
            member.size = len(data)
            archive.addfile(member, io.BytesIO(data))
    return output.getvalue()
