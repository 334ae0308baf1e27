"""All drivers of a fake host, with one state file."""

from __future__ import annotations

from pathlib import Path

from girginosvm.core.clock import SystemClock
from girginosvm.hypervisor.cloud_init_iso import CloudInitIso
from girginosvm.hypervisor.drivers import Domains, Facts, Leases, Migrations, WarmStandbys
from girginosvm.hypervisor.encryption.fake import FakeEncryption
from girginosvm.hypervisor.encryption.interface import Encryption
from girginosvm.hypervisor.failpoints import with_failpoints
from girginosvm.hypervisor.fake.consoles import FakeConsoles
from girginosvm.hypervisor.fake.devices import FakeBridges, FakeVolumes
from girginosvm.hypervisor.fake.disk_exports import FakeDiskExports
from girginosvm.hypervisor.fake.disks import FakeDisks
from girginosvm.hypervisor.fake.domains import FakeDomains
from girginosvm.hypervisor.fake.facts import FakeFacts
from girginosvm.hypervisor.fake.firmware import FakeFirmwareStates
from girginosvm.hypervisor.fake.guest_probes import FakeGuestProbes
from girginosvm.hypervisor.fake.leases import LEASE_DIRECTORY, FakeFrameFilter
from girginosvm.hypervisor.fake.lun.pools import luns_of
from girginosvm.hypervisor.fake.network import FakeConnections, FakeFilter, FakeNeighbours, FakeRouting
from girginosvm.hypervisor.fake.overlays import FakeOverlays
from girginosvm.hypervisor.fake.passthrough import FakePassthrough
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.shared_storage.driver import FakeSharedPools
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices, FakeGuestAgents, FakeSnapshots, FakeUsage
from girginosvm.hypervisor.fake.warm_standbys import FakeWarmStandbys
from girginosvm.hypervisor.host_network.fake import FakeHostNetworking
from girginosvm.hypervisor.host_network.interface import HostNetworking
from girginosvm.hypervisor.lease.driver import HostLeases
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lun.interface import Luns
from girginosvm.hypervisor.network_drivers import Bridges, Connections, Neighbours, PacketFilter, Routing
from girginosvm.hypervisor.passthrough.interface import Passthrough
from girginosvm.hypervisor.pool_disks.fake import FakePoolDisks
from girginosvm.hypervisor.pool_disks.interface import PoolDisks
from girginosvm.hypervisor.shared_storage.interface import SharedPools
from girginosvm.hypervisor.storage.image_store import ImageStore
from girginosvm.hypervisor.storage_drivers import CloudInitSeeds, Disks, Images, Replicas, Volumes
from girginosvm.hypervisor.trial.fake import FakeTrials, MigrationsWithMarkers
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


class FakeHost:
    """The interface ``Host`` without a hypervisor."""

    def __init__(self, path: Path, *, image_sources: tuple[str, ...] = ()) -> None:
        self.state = FakeHostState(path)
        domains = FakeDomains(self.state)
        self.domains: Domains = with_failpoints(domains, "domains")
        self._migrations = MigrationsWithMarkers(self.state, domains)
        self.migrations: Migrations = with_failpoints(self._migrations, "migrations")
        self.volumes: Volumes = with_failpoints(FakeVolumes(self.state), "volumes")
        self.shared_pools: SharedPools = with_failpoints(FakeSharedPools(self.state), "shared_pools")
        self.luns: Luns = luns_of(self.state)
        replicas = FakeReplicas(self.state)
        self.replicas: Replicas = with_failpoints(replicas, "replicas")
        leases = HostLeases(LeaseFiles(path.with_name(LEASE_DIRECTORY)), FakeFrameFilter(self.state, SystemClock()))
        self.leases: Leases = with_failpoints(leases, "leases")
        self.images: Images = with_failpoints(ImageStore(image_sources), "images")
        self.seeds: CloudInitSeeds = with_failpoints(CloudInitIso(), "seeds")
        self.bridges: Bridges = with_failpoints(FakeBridges(self.state), "bridges")
        self.filter: PacketFilter = with_failpoints(FakeFilter(self.state), "filter")
        self.routing: Routing = with_failpoints(FakeRouting(self.state), "routing")
        self.encryption: Encryption = with_failpoints(FakeEncryption(self.state), "encryption")
        self.connections: Connections = with_failpoints(FakeConnections(self.state), "connections")
        self.neighbours: Neighbours = with_failpoints(FakeNeighbours(self.state), "neighbours")
        self.facts: Facts = with_failpoints(FakeFacts(self.state), "facts")
        self.consoles: Consoles = with_failpoints(FakeConsoles(domains), "consoles")
        self.devices: Devices = with_failpoints(FakeDevices(self.state, domains), "devices")
        self.snapshots: Snapshots = with_failpoints(FakeSnapshots(self.state, domains), "snapshots")
        self.disk_exports: DiskExports = with_failpoints(FakeDiskExports(self.state, domains, replicas), "disk_exports")
        self.overlays: Overlays = with_failpoints(FakeOverlays(self.state), "overlays")
        self.firmware: FirmwareStates = with_failpoints(FakeFirmwareStates(self.state, domains), "firmware")
        self.guest_agents: GuestAgents = with_failpoints(FakeGuestAgents(self.state, domains), "guest_agents")
        self.guest_probes: GuestProbes = with_failpoints(FakeGuestProbes(self.state, domains), "guest_probes")
        self.disks: Disks = with_failpoints(FakeDisks(self.state), "disks")
        self.pool_disks: PoolDisks = with_failpoints(FakePoolDisks(self.state), "pool_disks")
        self.passthrough: Passthrough = with_failpoints(FakePassthrough(self.state), "passthrough")
        self.usage: Usage = with_failpoints(FakeUsage(domains, self.state), "usage")
        self.warm_standbys: WarmStandbys = with_failpoints(FakeWarmStandbys(self.state, domains), "warm_standbys")
        self.networking: HostNetworking = with_failpoints(FakeHostNetworking(self.state), "networking")
        self.trials: Trials = with_failpoints(FakeTrials(self.state, domains, replicas), "trials")

    async def close(self) -> None:
        """Stop listening for migrations."""
        self._migrations.close()
