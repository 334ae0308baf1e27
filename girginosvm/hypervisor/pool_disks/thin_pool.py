"""The steps of LVM that make or enlarge a thin pool. Each looks at what is there, so all can be repeated."""

from __future__ import annotations

import asyncio
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.pool_disks import DATA_PERCENT, THIN_POOL
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.process import run, run_checked
from girginosvm.hypervisor.storage import lvm

Row = dict[str, str]
_DEVICES_FILE: Final = Path("/etc/lvm/devices/system.devices")
_EXTENT_BYTES: Final = 4 * MIB
_MAX_METADATA_BYTES: Final = 15 * GIB
# The metadata can address 63 TiB in chunks of 256 KiB. Larger pools get larger chunks, so that they can still grow.
_LARGE_POOL_BYTES: Final = 16 * 1024 * GIB
# lvcreate first stores the metadata volume and its spare as ordinary volumes with these names.
_PARTS: Final = re.compile(rf"{THIN_POOL}|lvol\d+")
_VOLUME_FIELDS: Final = "lv_name,lv_layout,lv_size,lv_metadata_size,vg_tags"


async def report(program: str, fields: str, *arguments: str) -> list[Row]:
    """Return the rows of lvs, vgs or pvs. Raises HostError, also if LVM or a named object is missing."""
    options = ("--reportformat", "json", "--units", "b", "--nosuffix", "--options", fields)
    text = await run_checked(program, *await guest_devices.lvm_options(), *options, *arguments, max_bytes=64 * MIB)
    try:
        return msgspec.convert(msgspec.json.decode(text)["report"][0][program[:2]], list[Row])
    except (ValueError, LookupError) as error:
        raise HostError("program-failed", f"{program} wrote an unknown report: {error}") from error


def only_on(paths: Sequence[str]) -> tuple[str, str]:
    """Return the option with which LVM reads exactly these disks, whatever its devices file says."""
    return "--devices", ",".join(paths)


async def list_in_devices_file(paths: Sequence[str]) -> None:
    """Let LVM see these disks after a new installation. A host without a devices file must not get one."""
    if await asyncio.to_thread(_DEVICES_FILE.exists):
        listed = await asyncio.to_thread(_DEVICES_FILE.read_text, errors="replace")
        for path in paths:
            if Path(path).name not in listed:
                await run("lvm", "lvmdevices", "--adddev", path)  # Debian has no program of that name


async def volumes_with_data(group: str, paths: Sequence[str]) -> list[str]:
    """Return the logical volumes of the volume group on these disks, except the thin pool itself."""
    rows = await report("lvs", _VOLUME_FIELDS, *only_on(paths), group)
    return [row["lv_name"] for row in rows if not _is_pool(row) and not _is_leftover(row)]


def _is_pool(row: Row) -> bool:
    return row["lv_name"] == THIN_POOL and "pool" in row["lv_layout"].split(",")


def _is_leftover(row: Row) -> bool:
    is_unfinished = lvm.INCOMPLETE_TAG in row["vg_tags"].split(",")
    return is_unfinished and row["lv_layout"] == "linear" and bool(_PARTS.fullmatch(row["lv_name"]))


async def add_disks(group: str, uuids: dict[str, str], *, exists: bool) -> None:
    """Put disks into a new or existing volume group. Without --yes, LVM too refuses a disk with a signature."""
    for path, uuid in uuids.items():
        await lvm.change("pvcreate", "--norestorefile", "--uuid", uuid, path)
    if exists:
        await lvm.change("vgextend", group, *uuids)
    else:
        await lvm.change("vgcreate", "--addtag", lvm.INCOMPLETE_TAG, "-s", f"{_EXTENT_BYTES}b", group, *uuids)


async def fill_group(group: str) -> None:
    """Create the thin pool, or let it grow into the free space of its volume group."""
    (found,) = await report("vgs", "vg_size,vg_tags", group)
    volumes, path = await report("lvs", _VOLUME_FIELDS, group), f"{group}/{THIN_POOL}"
    size_bytes = int(found["vg_size"])
    usable_bytes = _whole_extents(size_bytes * DATA_PERCENT // 100)
    metadata_bytes = _whole_extents(min(max(size_bytes // 1000, 8 * MIB), _MAX_METADATA_BYTES))
    if pool := next(filter(_is_pool, volumes), None):
        await lvm.change("lvchange", "--activate", "y", path)
        if int(pool["lv_metadata_size"]) < metadata_bytes:
            await lvm.change("lvextend", "--poolmetadatasize", f"{metadata_bytes}b", path)
        if int(pool["lv_size"]) < usable_bytes:
            await lvm.change("lvextend", "--size", f"{usable_bytes}b", path)
    else:
        for leftover in filter(_is_leftover, volumes):
            await lvm.change("lvremove", "--yes", f"{group}/{leftover['lv_name']}")
        sizes = ("--size", f"{usable_bytes}b", "--poolmetadatasize", f"{metadata_bytes}b")
        chunks = ("--zero", "y", "--chunksize", "1m" if size_bytes > _LARGE_POOL_BYTES else "256k")
        await lvm.change("lvcreate", "--yes", "--type", "thin-pool", *sizes, *chunks, "--name", THIN_POOL, group)
    if lvm.INCOMPLETE_TAG in found["vg_tags"].split(","):
        await lvm.change("vgchange", "--deltag", lvm.INCOMPLETE_TAG, group)


def _whole_extents(size_bytes: int) -> int:
    return size_bytes // _EXTENT_BYTES * _EXTENT_BYTES
