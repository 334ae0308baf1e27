"""Describes a physical host. A rescue system may have booted in another way than the host, so the disks decide."""

from __future__ import annotations

import uuid
from typing import Final

from girginosvm.core.converter.disk_choice import DiskChoice
from girginosvm.core.converter.nic_places import NicPlace
from girginosvm.core.converter.settings import DescribedVm
from girginosvm.core.converter.source import SourceNic
from girginosvm.core.errors import Conflict
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.converter import values
from girginosvm.daemon.converter.disks import describe_disk
from girginosvm.daemon.converter.source_host import SourceHost, script

_TABLE_SECTORS: Final = 34  # the MBR, and a GPT with 128 entries
_GPT_SIGNATURE: Final = b"EFI PART"
_EFI_SYSTEM: Final = uuid.UUID("c12a7328-f81f-11d2-ba4b-00a0c93ec93b").bytes_le
_BIOS_BOOT: Final = uuid.UUID("21686148-6449-6e6f-744e-656564454649").bytes_le
_MICROSOFT_RESERVED: Final = uuid.UUID("e3c9e316-0b5c-4db8-817d-f92df00215ae").bytes_le
_MBR_EFI_SYSTEM, _MBR_NTFS = b"\xef", b"\x07"


async def describe(host: SourceHost, devices: str, choice: DiskChoice) -> DescribedVm:
    """Describe the host with these disks. It counts as running while one of them can be written."""
    facts = dict(line.partition(" ")[::2] for line in (await host.shell(script("host_facts.sh"))).split("\n"))
    nics = [
        SourceNic(network=values.printable(key.removeprefix("interface:")), mac=values.mac_address(mac))
        for key, mac in facts.items()
        if key.startswith("interface:")
    ]
    all_paths = list(dict.fromkeys(devices.split(",")))
    values.check_counts(all_paths, nics)
    paths = [all_paths[position] for position in choice.positions(all_paths)]
    disks = [await describe_disk(host, path.removeprefix("/dev/"), path, "raw") for path in paths]
    tables = [await _partition_table(host, path) for path in paths]
    users = [await host.shell(script("device_users.sh"), path, await host.python()) for path in paths]
    in_use = values.printable(", ".join(" ".join(users).split()))
    types = _partition_types(tables[0])
    is_uefi = bool(types & {_EFI_SYSTEM, _MBR_EFI_SYSTEM}) and (_BIOS_BOOT not in types or "firmware" in facts)
    usable_bytes = values.number("MemTotal", facts.get("memory_kib", "0")) * 1024
    remark = phrase(
        "these devices are in use on the source: {devices}; boot a rescue system before you finish the import",
        devices=in_use,
    )
    return DescribedVm(
        platform="physical",
        name=values.printable(facts.get("name", "").partition(".")[0]),
        identity=",".join(map(_disk_id, tables)),  # sda and sdb can change places at a reboot
        vcpu=values.number("processors", facts.get("processors", "0")),
        memory_bytes=-(-usable_bytes // GIB) * GIB,
        firmware="uefi" if is_uefi else "bios",
        os="windows" if types & {_MICROSOFT_RESERVED, _MBR_NTFS} else "linux",
        is_running=bool(in_use),
        disks=tuple(disks),
        nics=tuple(nics),
        remarks=(remark,) if in_use else (),
        disk_names=tuple(all_paths),
        # A rescue system may name the interfaces in another way than the system on the disks.
        nic_places=tuple(NicPlace(reported_name=n.network) if in_use else NicPlace(names=(n.network,)) for n in nics),
    )


async def _partition_table(host: SourceHost, path: str) -> bytes:
    table = await host.output("dd", f"if={path}", "bs=512", f"count={_TABLE_SECTORS}")
    if table.startswith(_GPT_SIGNATURE, 4096) and not _is_gpt(table):
        raise Conflict(
            "import-unsupported",
            phrase(
                "{path} is partitioned for sectors of 4096 bytes, but the disks of VMs have sectors of 512 bytes",
                path=path,
            ),
            hint=phrase("create a VM, and copy the files of the host into it"),
        )
    return table


def _is_gpt(table: bytes) -> bool:
    return table.startswith(_GPT_SIGNATURE, 512)


def _is_mbr(table: bytes) -> bool:
    return table.startswith(b"\x55\xaa", 510)


def _partition_types(table: bytes) -> set[bytes]:
    if _is_gpt(table):
        return {table[entry : entry + 16] for entry in range(1024, len(table), 128)}
    return {table[entry + 4 : entry + 5] for entry in range(446, 510, 16)} if _is_mbr(table) else set()


def _disk_id(table: bytes) -> str:
    if _is_gpt(table):
        return table[568:584].hex()
    return table[440:444].hex() if _is_mbr(table) else ""
