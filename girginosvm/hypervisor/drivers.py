"""The drivers of a host, and the interfaces of those for its domains. The other ``*_drivers.py`` have the rest.

All of them use the types in ``core/host/``.

Each method has its full effect or none, and can be called again: ``ensure`` checks first whether it is done. Drivers
raise ``HostError``, and ``PreconditionFailed`` for a call that carries an older generation than the host has. Every
method is surrounded by failpoints (``failpoints.py``).
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable, Collection, Sequence
from typing import Protocol

from girginosvm.core.host.host_types import (
    DiskCopySpec,
    DomainEvent,
    DomainSpec,
    HostFacts,
    KvmProbe,
    MigrationSpec,
    ObservedDomain,
)
from girginosvm.core.host.leases import LeaseSpec, ObservedLease
from girginosvm.core.host.processor_types import HostProcessor
from girginosvm.core.host.tuning_types import HostCapabilities
from girginosvm.core.host.vm_types import SnapshotFiles
from girginosvm.core.host.warm_standbys import ObservedWarmStandby, WarmStandbySpec
from girginosvm.hypervisor.encryption.interface import Encryption
from girginosvm.hypervisor.host_network.interface import HostNetworking
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.network_drivers import Bridges, Connections, Neighbours, PacketFilter, Routing
from girginosvm.hypervisor.passthrough.interface import Passthrough
from girginosvm.hypervisor.pool_disks.interface import PoolDisks
from girginosvm.hypervisor.shared_storage.interface import SharedPools
from girginosvm.hypervisor.storage_drivers import CloudInitSeeds, Disks, Images, Replicas, Volumes
from girginosvm.hypervisor.trial.interface import Trials
from girginosvm.hypervisor.vm_drivers import (
    Consoles,
    Devices,
    DiskExports,
    FirmwareStates,
    GuestAgents,
    GuestProbes,
    Overlays,
    Snapshots,
    Usage,
)


class Domains(Protocol):
    """The VMs of this host (libvirt)."""

    async def observe(self, only: Collection[str] | None = None) -> tuple[ObservedDomain, ...]:
        """Return all domains, managed or not, or ``only`` those with these ids, ordered by id. None delays the answer.

        One whose QEMU hangs has the reason ``NOT_RESPONDING``, and all calls for it but ``power_off`` raise HostError
        ``vm-not-responding``. One that cannot be described has the power state ``UNKNOWN`` and no devices."""
        ...

    async def define(self, spec: DomainSpec) -> None:
        """Make the persistent definition equal to ``spec``. Raises PreconditionFailed when a newer one is defined."""
        ...

    async def start(self, vm: str, *, generation: int, reboots: int = 0, may_boot: bool = True) -> None:
        """Start the VM unless it runs. Raises PreconditionFailed when another generation is defined.

        ``reboots`` is the number of reboot requests so far; a fresh start fulfils them all. Without ``may_boot``, only
        a paused guest is resumed, and a VM that is off raises HostError ``domain-off``."""
        ...

    async def pause_guest(self, vm: str, *, generation: int) -> None:
        """Pause a guest that runs, until ``start``. Any other guest keeps its state and its reason."""
        ...

    async def lock_disks(self, vm: str) -> None:
        """Let a guest that has migrated here lock its disks for writing, without resuming it.

        Raises HostError if another guest has them. Before version 10, QEMU cannot do this, and nothing happens."""
        ...

    async def can_lock_disks(self) -> bool:
        """Return whether ``lock_disks`` has an effect with the QEMU that is installed now."""
        ...

    async def shutdown(self, vm: str, *, generation: int) -> str:
        """Ask the guest to shut down, by its guest agent or by ACPI. Returns which was used: ``agent``, ``acpi``."""
        ...

    async def power_off(self, vm: str, *, generation: int) -> None:
        """Turn the VM off at once, also one that hangs, unless it is off."""
        ...

    async def reboot(self, vm: str, *, generation: int, count: int, force: bool = False) -> str:
        """Ask the guest to reboot, by its guest agent or by ACPI, or reset the VM with ``force``.

        ``count`` is the number of the request. It is stored with the domain first, so a request is carried out at most
        once, also across a crash. Returns what was used, or an empty string when the request was done before."""
        ...

    async def undefine(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """Delete the definition of a stopped VM, if there is one. Refuses unmanaged domains.

        The state of its TPM and its UEFI variables go with it, unless ``keep_tpm``: an encrypted disk may need both."""
        ...

    async def adopt(self, vm: str, *, generation: int, reboots: int | None = None) -> None:
        """Write our metadata into a domain, live and persistent, and change nothing else.

        ``reboots`` replaces the number of reboot requests that a managed domain has counted."""
        ...

    async def disk_sizes(self, vm: str) -> dict[str, int]:
        """Return the virtual size of each disk in bytes, by path, without the disks whose size is unknown."""
        ...

    async def guest_addresses(self, vm: str) -> dict[str, tuple[str, ...]]:
        """Return the IP addresses by MAC address, as the guest agent reports them. A guest can report anything."""
        ...

    def events(self) -> AsyncIterator[DomainEvent]:
        """Yield changes as they happen. After a lost connection comes one event with an empty id: observe all."""
        ...


class WarmStandbys(Protocol):
    """Paused QEMUs that wait for a failover, without the writable disks of their VM.

    For the other drivers, a VM that has only a warm standby here has no domain. ``Domains.define``,
    ``Migrations.prepare_target`` and ``Migrations.discard`` end it.
    """

    async def observe(self) -> dict[str, ObservedWarmStandby]:
        """Return all warm standbys by VM, also those whose QEMU has ended."""
        ...

    async def ensure(self, spec: WarmStandbySpec) -> None:
        """Start a warm standby, unless there is one for ``spec`` without a defect. Any other is replaced. Raises
        HostError ``domain-exists`` when this host has the VM itself."""
        ...

    async def activate(self, spec: WarmStandbySpec, *, reboots: int = 0) -> bool:
        """Give a warm standby its disks and let it boot, with the result of ``Domains.define`` and ``Domains.start``.

        Returns False, and does nothing, unless there is one for ``spec`` without a defect. After that or an error, the
        VM can be defined and started as usual."""
        ...

    async def remove(self, vm: str) -> None:
        """End a warm standby, if there is one, and delete its UEFI variables. Never changes a VM."""
        ...


class Migrations(Protocol):
    """Moves running VMs to another host, over the sockets that ``migration/channel.py`` connects, and disks to other
    volumes of this host.

    The VM arrives paused. It runs here until the call ends, and afterwards on neither host until someone resumes it.
    """

    def sockets(self, vm: str, *, is_target: bool) -> dict[str, str]:
        """Return the Unix socket of each connection by name: on the target those of libvirt, QEMU and the agent, on the
        source those to which they connect."""
        ...

    async def prepare_source(self, vm: str) -> None:
        """Create the directory of the sockets."""
        ...

    async def prepare_target(self, spec: DomainSpec) -> None:
        """Create the directories that the VM needs here. Raises HostError ``domain-exists`` when this host has a domain
        with its id."""
        ...

    async def send(self, spec: MigrationSpec, on_disks_copied: Callable[[], None] = ...) -> None:
        """Move the VM and return when it is off here and complete, but paused, on the target. After an error it runs
        here as before. Raises PreconditionFailed when this host has a newer generation.

        With a limit of the bandwidth, ``on_disks_copied`` may be called once only the guest's new writes are left."""
        ...

    async def send_stopped(
        self, files: SnapshotFiles, writer: asyncio.StreamWriter, on_progress: Callable[[int], None]
    ) -> None:
        """Send the disks of a VM that is off, with its snapshots, and change nothing. Raises HostError or OSError."""
        ...

    async def receive_stopped(self, files: SnapshotFiles, reader: asyncio.StreamReader) -> None:
        """Write what ``send_stopped`` sends into new volumes, and flush them.

        Raises HostError or OSError, or EOFError if the connection ends early.
        """
        ...

    async def copy_disks(self, spec: DiskCopySpec) -> None:
        """Copy disks to other volumes of this host, and return when the VM uses them. A running VM keeps running until
        the copy is complete. It is then paused, and neither disk changes until it is resumed. After an
        error it runs with the old disks as before. Raises PreconditionFailed when this host has a newer generation.

        A disk that the guest does not have is copied like that of a VM that is off. Those that the VM has exchanged
        already are not copied again."""
        ...

    async def progress(self, vm: str) -> int | None:
        """Return how much ``send`` or ``copy_disks`` has done, in percent, or None when neither runs."""
        ...

    async def cancel(self, vm: str) -> None:
        """Let ``send`` or ``copy_disks`` fail, unless it has ended. Also ends a copy that a killed process has left,
        and resumes a guest that a restarted libvirt has left paused."""
        ...

    async def discard(self, vm: str, *, generation: int, keep_tpm: bool = False) -> None:
        """Delete what this host has of the VM: a paused or stopped domain with at most this generation. Raises
        HostError ``domain-running`` when it runs. ``keep_tpm`` is as for ``Domains.undefine``."""
        ...


