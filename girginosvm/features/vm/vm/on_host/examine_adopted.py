"""Finds out what the disks of an adopted VM are based on, and whether girginosvm has created the VM."""

from __future__ import annotations

import os
import re
from typing import Final

from msgspec.structs import replace

from girginosvm.core.host.host_types import SECOND_ISO_SERIAL, SEED_SERIAL, DiskSpec, drive_serial
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.host.vm_types import Definition
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.vm.adopted_disks import AdoptedDisk, ReportAdoptedVm
from girginosvm.features.vm.vm.options import VmOptions, platform_of
from girginosvm.features.vm.vm.records import Disk, disks_of, nics_of

# A disk that was attached keeps the ID of its first VM, and its number there, in its name.
_VOLUME_NAME: Final = re.compile(r"[0-9a-f-]{36}-\d+(?:-\d+)?")
_SEED_SERIAL: Final = re.compile(rf"{SEED_SERIAL}(?:-(\d+))?")


async def examine(context: NodeContext, vm: str) -> None:
    """Report what the database lacks about an adopted VM. Raises HostError while a disk cannot be read."""
    disks, nics, pools, level = await context.read(
        lambda reader: (
            disks_of(reader, vm),
            nics_of(reader, vm),
            reader.load(Pool, "SELECT * FROM pool ORDER BY created_index, id"),
            reader.level,
        )
    )
    if level < ReportAdoptedVm.action.levels[0]:
        return
    sizes = await context.host.domains.disk_sizes(vm)
    definition = await context.host.devices.read_definition(vm)
    defined = {disk.path: disk for disk in definition.disks if not disk.read_only}
    found = tuple([await _examine_disk(context, disk, defined.get(disk.path), sizes, pools) for disk in disks])
    is_own = (
        bool(found)
        and all(disk.pool for disk in found)
        and len({disk.own_number for disk in found}) == len(defined)
        and sorted(definition.macs) == sorted(nic.mac for nic in nics)
    )
    options = _own_options(context, vm, definition) if is_own else None
    has_news = any(
        (new.size_bytes and new.size_bytes != old.size_bytes) or (new.image and new.image != old.image)
        for old, new in zip(disks, found, strict=True)
    )
    if options is not None or has_news:
        await context.propose(ReportAdoptedVm(vm=vm, node=context.node, disks=found, options=options))


async def _examine_disk(
    context: NodeContext, disk: Disk, defined: DiskSpec | None, sizes: dict[str, int], pools: list[Pool]
) -> AdoptedDisk:
    chain = await context.host.volumes.backing_chain(disk.path, disk.format) if os.path.isabs(disk.path) else ()
    image = _image_of(context, chain[-1]) if chain else ""
    found = AdoptedDisk(number=disk.n, size_bytes=sizes.get(disk.path, 0), image=image)
    name = os.path.basename(disk.path).removesuffix(f".{disk.format}")
    match = re.fullmatch(rf"{disk.vm[:8]}-(\d+)", defined.serial if defined else "")
    if not match or not _VOLUME_NAME.fullmatch(name) or len(chain) != bool(image):
        return found
    # A volume group also lists the volumes of its thin pools, so those come first. Their paths are longer.
    for pool in sorted(pools, key=lambda pool: -len(pool.path)):
        path = disk_path(pool.path, name, disk.format)
        if context.host_path(path) == disk.path and await _has_volume(context, pool, disk.path):
            return replace(found, pool=pool.id, path=path, own_number=int(match[1]))
    return found


async def _has_volume(context: NodeContext, pool: Pool, path: str) -> bool:
    return any(volume.path == path for volume in await context.host.volumes.observe(context.host_path(pool.path)))


def _image_of(context: NodeContext, path: str) -> str:
    """Return the ID of the image that has this file, or an empty text."""
    directory, name = os.path.split(os.path.realpath(path))
    return name.partition(".")[0] if directory == os.path.realpath(context.image_path("")) else ""


def _own_options(context: NodeContext, vm: str, definition: Definition) -> VmOptions | None:
    """Return the options with which girginosvm writes this definition, or None if there are none."""
    options = VmOptions(
        limits=definition.limits, secure_boot=definition.secure_boot, tpm=definition.tpm, **platform_of(definition)
    )
    has_seed = False
    for disk in (disk for disk in definition.disks if disk.read_only):
        if (seed := _SEED_SERIAL.fullmatch(disk.serial)) and disk.path == str(context.seed_path(vm)):
            options, has_seed = replace(options, instance=int(seed[1] or 0)), True
        elif (iso := _image_of(context, disk.path)) and disk.serial == SECOND_ISO_SERIAL:
            options = replace(options, second_iso=iso)
        elif iso:
            options = replace(options, iso=iso, boots_iso=disk.serial == drive_serial(boots_iso=True))
        else:
            return None
    return options if has_seed and not definition.has_extras else None
