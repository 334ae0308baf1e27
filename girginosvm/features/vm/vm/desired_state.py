"""The desired state of a VM, as the planner and the reconciler use it."""

from __future__ import annotations

import hashlib
from typing import Final

import msgspec

from girginosvm.core.host.host_types import SEED_SERIAL, disk_target
from girginosvm.core.host.probe_types import IsolatedNic
from girginosvm.core.host.processor_types import GuestProcessor, HostProcessor
from girginosvm.core.host.tuning_types import Tuning
from girginosvm.core.storage.disks import DiskAbilities
from girginosvm.core.texts.messages import Message
from girginosvm.features.cluster.processor.compatibility import ProcessorSettings
from girginosvm.features.vm.passthrough.records import WantedDevice
from girginosvm.features.vm.start_order.plan import Turn
from girginosvm.features.vm.vm.options import VmOptions
from girginosvm.features.vm.vm.records import StoredTask

# Requests to shut down or reboot that are older than this are not carried out. It is long enough for a host to boot or
# for a switch to be replaced, and short enough that the user still expects the effect.
REQUEST_TIMEOUT_MS: Final = 15 * 60 * 1000


class VmSize(msgspec.Struct, frozen=True):
    """Processors and memory."""

    vcpu: int = 0
    memory_bytes: int = 0

    def at_least(self, other: VmSize) -> VmSize:
        """Return the larger number of processors and the larger memory of both."""
        return VmSize(max(self.vcpu, other.vcpu), max(self.memory_bytes, other.memory_bytes))


class RunningGuest(msgspec.Struct, frozen=True):
    """The size of a guest that needs a restart, and the names of the settings that it gets only then."""

    vcpu: int
    memory_bytes: int
    changes: tuple[str, ...]


def decode_running_guest(text: str) -> RunningGuest | None:
    """Return the guest in the column ``vm_restart.guest``, or None if none was reported."""
    return msgspec.json.decode(text, type=RunningGuest) if text else None


class DesiredDisk(msgspec.Struct, DiskAbilities, frozen=True):
    """A disk. ``pool`` is the path of its pool. ``base`` is the image's path on this node; empty for a blank or adopted
    disk. ``waiting_for`` is the reason why the image is not on this node yet, or None."""

    path: str
    format: str
    size_bytes: int
    pool: str = ""
    base: str = ""
    base_format: str = ""
    full_copy: bool = False
    waiting_for: Message | None = None
    number: int = 0


class DesiredNic(msgspec.Struct, frozen=True):
    """An interface, with the part of its network that the cloud-init seed and the anti-spoofing filter need."""

    mac: str
    tap: str
    bridge: str
    mtu: int
    address: str = ""
    prefix: int = 0
    gateway: str = ""
    dns: tuple[str, ...] = ()
    assigned6: str = ""  # the IPv6 lease of the interface: an address or a /64
    address6: str = ""  # what the guest configures, with its prefix length
    gateway6: str = ""
    slaac: bool = False
    number: int = 0
    secondary: tuple[str, ...] = ()  # its further leases

    @property
    def assigned(self) -> tuple[str, ...]:
        """All its leases, the primary ones first."""
        return tuple(filter(None, (self.address, self.assigned6, *self.secondary)))


