"""Tells the format of a file from its bytes, and says what to do with one that cannot be used."""

from __future__ import annotations

from typing import Final

HEAD_BYTES: Final = 0x8006
COMPRESSIONS: Final = {"gzip": b"\x1f\x8b\x08", "xz": b"\xfd7zXZ\0", "bzip2": b"BZh"}
DISKS_WITH_HEADER: Final = ("qcow2", "vmdk", "vhdx", "vpc", "vdi")
# Offset, bytes and format. A tar file begins with a name, and an ISO image for USB sticks also has a boot sector.
_SIGNATURES: Final = (
    (0, b"QFI\xfb", "qcow2"),
    (257, b"ustar\x0000", "tar"),
    (257, b"ustar  \0", "tar"),
    *((0, signature, name) for name, signature in COMPRESSIONS.items()),
    (0, b"KDMV", "vmdk"),
    (0, b"vhdxfile", "vhdx"),
    (0, b"conectix", "vpc"),
    (64, b"\x7f\x10\xda\xbe", "vdi"),
    (257, b"ustar", "tar"),
    (0, b"\x28\xb5\x2f\xfd", "zstd"),
    (0, b"\x50\x2a\x4d\x18", "zstd"),  # as pzstd writes it
    (0, b"\x04\x22\x4d\x18", "lz4"),
    (0, b"PK\x03\x04", "ZIP"),
    (0, b"PK\x07\x08", "ZIP"),
    (0, b"7z\xbc\xaf\x27\x1c", "7z"),
    (0, b"Rar!\x1a\x07", "RAR"),
    (0, b"# Disk DescriptorFile", "vmdk-descriptor"),
    (0, b"COWD", "vmdk-delta"),
    (0, b"\xbe\xba\xfe\xca\0\0\0\0", "vmdk-delta"),
    (0, b"QED\0", "qed"),
    (0, b"WithoutFreeSpace", "parallels"),
    (0, b"WithouFreSpacExt", "parallels"),
    (0, b"VMA\0", "vma"),
    (0, b"LUKS\xba\xbe", "luks"),
    (0x8001, b"CD001", "iso"),
    (510, b"\x55\xaa", "raw"),
)
HAS_PARENT: Final = (
    "the image refers to other files: it has only the changes since a snapshot; export it as one file, without "
    "snapshots"
)
SPLIT_VMDK: Final = (
    "join the files of this VMDK on your computer, and upload the result: qemu-img convert -O qcow2 DISK.vmdk new.qcow2"
)
_NO_IMAGE: Final = (
    "the file is not an image: neither qcow2, VMDK in one file, VHDX, VHD, VDI, OVA, ISO, nor a raw disk with a "
    "partition table"
)
_REASONS: Final = {
    **{
        name: f"{name} is not supported; use: {name} -dc FILE | girginosvm image upload NAME --file -"
        for name in ("zstd", "lz4")
    },
    **{name: f"the file is a {name} archive; unpack it, and upload the disk in it" for name in ("ZIP", "7z", "RAR")},
    **{
        name: f"the format {name} is not supported; convert it with: qemu-img convert -f {name} -O qcow2 FILE new.qcow2"
        for name in ("qed", "parallels")
    },
    **dict.fromkeys(
        (*COMPRESSIONS, "tar"),
        "the file is compressed or archived more than once; unpack it, and upload the disk that is in it",
    ),
    "vmdk-descriptor": f"the file is not an image, only the descriptor of a VMDK in several files; {SPLIT_VMDK}",
    "vmdk-delta": HAS_PARENT,
    "vma": "the file is a backup of Proxmox; unpack it with: vma extract FILE DIRECTORY, and upload its disk",
    "luks": "the image is encrypted; upload a copy without encryption",
    "ovf": "the file is not an image, only the description of a VM (OVF); upload the disk that it names, or the OVA",
}


def detect_format(head: bytes) -> str:
    """Return the format of a file that begins with these ``HEAD_BYTES``, or an empty string."""
    found = next((name for offset, signature, name in _SIGNATURES if head.startswith(signature, offset)), "")
    return found or ("ovf" if b"schemas.dmtf.org/ovf/" in head else "")


def why_unusable(kind: str) -> str:
    """Return why a file of this format cannot be converted, and what to do."""
    return _REASONS.get(kind, _NO_IMAGE)
