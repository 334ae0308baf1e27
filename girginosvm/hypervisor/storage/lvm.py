"""Calls the command line tools of LVM (lvm(8)), which print exact sizes as JSON (lvmreport(7))."""

from __future__ import annotations

import asyncio
from typing import Final
from weakref import WeakValueDictionary

import msgspec

from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import PoolFacts
from girginosvm.core.host.pool_paths import lvm_names
from girginosvm.core.ids import is_uuid
from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.core.storage.pool_disks import GROUP_PREFIX
from girginosvm.hypervisor.disks import guest_devices
from girginosvm.hypervisor.process import run_checked

TAG: Final = "girginosvm"
INCOMPLETE_TAG: Final = "girginosvm-incomplete"
# The snapshot that a disk keeps between backups has only this tag, so it is never taken for a disk.
_BACKUP_TAG: Final = "girginosvm-backup"
_BACKUP_INFIX: Final = "-backup-"
# A change waits for others in the same volume group, also for one that asks an administrator to confirm it.
_CHANGE_TIMEOUT_S: Final = 600
# For the time limit of a copy. Slower disks are faulty.
_MIN_BYTES_PER_S: Final = 10 * MIB
_MAX_REPORT_BYTES: Final = 64 * MIB
# With more in use, a thin pool takes no new disks. Without free metadata it stops all writes.
_MAX_DATA_PERCENT: Final = 95
_MAX_METADATA_PERCENT: Final = 90
_GROUP_FIELDS: Final = "vg_uuid,vg_size,vg_free,vg_missing_pv_count"
_VOLUME_FIELDS: Final = (
    "vg_name,lv_name,lv_uuid,lv_size,lv_tags,lv_layout,lv_role,lv_device_open,"
    "pool_lv,data_percent,metadata_percent,zero,thin_id,lv_permissions,vg_mda_size,vg_mda_free"
)
_locks: Final[WeakValueDictionary[str, asyncio.Lock]] = WeakValueDictionary()  # by volume group


class LogicalVolume(msgspec.Struct, frozen=True):
    """A row of lvs(8). All values are texts, and percentages are empty for an inactive volume."""

    vg_name: str
    lv_name: str
    lv_uuid: str
    lv_size: str
    lv_tags: str
    lv_layout: str
    lv_role: str
    lv_device_open: str
    pool_lv: str
    data_percent: str
    metadata_percent: str
    zero: str
    thin_id: str = ""
    lv_permissions: str = ""
    vg_mda_size: str = ""
    vg_mda_free: str = ""

    @property
    def path(self) -> str:
        """Its device."""
        return f"/dev/{self.vg_name}/{self.lv_name}"

    @property
    def is_ours(self) -> bool:
        """Whether girginosvm has created it: it has the tag, and a name like ``<VM id>-<number>``."""
        return TAG in self.lv_tags.split(",") and is_uuid(self.lv_name[:36]) and self.lv_name[36:37] == "-"

    @property
    def backup_of(self) -> tuple[str, str] | None:
        """For a snapshot that is kept between backups: the path of its disk, and its own name."""
        disk, infix, name = self.path.rpartition(_BACKUP_INFIX)
        return (disk, name) if infix and _BACKUP_TAG in self.lv_tags.split(",") else None

    @property
    def is_read_only(self) -> bool:
        """Whether it could not be written to if it were active."""
        return self.lv_permissions == "read-only"

    @property
    def group_metadata_percent(self) -> float:
        """How full the description of its volume group is. The area for that has to hold two versions."""
        return 100 - 200 * int(self.vg_mda_free) / int(self.vg_mda_size) if int(self.vg_mda_size or 0) else 0

    @property
    def is_incomplete(self) -> bool:
        """Whether it is being filled, or was when the process was killed."""
        return INCOMPLETE_TAG in self.lv_tags.split(",")

    @property
    def is_open(self) -> bool:
        """Whether a program uses it."""
        return self.lv_device_open == "open"

    @property
    def has_thick_snapshots(self) -> bool:
        """Whether lvremove would delete snapshots with it. Thin ones stay."""
        return "thickorigin" in self.lv_role.split(",")

    @property
    def thin_pool(self) -> str:
        """The thin pool that it is in, or an empty text."""
        return self.pool_lv if "thin" in self.lv_layout.split(",") else ""

    @property
    def size_bytes(self) -> int:
        """The size that its user sees."""
        return int(self.lv_size)

    @property
    def allocated_bytes(self) -> int:
        """The space that it uses in its thin pool or in the volume group."""
        return round(self.size_bytes * float(self.data_percent or 0) / 100) if self.thin_pool else self.size_bytes


class _VolumeGroup(msgspec.Struct, frozen=True):
    """A row of vgs(8)."""

    vg_uuid: str
    vg_size: str
    vg_free: str
    vg_missing_pv_count: str


class _PhysicalVolume(msgspec.Struct, frozen=True):
    """A row of pvs(8)."""

    pv_name: str