class DesiredVm(msgspec.Struct, frozen=True, kw_only=True):
    """A VM's row, with its disks and interfaces and the last report about it."""

    id: str
    name: str
    generation: int
    power: str  # on | off
    stop_mode: str  # "", graceful, force
    stop_deadline_ms: int
    reboot_requests: int
    reboot_force: bool
    deletion: str  # "", keep, purge
    adopted: bool
    vcpu: int
    memory_bytes: int
    firmware: str
    disks: tuple[DesiredDisk, ...]
    nics: tuple[DesiredNic, ...]
    isolated_nics: tuple[IsolatedNic, ...] = ()  # never stored; a trial boot sets them in place of ``nics``
    ssh_keys: tuple[str, ...] = ()
    user_data: str = ""
    password_hash: str = ""  # of root; encrypted
    unmeasured_disks: tuple[
        tuple[int, str], ...
    ] = ()  # disks of an adopted VM without a known size, by number and path
    firewall_revision: int = 0
    options: VmOptions = VmOptions()
    tuning: Tuning | None = None
    host_devices: tuple[WantedDevice, ...] = ()
    processor: ProcessorSettings = ProcessorSettings()
    nested: bool | None = None  # as in ``DomainSpec``
    reports_processor: bool = False  # true from feature level 3 on, unless it was adopted
    iso_waiting_for: Message | None = None  # why the ISO image is not on this node yet
    awaits_fence: bool = False  # a former client may still write to its disks on shared pools
    is_changeable: bool = True  # false at feature level 1
    task: StoredTask | None = None
    turn: Turn | None = None  # for whom it waits, if it has a part in a start order
    is_stopped_during_task: bool = False  # a user has requested that since the task began
    memory_files: tuple[str, ...] = ()  # the files with the saved memory of its snapshots and of its hibernation
    saved_memory: str = ""  # the file from which its next start continues, if it is hibernated
    is_paused: bool = False  # a user wants its guest paused
    moved_generation: int = 0  # the generation with which its last migration in that pause has ended
    requested_ms: int = 0  # log time of the request for this generation; 0: it does not expire
    # The fields below hold the node's last report, which it needs because it reports differences only.
    reported_state: str = ""
    reported_reason: str = ""
    reported_generation: int = 0
    reported_reboots: int = 0
    reported_acceleration: str = ""
    reported_agent: bool = False
    reported_problem: str = ""
    reported_lacks: str = ""
    reported_guest: RunningGuest | None = None
    booked: VmSize | None = None  # None if the size of the guest is not reported: below level 3, or if it was adopted
    reported_processor: GuestProcessor | None = None
    reported_host: HostProcessor | None = None  # its node's, while the cluster knows no features of machine types

    def disk(self, number: int) -> DesiredDisk:
        """The disk with this number."""
        return next(disk for disk in self.disks if disk.number == number)

    @property
    def volumes(self) -> tuple[DesiredDisk, ...]:
        """The disks that the reconciler of VMs creates and deletes. Those below DRBD have their own reconciler."""
        return tuple(disk for disk in self.disks if disk.is_volume)

    def disk_serial(self, disk: DesiredDisk) -> str:
        """Return the serial number of a disk, which the guest sees in /dev/disk/by-id."""
        return dict(self.options.disk_serials).get(disk.number) or f"{self.id[:8]}-{disk.number}"

    @property
    def boot_targets(self) -> tuple[str, ...]:
        """The device names of the disks that the firmware tries; empty if that is only the first."""
        present = self.options.with_disk_numbers({disk.number: disk.number for disk in self.disks})
        return tuple(map(disk_target, present.boot_disks))

    @property
    def seed_serial(self) -> str:
        """The serial number of the cloud-init seed, which shows whether a running guest has the current seed."""
        return f"{SEED_SERIAL}-{self.options.instance}" if self.options.instance else SEED_SERIAL


class ImportedDisk(msgspec.Struct, DiskAbilities, frozen=True, omit_defaults=True):
    """A disk of a VM that joins the cluster with its node. ``pool``: name of its pool; empty: it is in none."""

    pool: str
    path: str
    format: str
    size_bytes: int
    image: str
    image_format: str
    full_copy: bool
    number: int = 0  # if it differs from its position


class ImportedNic(msgspec.Struct, frozen=True, omit_defaults=True):
    """An interface of a VM that joins the cluster with its node. ``network``: name of its network; empty: it has
    none."""

    network: str
    mac: str
    address: str
    tap: str
    bridge: str
    address6: str = ""
    number: int = 0  # if it differs from its position
    secondary: tuple[str, ...] = ()


def tap_name(vm: str, nic: int) -> str:
    """Return the name of an interface's tap device: ``gvm`` and 11 hex digits of a hash.

    The name is the same on every node and at every start, and fits into IFNAMSIZ (15 bytes).
    """
    return "gvm" + hashlib.sha256(f"{vm}/{nic}".encode()).hexdigest()[:11]
