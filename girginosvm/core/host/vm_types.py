"""Data types that the features and the drivers share for definitions, snapshots, and the load of VMs and hosts."""

from __future__ import annotations

from typing import Literal

import msgspec

from girginosvm.core.host.host_types import DiskBus, DiskSpec, DomainSpec, GuestOs, Limits, NicModel, VolumeSpec
from girginosvm.core.texts.messages import Message

# What a snapshot has. ``frozen``: the guest had flushed its file systems. ``crash``: as after a power failure.
Consistency = Literal["stopped", "frozen", "crash", "memory"]


class Definition(msgspec.Struct, frozen=True, kw_only=True):
    """What a domain has at its next start. ``has_extras``: dedicated cores, or devices that girginosvm never adds."""

    disks: tuple[DiskSpec, ...]
    macs: tuple[str, ...]
    limits: Limits
    secure_boot: bool
    tpm: bool
    has_extras: bool = False
    os: GuestOs = "linux"
    disk_bus: DiskBus = "virtio"
    nic_model: NicModel = "virtio"
    # The fields below are for the conversion of an adopted VM.
    text: str = ""  # the XML, with its passwords
    data_targets: tuple[str, ...] = ()  # the device names of its writable hard disks, the one that boots first
    losses: tuple[Message, ...] = ()
    obstacles: tuple[Message, ...] = ()


class SnapshotSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A snapshot inside the qcow2 files ``disks``. ``memory_path``: the file for the guest's memory, or empty.
    ``domain``: the VM as it is on this host now, since the memory may have been saved on another one.
    ``sizes``: the bytes that each disk must have after a revert, by path, since it may have been enlarged.
    ``volumes``: where the snapshot has a disk if not inside it, by the path of the disk, which may then be raw. A qcow2
    volume has it as a snapshot; a raw one is a copy, of which ``size_bytes`` count."""

    vm: str
    id: str
    disks: tuple[DiskSpec, ...]
    memory_path: str = ""
    domain: DomainSpec | None = None
    sizes: dict[str, int] = msgspec.field(default_factory=dict)
    volumes: dict[str, VolumeSpec] = msgspec.field(default_factory=dict)


class SnapshotFiles(msgspec.Struct, frozen=True, kw_only=True):
    """The files with all snapshots of a VM on one host of its migration. Both hosts have them in the same order."""

    ids: tuple[str, ...]
    disks: tuple[VolumeSpec, ...]
    memory_paths: tuple[str, ...]
    bandwidth_mib_s: int = 0  # 0: no limit
    absent: frozenset[tuple[str, str]] = frozenset()  # a snapshot, and the path of a disk that was added after it
    converted: frozenset[str] = frozenset()  # the paths of the disks that have another format on the other host

    def ids_in(self, disk: VolumeSpec) -> tuple[str, ...]:
        """Return the snapshots that a disk must have."""
        return tuple(snapshot for snapshot in self.ids if (snapshot, disk.path) not in self.absent)


class Counters(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM or a host has used since its start, and the memory that it uses now."""

    cpus: int
    cpu_ns: int
    memory_used_bytes: int
    memory_bytes: int
    read_bytes: int
    written_bytes: int
    received_bytes: int
    sent_bytes: int
    uptime_s: int | None = None  # of a VM: also the time on other hosts before a live migration
    interfaces: tuple[tuple[str, int, int], ...] = ()  # of a VM: each tap device, with the bytes received and sent