class _Rows(msgspec.Struct, frozen=True):
    lv: tuple[LogicalVolume, ...] = ()
    vg: tuple[_VolumeGroup, ...] = ()
    pv: tuple[_PhysicalVolume, ...] = ()


class _Report(msgspec.Struct, frozen=True):
    report: tuple[_Rows, ...]


async def _report(program: str, fields: str, selection: str) -> _Rows:
    """Return what lvs, vgs or pvs knows of the selected objects: no rows if there are none, or if LVM is missing."""
    # Without a lock it does not wait for changes, which would delay the work on all VMs.
    options = ["--nolocking", "--reportformat", "json", "--units", "b", "--nosuffix", "--options", fields]
    try:
        options += await guest_devices.lvm_options()
        text = await run_checked(program, *options, "--select", selection, max_bytes=_MAX_REPORT_BYTES)
        return msgspec.json.decode(text, type=_Report).report[0]
    except HostError as error:
        if error.code == "program-missing":
            return _Rows()
        raise
    except (msgspec.MsgspecError, IndexError) as error:
        raise HostError("program-failed", f"{program} wrote an unknown report: {error}") from error


async def list_volumes(group: str) -> tuple[LogicalVolume, ...]:
    """Return all logical volumes of a volume group, also other people's, ordered by name."""
    volumes = (await _report("lvs", _VOLUME_FIELDS, f'vg_name="{group}"')).lv
    return tuple(sorted(volumes, key=lambda volume: volume.lv_name))


async def find_volume(path: str) -> LogicalVolume | None:
    """Return the logical volume with this device, or None."""
    group, name = lvm_names(path)
    volumes = (await _report("lvs", _VOLUME_FIELDS, f'vg_name="{group}" && lv_name="{name}"')).lv
    return volumes[0] if volumes else None


async def group_uuid(group: str) -> str | None:
    """Return the UUID of a volume group, or None if this host does not have it."""
    groups = (await _report("vgs", _GROUP_FIELDS, f'vg_name="{group}"')).vg
    return groups[0].vg_uuid if groups else None


async def physical_volumes(group: str) -> list[str]:
    """Return the devices of a volume group. That of a missing one is an empty text."""
    volumes = (await _report("pvs", "pv_name", f'vg_name="{group}"')).pv
    return [volume.pv_name if volume.pv_name.startswith("/") else "" for volume in volumes]


def missing_group(group: str) -> HostError:
    """Return the error for a volume group that this host does not have."""
    detail = f"volume group {group} does not exist on this node; create it with vgcreate"
    if group.startswith(GROUP_PREFIX):  # that of a pool on empty disks, which the node makes itself
        detail = f"volume group {group} does not exist on this node; add a disk with girginosvm storage pool extend"
    return HostError("volume-group-missing", detail)


def missing_thin_pool(group: str, name: str) -> HostError:
    """Return the error for a thin pool that a volume group does not have."""
    detail = f"volume group {group} has no thin pool {name} on this node; create it with lvcreate --type thin-pool"
    return HostError("thin-pool-missing", detail)


async def find_pool(path: str) -> PoolFacts:
    """Return the space of a volume group or thin pool, and why it can take no disks. Raises HostError
    ``volume-group-missing`` or ``thin-pool-missing``."""
    group, name = lvm_names(path)
    groups = (await _report("vgs", _GROUP_FIELDS, f'vg_name="{group}"')).vg
    if not groups:
        raise missing_group(group)
    if int(groups[0].vg_missing_pv_count):
        problem = f"a disk of volume group {group} is missing; pvs shows which"
    else:
        problem = ""
    if not name:
        return PoolFacts(path, int(groups[0].vg_size), int(groups[0].vg_free), problem, groups[0].vg_uuid)
    thin_pool = await find_volume(path)
    if thin_pool is None or "pool" not in thin_pool.lv_layout.split(","):
        raise missing_thin_pool(group, name)
    free_bytes = round(thin_pool.size_bytes * (100 - float(thin_pool.data_percent or 0)) / 100)
    return PoolFacts(
        path, thin_pool.size_bytes, free_bytes, problem or _thin_pool_problem(thin_pool), thin_pool.lv_uuid
    )


def _thin_pool_problem(pool: LogicalVolume) -> str:
    """Return why a thin pool can take no disks, or an empty text. It has no changing numbers, since each change is
    reported to the cluster."""
    name = f"{pool.vg_name}/{pool.lv_name}"
    if not pool.data_percent:
        return f"thin pool {name} is not active; run: lvchange -ay {name}"
    if pool.zero != "zero":
        return f"thin pool {name} would show VMs the data of deleted disks; run: lvchange --zero y {name}"
    if float(pool.metadata_percent or 0) > _MAX_METADATA_PERCENT:
        return f"the metadata of thin pool {name} is nearly full; run: lvextend --poolmetadatasize +1G {name}"
    if float(pool.data_percent) > _MAX_DATA_PERCENT:
        return f"thin pool {name} is nearly full; extend it, for example: lvextend -L +100G {name}"
    return ""


