"""All drivers of a real host: libvirt, netlink, nftables, files."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator
from functools import cached_property, partial
from pathlib import Path

from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.host.pool_paths import DATA_DIRECTORY, path_on_host
from girginosvm.core.settings import KVM_TEST_TIMEOUT_S
from girginosvm.hypervisor.backup.carriers import QEMU_LOGS, Carriers
from girginosvm.hypervisor.backup.change_lists import ChangeLists
from girginosvm.hypervisor.backup.driver import LibvirtDiskExports
from girginosvm.hypervisor.backup.overlays import LibvirtOverlays
from girginosvm.hypervisor.backup.snapshots.host_stores import store_of
from girginosvm.hypervisor.backup.snapshots.keeper import SnapshotKeeper
from girginosvm.hypervisor.cloud_init_iso import CloudInitIso
from girginosvm.hypervisor.conntrack.driver import KernelConnections
from girginosvm.hypervisor.disks.driver import HostDisks
from girginosvm.hypervisor.drbd.replicas import DrbdReplicas
from girginosvm.hypervisor.drivers import Domains, Facts, Leases, Migrations, WarmStandbys
from girginosvm.hypervisor.encryption.driver import WireGuardEncryption
from girginosvm.hypervisor.encryption.interface import Encryption
from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.guest_probe.driver import LibvirtGuestProbes
from girginosvm.hypervisor.host_network.driver import NetworkManagerHost
from girginosvm.hypervisor.host_network.interface import HostNetworking
from girginosvm.hypervisor.lease.driver import HostLeases
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.frame_filter import NftFrameFilter
from girginosvm.hypervisor.libvirt.connection import LibvirtConnection
from girginosvm.hypervisor.libvirt.consoles import LibvirtConsoles
from girginosvm.hypervisor.libvirt.devices import LibvirtDevices
from girginosvm.hypervisor.libvirt.domains import LibvirtDomains
from girginosvm.hypervisor.libvirt.facts import LibvirtFacts
from girginosvm.hypervisor.libvirt.firmware import LibvirtFirmwareStates
from girginosvm.hypervisor.libvirt.guest_agents import GuestClocks, LibvirtGuestAgents
from girginosvm.hypervisor.libvirt.migration import LibvirtMigrations
from girginosvm.hypervisor.libvirt.snapshots import LibvirtSnapshots
from girginosvm.hypervisor.libvirt.usage import LibvirtUsage
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.neighbours import HostNeighbours
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.net.routing import KernelRouting
from girginosvm.hypervisor.network_drivers import Bridges, Connections, Neighbours, PacketFilter, Routing
from girginosvm.hypervisor.passthrough.driver import SysfsPassthrough
from girginosvm.hypervisor.passthrough.interface import Passthrough
from girginosvm.hypervisor.pool_disks.driver import HostPoolDisks
from girginosvm.hypervisor.pool_disks.interface import PoolDisks
from girginosvm.hypervisor.shared_disks.gate import WriteGate
from girginosvm.hypervisor.shared_disks.stopped import StoppedDisks
from girginosvm.hypervisor.shared_storage.driver import HostSharedPools
from girginosvm.hypervisor.shared_storage.interface import SharedPools
from girginosvm.hypervisor.storage import qemu_img
from girginosvm.hypervisor.storage.image_store import ImageStore
from girginosvm.hypervisor.storage.volumes import HostVolumes
from girginosvm.hypervisor.storage_drivers import CloudInitSeeds, Disks, Images, Replicas, Volumes
from girginosvm.hypervisor.trial.driver import HostTrials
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
from girginosvm.hypervisor.warm_standby.driver import LibvirtWarmStandbys


class LibvirtHost:
    """The interface ``Host``. ``runtime_dir`` is a directory of ours that is empty after a boot. All paths are below
    ``root``."""

    def __init__(
        self,
        libvirt_uri: str,
        runtime_dir: Path,
        *,
        root: str = "/",
        node_name: str = "",
        image_sources: tuple[str, ...] = (),
        qemu_logs: Path = QEMU_LOGS,
        kvm_timeout_s: float = KVM_TEST_TIMEOUT_S,
    ) -> None:
        self._runtime_dir = runtime_dir
        self._connection, self._observer = LibvirtConnection(libvirt_uri), LibvirtConnection(libvirt_uri)
        self._shared = HostSharedPools(Path(root), runtime_dir, self._observer, lambda: self.luns)
        self.shared_pools: SharedPools = with_failpoints(self._shared, "shared_pools")
        gate, stopped = WriteGate(self._connection, self.shared_pools), StoppedDisks(lambda: self._shared.rbd)
        self._connection.lifecycle_handlers.append(gate.on_lifecycle)
        self._clocks = GuestClocks(self._connection)
        self._connection.lifecycle_handlers.append(self._clocks.on_lifecycle)
        carriers = Carriers(ChangeLists(runtime_dir / "changes"), qemu_logs)
        keeper = SnapshotKeeper(partial(store_of, Path(root), self._shared))
        self._exports = LibvirtDiskExports(self._connection, runtime_dir / "backup", carriers, keeper, gate)
        self._connection.lifecycle_handlers.append(self._exports.on_lifecycle)
        self.disk_exports: DiskExports = with_failpoints(self._exports, "disk_exports")
        self._overlays = LibvirtOverlays(self._connection, gate)
        self.overlays: Overlays = with_failpoints(self._overlays, "overlays")
        domains = LibvirtDomains(
            self._connection, self._observer, HostShutdown(runtime_dir), self._starting, carriers, gate
        )
        self.domains: Domains = with_failpoints(domains, "domains")
        self.migrations: Migrations = with_failpoints(LibvirtMigrations(self._connection, carriers, gate), "migrations")
        self.volumes: Volumes = with_failpoints(HostVolumes(Path(root), self._shared), "volumes")
        self.replicas: Replicas = with_failpoints(DrbdReplicas(runtime_dir / "drbd"), "replicas")
        self.leases: Leases = with_failpoints(
            HostLeases(LeaseFiles(runtime_dir / "leases"), NftFrameFilter()), "leases"
        )
        self.images: Images = with_failpoints(ImageStore(image_sources, check=qemu_img.check), "images")
        self.seeds: CloudInitSeeds = with_failpoints(CloudInitIso(), "seeds")
        self.bridges: Bridges = with_failpoints(NetlinkBridges(), "bridges")
        self.filter: PacketFilter = with_failpoints(NftPacketFilter(), "filter")
        self.connections: Connections = with_failpoints(KernelConnections(runtime_dir), "connections")
        self.routing: Routing = with_failpoints(KernelRouting(runtime_dir), "routing")
        keys = Path(root, DATA_DIRECTORY.lstrip("/"), "wireguard")
        self.encryption: Encryption = with_failpoints(WireGuardEncryption(keys), "encryption")
        self.neighbours: Neighbours = with_failpoints(HostNeighbours(), "neighbours")
        self._facts = LibvirtFacts(self._observer, runtime_dir, node_name=node_name, kvm_timeout_s=kvm_timeout_s)
        self.facts: Facts = with_failpoints(self._facts, "facts")
        self.consoles: Consoles = with_failpoints(LibvirtConsoles(self._connection), "consoles")
        self.devices: Devices = with_failpoints(
            LibvirtDevices(self._connection, gate, stopped, self._shared.grow_volume), "devices"
        )
        self.snapshots: Snapshots = with_failpoints(LibvirtSnapshots(self._connection, gate, stopped), "snapshots")
        self.firmware: FirmwareStates = with_failpoints(LibvirtFirmwareStates(self._connection), "firmware")
        self.guest_agents: GuestAgents = with_failpoints(LibvirtGuestAgents(self._connection), "guest_agents")
        self.guest_probes: GuestProbes = with_failpoints(LibvirtGuestProbes(self._connection), "guest_probes")
        self.disks: Disks = with_failpoints(HostDisks(runtime_dir), "disks")
        self.pool_disks: PoolDisks = with_failpoints(HostPoolDisks(Path(root)), "pool_disks")
        self.passthrough: Passthrough = with_failpoints(SysfsPassthrough(), "passthrough")
        self.usage: Usage = with_failpoints(LibvirtUsage(self._observer), "usage")
        self.warm_standbys: WarmStandbys = with_failpoints(
            LibvirtWarmStandbys(self._connection, gate=gate), "warm_standbys"
        )
        journal = Path(path_on_host(DATA_DIRECTORY, root), "host-network.json")
        self.networking: HostNetworking = with_failpoints(NetworkManagerHost(journal), "networking")
        self.trials: Trials = with_failpoints(HostTrials(self.consoles), "trials")

    @cached_property
    def luns(self) -> Luns:
        """The steps on LUNs. Their code is imported at the first use."""
        from girginosvm.hypervisor.lun.driver import HostLuns

        return with_failpoints(HostLuns(self._runtime_dir), "luns")

    @contextlib.asynccontextmanager
    async def _starting(self, vm: str) -> AsyncIterator[None]:
        async with self._exports.starting(vm), self._overlays.starting(vm):
            yield

    async def close(self) -> None:
        """Close the connections to libvirt."""
        await self._facts.close()
        await self._exports.close()
        await self._shared.close()
        await self._connection.close()
        await self._observer.close()
        await self._clocks.close()
