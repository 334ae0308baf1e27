"""Builds the image of the acceptance test's guest, which boots under a BIOS and under UEFI. Pure.

The sources of its machine code are in ``build/selftest-guest``; a test compares them with the bytes here. The disk has
the boot sector, the program for a BIOS, the marker in sector 8, and from sector 16 on an EFI system partition.
"""

from __future__ import annotations

import struct
from functools import cache
from typing import Final

from girginosvm.core.parsing.units import MIB

VIRTUAL_BYTES: Final = MIB  # SeaBIOS does not read a smaller disk
_SECTOR: Final = 512
_CLUSTER: Final = 1 << 16
_MARKER_SECTOR: Final = 8
_PARTITION_START: Final = 16
_PARTITION_SECTORS: Final = _CLUSTER // _SECTOR - _PARTITION_START
_SIGNATURE: Final = b"\x55\xaa"
_LOADER: Final = bytes.fromhex("31c08ed88ec08ed0bc007cfcfbb442b280be1b7ccd13ea007e000010000200007e000001")
_BIOS: Final = bytes.fromhex(
    "bf0090b9400230c0f3aa66bff41a4210e8220266891e108166bff41a4110e8140266891e1481b304e85202b80604ef668b1e1481bf98808b"
    "35660fb74d02660fb74504e8ae0183c70681ff108172e8be0020e8a90166a32092be0420e89f01a32492c706009000a0c70608900028c706"
    "0c900200c706009100a0e86301bd204ea182903b064290740fbafd03eca801755f4d75ec45f4ebe8813e18a08035754bbe2092bf22a0b906"
    "00f3a6753e4883e0036bf0088b848890a30891bf00a0b9060031c0f3abbe12a0b90300f3a5be2092b90300f3a5ff064291be0430b80100e8"
    "0701a182913b06429175f7e8f200eb8dbaf803ec8b3e18813c0a741283ff100f837aff88850092ff061881e96fffc7061881000083ff090f"
    "8562ffc6061a8100be0092b90900e8a100b442e86400b94000803e0092737413803e0092777521be0192bf0088b90800f3a441b443e84200"
    "e2f966c706008800000000b442e83200b020e86c00be0088b90800e85c00668b1e1081be0020e88500e82d00660fb6061a81e82400b00de8"
    "4700b00ae84200e9ebfe6030c0b280be8880c744020100cd13730488261a8161c36689c7b020e82000b9080066c1c70489f8240f3c0a7202"
    "04270430e80a00e2ebc3ace80300e2fac350bafd03eca82074fb58baf803eec3ff064290be003031c0668b1e148166b9020000006650e811"
    "00665866efc366b904000000e8030066edc3665380c304e86b00b004ee80c304e86200660fb7c666ef80c304e856006689c866ef80c304e8"
    "4b00665bc366bb000000806681c300000100e8380066ed6639f8740a6681fb0000ff8072e6c3b334e82200ec88c488e3e81a0066ed6689c1"
    "6681e1ff0000ff6681f909000005740484e475e2c3baf80c6689d866efb2fcc3100001000088000008000000000000001400010000001400"
    "010003000800040001000c00040001000800040000000c0004002000140001000b0016000200000018000200040020000400009028000400"
    "40903000040080901c00020001001600020001001800020004002000040000912800040040913000040080911c0002000100140001000f00"
    "0000000000000000000000"
)
_UEFI: Final = bytes.fromhex(
    "4881ec88000000488b5a60488d0d9600000031d24c8d442430498910ff9340010000b910000000ff531866bafd03eca8017503f4ebf466ba"
    "f803ec3c0a7407e851000000ebe4488d3594000000488b4c24304885c97432ba0c0000004c8d055500000041b940000000488d4424404889"
    "442420ff51184885c0750e837c2446007507488d353b000000ace8060000003c0a75f6eb955066bafd03eca82074fb5866baf803eec30000"
    "6c767f605574be42930be4d76db2720f80010000000c0000017b000820756566692b74706d2030303030303030302030303030303030300d"
    "0a20756566692d74706d2030303030303030302030303030303030300d0a"
)


@cache
def image_file() -> bytes:
    """Return the image in the format qcow2 (docs/interop/qcow2.txt of QEMU), with one cluster of data."""
    in_use = 1 << 63
    header = struct.pack(
        ">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 16, VIRTUAL_BYTES, 0, 1, 3 * _CLUSTER, _CLUSTER, 1, 0, 0
    )
    count_table, counts = (2 * _CLUSTER).to_bytes(8), b"\0\1" * 6
    first_level, second_level = (in_use | 4 * _CLUSTER).to_bytes(8), (in_use | 5 * _CLUSTER).to_bytes(8)
    clusters = (header, count_table, counts, first_level, second_level, disk_start())
    return b"".join(cluster.ljust(_CLUSTER, b"\0") for cluster in clusters)


def disk_start() -> bytes:
    """Return the part of the disk that is not empty."""
    partition = struct.pack("<4xB3xII", 0xEF, _PARTITION_START, _PARTITION_SECTORS)
    boot_sector = (_LOADER.ljust(446, b"\0") + partition).ljust(510, b"\0") + _SIGNATURE
    with_marker = (boot_sector + _BIOS).ljust(_MARKER_SECTOR * _SECTOR, b"\0") + b"-" * 8
    return with_marker.ljust(_PARTITION_START * _SECTOR, b"\0") + _file_system(efi_program())


def _file_system(program: bytes) -> bytes:
    """Return a FAT12 with clusters of one sector, and a program of two sectors as \\EFI\\BOOT\\BOOTX64.EFI."""

    def entry(name: str, cluster: int, size: int = 0) -> bytes:
        return struct.pack("<11sB14xHI", name.ljust(11).encode(), 0x20 if size else 0x10, cluster, size)

    parameters = struct.pack("<HBHBHHBH", _SECTOR, 1, 1, 1, 16, _PARTITION_SECTORS, 0xF8, 1)
    next_clusters = (0xFF8, 0xFFF, 0xFFF, 0xFFF, 5, 0xFFF)
    sectors = (
        (b"\xeb\x3c\x90GIRGINOS" + parameters).ljust(510, b"\0") + _SIGNATURE,
        sum(cluster << 12 * position for position, cluster in enumerate(next_clusters)).to_bytes(9, "little"),
        entry("EFI", 2),
        entry(".", 2) + entry("..", 0) + entry("BOOT", 3),
        entry(".", 3) + entry("..", 2) + entry("BOOTX64 EFI", 4, len(program)),
    )
    return b"".join(sector.ljust(_SECTOR, b"\0") for sector in sectors) + program


def efi_program() -> bytes:
    """Return the program for UEFI as a PE32+ file with one section, which needs no relocation."""
    page = 0x1000
    file_header = struct.pack("<2s58xI4sHH12xHH", b"MZ", 64, b"PE\0\0", 0x8664, 1, 240, 0x22)
    addresses = struct.pack("<H2xI8xIIQII", 0x20B, _SECTOR, page, page, 0, page, _SECTOR)
    sizes = struct.pack("<16xII4xHH36xI128x", 2 * page, _SECTOR, 10, 0x100, 16)
    section = struct.pack("<8sIIII12xI", b".text", _SECTOR, page, _SECTOR, _SECTOR, 0x60000020)
    return (file_header + addresses + sizes + section).ljust(_SECTOR, b"\0") + _UEFI.ljust(_SECTOR, b"\0")