def free_extents_lock(group: str) -> asyncio.Lock:
    """Return the lock that keeps this process from giving the free extents of a volume group to a new volume."""
    return _locks.setdefault(group, asyncio.Lock())


async def create(path: str, thin_pool: str, size_bytes: int) -> None:
    """Create an incomplete volume of at least this size. Raises HostError when its name is taken."""
    group, name = lvm_names(path)
    kind = ("--virtualsize", f"{size_bytes}b", "--thinpool", thin_pool) if thin_pool else ("--size", f"{size_bytes}b")
    # It answers yes when LVM finds signatures of an old file system and asks whether to erase them.
    options = ("--yes", "--addtag", TAG, "--addtag", INCOMPLETE_TAG, "--name", name, *kind)
    async with free_extents_lock(group):
        await change("lvcreate", *options, group)


async def create_snapshot(path: str, origin: str) -> None:
    """Create a thin snapshot, which is complete at once. It is active, also after a boot."""
    options = ("--snapshot", "--setactivationskip", "n", "--addtag", TAG)
    await change("lvcreate", *options, "--name", lvm_names(path)[1], origin)


async def create_backup_snapshot(path: str, name: str) -> None:
    """Create a thin snapshot that is read-only, and that a boot does not activate."""
    options = ("--snapshot", "--permission", "r", "--setactivationskip", "y", "--addtag", _BACKUP_TAG)
    await change("lvcreate", *options, "--name", f"{lvm_names(path)[1]}{_BACKUP_INFIX}{name}", path)


def require_ours(volume: LogicalVolume) -> None:
    """Raise HostError unless girginosvm has created the volume."""
    if not volume.is_ours:
        detail = f"{volume.path} was not created by girginosvm (it lacks the tag {TAG}), and is left alone"
        raise HostError("volume-failed", detail)


def time_limit_s(size_bytes: int) -> float:
    """Return how long it may take to write a volume of this size."""
    return 600 + size_bytes / _MIN_BYTES_PER_S


async def fill_with_zeros(path: str, size_bytes: int) -> None:
    """Overwrite a whole volume of this size, without a flush."""
    # In steps, since the kernel does not interrupt one. It ends with this process, so that the next one can delete
    # the volume.
    command = ("blkdiscard", "--zeroout", "--step", str(GIB), path)
    await run_checked(*command, timeout_s=time_limit_s(size_bytes), ends_with_us=True)


async def extents_of(path: str) -> list[str]:
    """Return where a volume lies in its volume group, as ranges like ``/dev/sdb:0-255``."""
    options = ("--segments", "--noheadings", "--options", "seg_pe_ranges", *await guest_devices.lvm_options())
    ranges = (await run_checked("lvs", *options, path, timeout_s=_CHANGE_TIMEOUT_S)).split()
    if not ranges:
        raise HostError("program-failed", f"lvs shows no extents of {path}")
    return ranges


async def extend(path: str, size_bytes: int, extents: list[str]) -> None:
    """Enlarge a volume to at least this size. If ``extents`` are given, it gets no others."""
    await change("lvextend", "--size", f"{size_bytes}b", path, *extents)


async def rename(path: str, new_path: str) -> None:
    """Give a volume another name in its volume group."""
    await change("lvrename", path, new_path)


async def reduce(path: str, size_bytes: int) -> None:
    """Cut a volume off at this size, whatever it holds."""
    command = ("lvreduce", "--force", "--yes", "--size", f"{size_bytes}b", path)
    try:
        await change(*command, "--fs", "ignore")
    except HostError:  # older releases of LVM lack that option, and look for no file system
        await change(*command)


async def add_tag(path: str, tag: str) -> None:
    """Give a volume a tag, unless it has it."""
    await change("lvchange", "--addtag", tag, path)


async def mark_complete(path: str) -> None:
    """Declare that all data of the volume is on the disk."""
    await change("lvchange", "--deltag", INCOMPLETE_TAG, path)


async def remove(volume: LogicalVolume) -> None:
    """Delete a volume, unless it has been deleted. A newer one with its name stays."""
    if volume.is_open:
        await guest_devices.release([volume.path])
    await change("lvremove", "--yes", "--select", f"lv_uuid={volume.lv_uuid}", volume.vg_name)


async def change(program: str, *arguments: str) -> None:
    """Run a program to its end, also when the caller is cancelled. Killed in between, it could leave a thin pool
    suspended, with all VMs that use it."""
    argv = (program, *await guest_devices.lvm_options(), *arguments)
    running = asyncio.ensure_future(run_checked(*argv, timeout_s=_CHANGE_TIMEOUT_S))
    try:
        await asyncio.shield(running)
    except asyncio.CancelledError:
        await asyncio.wait({running})
        running.exception()
        raise