class Leases(Protocol):
    """Leases of the interfaces of VMs, which the guard renews (``hypervisor/lease``)."""

    async def observe(self) -> dict[str, ObservedLease]:
        """Return all leases by VM."""
        ...

    async def ensure(self, spec: LeaseSpec) -> None:
        """Add or change a lease. Once its role is not ``grant``, ``observe`` shows the last grant that is ever sent."""
        ...

    async def remove(self, vm: str) -> None:
        """Delete a lease, if it exists. The VM's interfaces no longer need one."""
        ...

    async def offer(self, vms: Sequence[str], now_ms: int) -> None:
        """Let the guard tell the standby nodes of exactly these VMs, for a few seconds, that it cannot serve them."""
        ...

    async def confirm_agent(self, now_ms: int) -> None:
        """Tell the guard that the agent works. Without that, it soon renews only the leases of guests that work."""
        ...


class Facts(Protocol):
    """Hardware and software of this host."""

    async def observe(self) -> HostFacts:
        """Return the current facts, with the last test of KVM."""
        ...

    async def kvm(self, *, keeps_trying: bool = False) -> KvmProbe:
        """Return the last test of KVM. One that fails is repeated twice, and with ``keeps_trying`` each minute."""
        ...

    async def capabilities(self) -> HostCapabilities:
        """Return the NUMA nodes, and what the host's QEMU supports."""
        ...

    async def processor(self) -> HostProcessor:
        """Return the CPU features, CPU models and machine types that guests can get."""
        ...

    def name_servers(self) -> tuple[str, ...]:
        """Return the host's name servers that guests can reach. Reads small files only, so it does not block."""
        ...


class Host(Protocol):
    """All drivers of one host, real or fake."""

    domains: Domains
    migrations: Migrations
    volumes: Volumes
    shared_pools: SharedPools
    replicas: Replicas
    leases: Leases
    images: Images
    seeds: CloudInitSeeds
    bridges: Bridges
    filter: PacketFilter
    connections: Connections
    routing: Routing
    encryption: Encryption
    neighbours: Neighbours
    facts: Facts
    consoles: Consoles
    devices: Devices
    snapshots: Snapshots
    disk_exports: DiskExports
    overlays: Overlays
    firmware: FirmwareStates
    guest_agents: GuestAgents
    guest_probes: GuestProbes
    usage: Usage
    disks: Disks
    pool_disks: PoolDisks
    passthrough: Passthrough
    warm_standbys: WarmStandbys
    trials: Trials
    networking: HostNetworking

    @property
    def luns(self) -> Luns:
        """The steps on LUNs. Their code is imported at the first use."""
        ...

    async def close(self) -> None:
        """Close the connections."""
        ...
