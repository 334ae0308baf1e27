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


# Follows the path of a file with saved memory until that file is complete.
UNFINISHED_MEMORY = ".unfinished"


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
    # The following three are None if the host does not say them.
    io_wait_ns: int | None = None  # that processors were idle with disk requests open; of a VM: what its requests took
    steal_ns: int | None = None  # that processors were ready to run, and had to wait for a real one
    memory_needed_bytes: int | None = None  # without caches; of a VM: only if its guest has reported it just now
    uptime_s: int | None = None  # of a VM: also the time on other hosts before a live migration
    resident_bytes: int = 0  # of a VM: the host's memory that its QEMU occupies, without huge pages
    interfaces: tuple[tuple[str, int, int], ...] = ()  # of a VM: each tap device, with the bytes received and sent


class VmOnHost(msgspec.Struct, frozen=True, kw_only=True):
    """A VM that the database has on this node.

    ``state`` is that of its domain, ``frozen``, or ``unknown`` if the host does not say. ``is_as_stored``: the database
    has the same one. A VM is frozen while its ``writes_wait`` or its ``network_waits``, and has been since
    ``frozen_since_ms`` at the latest, by this host's clock.
    """

    id: str
    name: str
    is_managed: bool = True
    state: str
    reason: str = ""
    is_as_stored: bool = False
    writes_wait: bool = False
    network_waits: bool = False
    frozen_since_ms: int = 0
    waits_for_quorum: bool | None = False  # it is off, and its node may not start it yet; None if that is unknown
    override_applies: bool = False  # `node start-waiting-vms` ends the wait


class CopyOnHost(msgspec.Struct, frozen=True):
    """This host's copy of the replicated disks of a VM, in the words of `ha status --replicas`."""

    vm: str
    disk: str
    connection: str


class HostView(msgspec.Struct, frozen=True, kw_only=True, cache_hash=True):
    """What a host says itself about its VMs. A node shows this while it cannot store it in the database.

    ``problem`` says which part of the host has not answered. ``copies`` is None if that was DRBD.
    """

    vms: tuple[VmOnHost, ...] = ()
    copies: tuple[CopyOnHost, ...] | None = None
    problem: str = ""

    @property
    def frozen(self) -> dict[str, VmOnHost]:
        """The frozen VMs by ID."""
        return {vm.id: vm for vm in self.vms if vm.state == "frozen"}

    @property
    def changed(self) -> dict[str, VmOnHost]:
        """The VMs whose stored state is not the present one, or may not be, by ID."""
        return {vm.id: vm for vm in self.vms if not vm.is_as_stored}
