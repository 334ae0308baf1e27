"""Data types shared by the features and the hypervisor drivers. They do not depend on libvirt."""

from __future__ import annotations

from enum import StrEnum
from typing import Final, Literal

import msgspec

from girginosvm.core.headroom import Headroom
from girginosvm.core.host.probe_types import IsolatedNic
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.core.host.tuning_types import Tuning
from girginosvm.core.passthrough import PassedDevice

# The serial numbers of a VM's cloud-init seed and of its drive begin with these.
SEED_SERIAL: Final = "cidata"
ISO_SERIAL: Final = "iso"
SECOND_ISO_SERIAL: Final = "iso2"
WINDOWS_ADMINISTRATOR: Final = "Administrator"

GuestOs = Literal["linux", "windows"]
DiskBus = Literal["virtio", "sata"]
NicModel = Literal["virtio", "e1000e"]


class PowerState(StrEnum):
    """Power state of a VM as the host reports it."""

    RUNNING = "running"
    PAUSED = "paused"
    STOPPED = "stopped"
    CRASHED = "crashed"
    UNKNOWN = "unknown"


class Firmware(StrEnum):
    """Firmware that boots a VM."""

    BIOS = "bios"
    UEFI = "uefi"


class Acceleration(StrEnum):
    """What executes the instructions of a guest. Found by running a test guest, not by checking for a device."""

    KVM = "kvm"
    TCG = "tcg"


class KvmProbe(msgspec.Struct, frozen=True):
    """The result of the last test of KVM. A failure is not certain while the test is being repeated."""

    works: bool
    reason: str  # an encoded message
    is_certain: bool = True


class DiskSpec(msgspec.Struct, frozen=True):
    """One disk of a VM. ``path`` is absolute; the guest sees ``serial`` as the virtio serial number."""

    path: str
    format: str  # qcow2 | raw
    target: str  # vda, vdb, ... on every bus, so that a disk keeps its name in libvirt; sda, ... for drives
    bus: str = "virtio"
    serial: str = ""
    read_only: bool = False


class NicSpec(msgspec.Struct, frozen=True):
    """One network interface of a VM.

    ``tap`` is the device name on the host (at most 15 bytes). It is fixed, so that filters can be installed before the
    device exists.
    """

    mac: str
    bridge: str
    tap: str
    addresses: tuple[str, ...] = ()  # the source addresses that it may use
    mtu: int = 1500
    is_connected: bool = True


class Link(msgspec.Struct, frozen=True):
    """Whether an interface passes frames, and the VLANs that it carries with their tags, such as ``10,20-29``."""

    is_connected: bool = True
    vlans: str = ""


class Limits(msgspec.Struct, frozen=True, kw_only=True):
    """For each disk, and for each interface and direction. 0: no limit."""

    disk_iops: int = 0
    disk_mib_s: int = 0
    network_mbit_s: int = 0


def disk_target(number: int) -> str:
    """Return the device name of a disk. It skips ``vdb``, which belongs to the cloud-init seed."""
    return f"vd{chr(ord('b') + number)}" if number else "vda"


def drive_serial(*, boots_iso: bool) -> str:
    """It differs by boot order, which is the only way to see that of a running VM."""
    return f"{ISO_SERIAL}-boot" if boots_iso else ISO_SERIAL


