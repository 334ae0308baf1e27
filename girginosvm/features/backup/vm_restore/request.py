"""What a restore is asked to do, and the parts that a new VM and a restore in place have in common."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping

import msgspec

from girginosvm.core.errors import NotFound
from girginosvm.core.host.pool_paths import disk_path
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, SavedNic
from girginosvm.features.backup.vm_restore.assignment import Assignment
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.features.storage.pool.records import Pool, find_pool_by_name
from girginosvm.features.storage.pool.service import get_pool
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.records import Disk
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class RestoreRequest(msgspec.Struct, frozen=True, kw_only=True):
    """``node`` and ``pool`` are IDs. ``networks`` has the name or ID of the network that replaces one of the backup,
    and ``pools`` that of a pool.

    A VM that ``is_isolated`` is always a copy, and has no interface and no dedicated cores. It suits a test.
    ``disks`` has the numbers of the only disks that a restore in place replaces. ``other_customer`` allows a backup
    that the VM's present or last customer does not own. ``for_tenant``: the restore must not change what was sold.
    ``despite_disks`` allows the backup of a lost VM that has left newer disks in shared pools.
    ``assignment`` has the name and the addresses of a VM that returns together with others.
    ``or_older``: an older backup is taken if this one turns out to be damaged, and can be read nowhere. With
    ``is_strict`` it has to be damaged at all of its places: one that does not answer is not enough.
    """

    backup: str
    name: str = ""
    replace: bool = False
    purge: bool = False
    disks: tuple[int, ...] = ()
    node: str = ""
    pool: str = ""
    networks: dict[str, str] = {}
    pools: dict[str, str] = {}
    start: bool = False
    live: bool = False
    is_isolated: bool = False
    other_customer: bool = False
    for_tenant: bool = False
    despite_disks: bool = False
    assignment: Assignment | None = None
    or_older: bool = False
    is_strict: bool = False


class Remark(msgspec.Struct, frozen=True):
    """Something that is not as it was at the time of the backup: its text, with the code and values of the text."""

    says: str
    code: str
    values: dict[str, str | int | list[Message]]


class RestoreStarted(msgspec.Struct, frozen=True, omit_defaults=True):
    """The request was accepted. ``operation`` ends when the VM has the disks of the backup. ``warnings``: a hard
    placement rule that its start breaks. ``warnings_said``: their codes and values."""

    vm: str
    operation: str
    node: str
    remarks: list[Remark] = []
    warnings: tuple[str, ...] = ()
    warnings_said: tuple[Message, ...] = ()
    summary: VmSummary | None = None


def as_remarks(messages: Iterable[Message]) -> list[Remark]:
    """Return messages in the form that answers have."""
    return [Remark(message.text, message.code, message.values) for message in messages]


def choose_pools(db: Database, disks: Iterable[SavedDisk], chosen: Mapping[int, str]) -> dict[SavedDisk, Pool]:
    """Return the pool of each disk: the one whose ID is ``chosen`` for its number, or else the one of its name."""
    pools = {}
    for disk in disks:
        pool = get_pool(db, chosen[disk.number]) if chosen.get(disk.number) else find_pool_by_name(db, disk.pool)
        if pool is None:
            raise NotFound(
                "pool-missing",
                phrase("there is no storage pool {name}", name=disk.pool),
                hint=phrase("the VM had a disk there; choose another pool with --pool"),
            )
        pools[disk] = pool
    return pools


def bytes_by_pool(pools: Mapping[SavedDisk, Pool]) -> Counter[str]:
    """Return the space that the disks need, by the ID of their pool."""
    needs = Counter[str]()
    for disk, pool in pools.items():
        needs[pool.id] += disk.size_bytes
    return needs


def new_disks(tx: Tx, vm: str, pools: Mapping[SavedDisk, Pool]) -> list[Disk]:
    """Return the disks that a restore creates. No other disk has had their paths, not even in an earlier cluster."""
    serial = tx.log_time_ms + tx.index
    return [
        Disk(
            vm=vm,
            n=disk.number,
            pool=pool.id,
            path=disk_path(pool.path, f"{vm}-{disk.number}-{serial}", pool.kind.format),
            format=pool.kind.format,
            size_bytes=disk.size_bytes,
            image="",
            image_format="",
            full_copy=True,
        )
        for disk, pool in pools.items()
    ]


def has_same_interfaces(saved: Iterable[SavedNic], present: Iterable[SavedNic]) -> bool:
    """Return whether the network settings on the disks of a backup still fit."""
    return set(saved) == set(present)


def with_network_reset(options: VmOptions, instance: int) -> VmOptions:
    """Return options with which cloud-init writes the network settings again, and nothing else."""
    return msgspec.structs.replace(options, instance=instance, network_only=True, has_reset_hook=True)
