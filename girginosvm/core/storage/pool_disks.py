"""Names and data types for thin pools that girginosvm makes on empty disks."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.host.pool_paths import lvm_names, lvm_pool
from girginosvm.core.storage.pool_keys import NO_CRYPTSETUP, ClusterKeys
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase

GROUP_PREFIX: Final = "gvm-"
THIN_POOL: Final = "thin"
MIN_DISK_BYTES: Final = 1 << 30
# The rest of the volume group is for the metadata of the thin pool, its spare copy, and a repair.
DATA_PERCENT: Final = 97
NO_LVM: Final = phrase("LVM is not installed; install the package lvm2, and restart the service girginosvm")


class HostDisk(msgspec.Struct, frozen=True, kw_only=True):
    """A disk or RAID array of a host. Its ``id`` never passes to another disk, as its ``name`` can.

    ``pool``: the name of the storage pool that it was given to. ``reason``: why it does not count as empty.
    """

    id: str
    name: str
    size_bytes: int
    sector_bytes: int = 512
    model: str = ""
    serial: str = ""
    pool: str = ""
    reason: Message | None = None


class DiskSurvey(msgspec.Struct, frozen=True, kw_only=True):
    """The disks of a host. ``needed`` says, by the name of a pool, why its disks must not be released."""

    disks: tuple[HostDisk, ...]
    has_lvm: bool = True
    has_cryptsetup: bool = True
    volume_groups: tuple[str, ...] = ()
    needed: dict[str, Message] = {}


class DiskOrder(msgspec.Struct, frozen=True):
    """Gives disks, by their IDs, to the pool with this name. ``request`` stays the same when work is resumed.

    With ``encryption`` they are encrypted, unless the host has disks of the pool that are not.
    """

    pool: str
    disks: tuple[str, ...]
    request: str
    encryption: ClusterKeys | None = None


def group_of(pool: str) -> str:
    """Return the volume group of the pool with this name."""
    return GROUP_PREFIX + pool


def path_of(pool: str) -> str:
    """Return the path of the pool with this name."""
    return lvm_pool(group_of(pool), THIN_POOL)


def name_at(path: str) -> str:
    """Return the name with which the pool at this path was created on empty disks; empty if it was not."""
    group = lvm_names(path)[0]
    return group.removeprefix(GROUP_PREFIX) if group.startswith(GROUP_PREFIX) else ""


def given_to(pool: str) -> Message:
    """Return why a disk of a pool does not count as empty."""
    return phrase("it belongs to storage pool {pool}", pool=pool)


def has_volumes(pool: str, names: list[str]) -> Message:
    """Return why the disks of a pool with these logical volumes must not be released."""
    shown = ", ".join(names[:3] + ["..."] * (len(names) > 3))
    return phrase("volume group {group} still has logical volumes: {names}", group=group_of(pool), names=shown)


def find_obstacle(survey: DiskSurvey, pool: str, ids: tuple[str, ...], *, encrypts: bool = False) -> Message | None:
    """Return why these disks cannot be given to a pool, or None. Disks that it has already are no obstacle."""
    if not survey.has_lvm:
        return NO_LVM
    if encrypts and not survey.has_cryptsetup:
        return NO_CRYPTSETUP
    if missing := sorted(set(ids) - {disk.id for disk in survey.disks}):
        return phrase("the disk {disk} is no longer connected", disk=missing[0])
    own = [disk for disk in survey.disks if disk.pool == pool]
    new = [disk for disk in survey.disks if disk.id in ids and disk.pool != pool]
    for disk in new:
        if disk.reason:
            return unusable(disk.name, disk.reason)
    if group_of(pool) in survey.volume_groups and not own:
        return phrase("a volume group {group} exists already", group=group_of(pool))
    if len({disk.sector_bytes for disk in (*own, *new)}) > 1:
        return phrase("the disks of one pool must have the same sector size")
    return None


def unusable(name: str, reason: Message) -> Message:
    """Return the sentence that refuses a disk."""
    return phrase("the disk {disk} cannot be used: {reason}", disk=name, reason=reason)