class DomainSpec(msgspec.Struct, frozen=True, kw_only=True):
    """The desired state of a VM on this host."""

    id: str
    name: str
    generation: int
    vcpu: int
    memory_bytes: int
    firmware: Firmware
    acceleration: Acceleration
    disks: tuple[DiskSpec, ...]
    nics: tuple[NicSpec, ...]
    serial_log: str  # file that records the serial port
    serial_socket: str  # Unix socket of the serial port
    vnc_socket: str
    title: str = ""
    epoch: int = 0  # increased by each failover; stored in the domain's metadata with the generation
    limits: Limits = Limits()
    iso: str = ""  # path of the image in its drive, in qcow2 format; empty: it has no drive
    boots_iso: bool = False  # the firmware tries the drive before the disk
    secure_boot: bool = False
    tpm: bool = False
    watchdog: bool = False
    tuning: Tuning | None = None  # with dedicated cores
    headroom: Headroom | None = None  # never together with ``tuning``
    cpu_model: str = ""  # empty: that of the existing definition, else the host's processor
    machine_type: str = ""  # empty: that of the existing definition, else the newest
    nested: bool | None = False  # whether the guest may run VMs of its own; None: as its CPU model has it
    pauses_on_disk_errors: bool = False  # instead of passing them to the guest
    os: GuestOs = "linux"
    nic_model: NicModel = "virtio"
    second_iso: str = ""  # as ``iso``, for a drive that does not boot
    boot_targets: tuple[str, ...] = ()  # the disks that the firmware tries, in order; empty: only the first
    smbios_uuid: str = ""  # empty: the guest sees ``id``
    host_devices: tuple[PassedDevice, ...] = ()  # only in the definition from which a guest boots at once
    isolated_nics: tuple[IsolatedNic, ...] = ()  # in place of ``nics``, for a trial boot

    def with_serials_of(self, used: tuple[DiskSpec, ...]) -> DomainSpec:
        """Let the disks that a guest uses keep their serial numbers, so that none is taken for a removed disk."""
        serials = {disk.path: disk.serial for disk in used if disk.serial and not disk.read_only}
        disks = (msgspec.structs.replace(disk, serial=serials.get(disk.path, disk.serial)) for disk in self.disks)
        return msgspec.structs.replace(self, disks=tuple(disks))

    @property
    def drives(self) -> tuple[DiskSpec, ...]:
        """The CD drives. A guest that may lack virtio drivers finds its seed in one, too."""
        serial = drive_serial(boots_iso=self.boots_iso)
        drives = [
            DiskSpec(self.iso, "qcow2", "sda", "sata", serial, read_only=True),
            DiskSpec(self.second_iso, "qcow2", "sdb", "sata", SECOND_ISO_SERIAL, read_only=True),
        ]
        if self.os == "windows" or any(disk.bus == "sata" for disk in self.disks):
            seeds = (disk for disk in self.disks if disk.serial.startswith(SEED_SERIAL))
            drives += [msgspec.structs.replace(seed, target="sdc", bus="sata") for seed in seeds]
        return tuple(drive for drive in drives if drive.path)

    @property
    def domain_name(self) -> str:
        """``<name>-<first 8 characters of the id>``: unique on a host even if VMs of two projects share a name."""
        return f"{self.name}-{self.id[:8]}"


class ObservedNic(msgspec.Struct, frozen=True):
    """An observed interface.

    ``addresses`` are the allowed ones from our metadata; empty for interfaces of other programs.
    """

    mac: str
    bridge: str
    tap: str
    addresses: tuple[str, ...] = ()


class ObservedDomain(msgspec.Struct, frozen=True, kw_only=True, rename={"managed": "ours", "reboot_count": "reboots"}):
    """An observed libvirt domain. ``managed`` is false without our metadata element: such a domain is never changed."""

    id: str
    name: str
    managed: bool
    generation: int = 0
    epoch: int = 0
    reboot_count: int = 0  # number of completed reboot requests, stored with the domain
    power: PowerState
    reason: str = ""  # as libvirt names it: booted, shutdown, destroyed, crashed, failed, ...
    vcpu: int = 0
    memory_bytes: int = 0
    acceleration: Acceleration | None = None
    firmware: Firmware = Firmware.BIOS
    disks: tuple[DiskSpec, ...] = ()
    nics: tuple[ObservedNic, ...] = ()
    persistent: bool = True
    agent_connected: bool = False
    watchdog: bool = False
    processor: GuestProcessor | None = None  # of the guest; of the definition while it is off
    nested: bool | None = None  # as in ``DomainSpec``
    os: GuestOs = "linux"  # windows if it has Hyper-V enlightenments
    emulated_nics: tuple[str, ...] = ()  # the MAC addresses of the interfaces that are not virtio
    disconnected_nics: tuple[str, ...] = ()  # by MAC address
    boot_targets: tuple[str, ...] = ()
    smbios_uuid: str = ""
    host_devices: tuple[str, ...] = ()  # by their addresses on the host
    fails_at_fence: bool = False  # a disk has moved to a LUN below the guest, and still passes errors to it


class MigrationSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A running VM that another host takes over.

    ``disks`` has the path of each disk on the target by its path here; the volumes exist there. ``root`` and
    ``target_root`` are the roots of both nodes, which differ in test environments only.
    """

    vm: str
    generation: int
    disks: dict[str, str]
    bandwidth_mib_s: int = 0  # 0: no limit
    detect_zeroes: bool = False
    root: str = "/"
    target_root: str = "/"
    tuning: Tuning | None = None  # on the target
    target_qemu: str = ""  # its version


class DiskCopySpec(msgspec.Struct, frozen=True, kw_only=True):
    """Disks of a VM that are copied to other volumes on the same host.

    ``disks`` has the new disk by the path of the old one. Only its path and format count; the volume exists.
    """

    vm: str
    generation: int
    disks: dict[str, DiskSpec]
    bandwidth_mib_s: int = 0  # 0: no limit
    detect_zeroes: bool = False


class DomainEvent(msgspec.Struct, frozen=True):
    """A domain has changed and must be observed again. ``detail`` names the change, such as ``rebooted``.

    ``is_switchover``: its guest is now paused at the end of a live migration from or to this host.
    """

    id: str
    detail: str
    is_switchover: bool = False


class PoolFacts(msgspec.Struct, frozen=True):
    """Capacity of a pool, and why it cannot be used.

    Two pools with the same ``filesystem`` share their free space. On LVM this is the ID of the volume group or thin
    pool.
    """

    path: str
    capacity_bytes: int
    free_bytes: int
    problem: str = ""
    filesystem: str = ""


class VolumeSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A volume to create. ``base`` is the path of an image on this node, or empty for a volume that reads as zeros.

    ``pool`` is the path of its pool (``pool_paths.py``). Only files do without: theirs is their directory. A logical
    volume is raw, has all of the image, and can be larger than ``size_bytes``, which is rounded up.

    With ``origin`` it is an instant copy of that raw volume of the same pool, and has its size: a thin snapshot, or a
    reflink. Where the pool can make neither, that raises HostError ``snapshot-unsupported``.
    """

    path: str
    format: str
    size_bytes: int
    pool: str = ""
    base: str = ""
    base_format: str = ""
    full_copy: bool = False
    origin: str = ""


class ObservedVolume(msgspec.Struct, frozen=True):
    """A disk in a pool. ``allocated_bytes`` is the space of the pool that it uses."""

    path: str
    size_bytes: int
    allocated_bytes: int
    format: str


class ImageFacts(msgspec.Struct, frozen=True):
    """Properties of an image file, read from its header."""

    format: str
    virtual_bytes: int
    file_bytes: int
    sha256: str


class GuestRoute(msgspec.Struct, frozen=True, kw_only=True):
    """A default route of a guest for IPv4 or IPv6 (``family``), through the interface with ``mac``.

    With a ``table``, it is for packets from ``source`` only, by routing rules with ``priority``. ``source`` and
    ``gateway`` are empty if they come from DHCP."""

    family: int
    mac: str
    source: str
    gateway: str
    table: int = 0
    priority: int = 0
    secondary: tuple[str, ...] = ()  # further sources


class SeedSpec(msgspec.Struct, frozen=True, kw_only=True):
    """A NoCloud seed. ``user_data`` comes from the user and is added as a separate MIME part, never concatenated."""

    machine: str
    hostname: str
    path: str
    ssh_keys: tuple[str, ...] = ()
    user_data: str = ""
    password_hash: str = ""  # of root, as in /etc/shadow
    os: GuestOs = "linux"
    windows_password: str = ""  # of Administrator; cloudbase-init takes no hash
    network_config: str = ""  # network-config version 2, or 1 for Windows; YAML
    instance: int = 0  # cloud-init runs again when this changes
    network_only: bool = False  # then it does not repeat what it has done on the disk before, except for the network
    routes: tuple[GuestRoute, ...] = ()  # added at boot, if cloud-init has lost them from ``network_config``
    has_no_hooks: bool = False  # the network was reset as release 0.2.0 does it, by turning cloud-init's modules off
    is_clone: bool = False  # the user-data was written for another VM, so a host name in it is replaced


class HostFacts(msgspec.Struct, frozen=True, kw_only=True):
    """Hardware and software of a node. Sizes are in bytes."""

    hostname: str
    cpus: int
    cpu_model: str
    memory_bytes: int
    kernel: str
    os: str
    libvirt: str
    qemu: str
    acceleration: Acceleration
    acceleration_reason: str
    firmwares: tuple[str, ...] = ()
    addresses: tuple[str, ...] = ()
