"""A fake host in memory, whose disks tests can read and write as a guest does."""

from __future__ import annotations

import shutil

import msgspec

from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.host.pool_paths import path_on_host
from girginosvm.core.settings import Settings
from girginosvm.features.storage.pool.records import is_shared_path
from girginosvm.features.tenants.availability.reconciler import NOTE
from girginosvm.hypervisor.encryption.fake import FakeEncryption
from girginosvm.hypervisor.fake.devices import FakeBridges
from girginosvm.hypervisor.fake.disk_exports import FakeDiskExports
from girginosvm.hypervisor.fake.facts import FakeFacts
from girginosvm.hypervisor.fake.firmware import FakeFirmwareStates
from girginosvm.hypervisor.fake.guest_probes import FakeGuestProbes
from girginosvm.hypervisor.fake.leases import FakeFrameFilter
from girginosvm.hypervisor.fake.lun.pools import luns_of
from girginosvm.hypervisor.fake.network import FakeConnections, FakeFilter, FakeNeighbours, FakeRouting
from girginosvm.hypervisor.fake.overlays import FakeOverlays
from girginosvm.hypervisor.fake.passthrough import FakePassthrough
from girginosvm.hypervisor.fake.shared_storage.sections import is_on_lun
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices, FakeGuestAgents
from girginosvm.hypervisor.fake.warm_standbys import FakeWarmStandbys
from girginosvm.hypervisor.host_network.fake import FakeHostNetworking
from girginosvm.hypervisor.lease.driver import HostLeases
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.packages.fake_boot import forget_network
from girginosvm.hypervisor.pool_disks.fake import FakePoolDisks
from tests.simulation.walk import drivers


class Host:
    """Implements the interface ``Host``."""

    def __init__(self, world, name, kill_agent):
        self._world = world
        self.root = f"{world.root}/{name}"
        self.settings = Settings(root=self.root, fake_host=True)
        self.settings.path("images").mkdir(parents=True)
        self.state = state = drivers.HostState(self.root, world.timing, kill_agent)
        state.storage = world.storage
        self.domains, self.volumes = drivers.Domains(state), drivers.Volumes(self)
        self.shared_pools = self.domains.shared_pools
        self.paused_vms = set()  # for a snapshot
        self.replicas, self.snapshots = drivers.Replicas(state), drivers.Snapshots(self)
        self.images, self.seeds = drivers.Images(state), drivers.Seeds(state)
        self.bridges, self.filter, self.facts = FakeBridges(state), FakeFilter(state), FakeFacts(state)
        self.connections, self.encryption = FakeConnections(state), FakeEncryption(state)
        self.routing, self.neighbours = FakeRouting(state), FakeNeighbours(state)
        self.networking = FakeHostNetworking(state)
        self.devices, self.guest_agents = FakeDevices(state, self.domains), FakeGuestAgents(state, self.domains)
        self.firmware = FakeFirmwareStates(state, self.domains)
        self.guest_probes = FakeGuestProbes(state, self.domains)
        self.disk_exports = FakeDiskExports(state, self.domains, self.replicas)
        self.passthrough, self.pool_disks = FakePassthrough(state), FakePoolDisks(state)
        self.overlays = FakeOverlays(state)
        self.warm_standbys = FakeWarmStandbys(state, self.domains)
        self.trials, self.usage = drivers.Trials(self), drivers.Usage(self)
        self.lease_files, self.frame_filter = LeaseFiles(self.settings.path("leases")), FakeFrameFilter(state, world)
        self.open_for_agent()

    def open_for_agent(self):
        """Replace the drivers that keep something in the agent's memory."""
        self.shared_pools.restart_agent()
        self.luns = luns_of(self.state)
        self.migrations = drivers.Migrations(self, self._world.find_host)
        self.leases = HostLeases(self.lease_files, self.frame_filter)

    def path(self, path):
        """Where a path of the database is on this host."""
        return path if path.startswith(self.root) else path_on_host(path, self.root)

    def definition(self, vm):
        return msgspec.convert(self.state.section("domains")[vm]["defined"], ObservedDomain)

    def guest(self, vm):
        """The definition that a VM runs with, also if it is paused; None if it has no guest here."""
        return msgspec.convert(self.state.section("domains").get(vm, {}).get("live"), ObservedDomain | None)

    def running_vms(self):
        domains = self.state.section("domains")
        return sorted(vm for vm, record in domains.items() if record["power"] == PowerState.RUNNING.value)

    def read(self, path):
        """The content of a disk; None if it does not exist."""
        if resource := self.replicas.find(path):
            link = self._world.links[resource["vm"]].read()
            copy, *_ = (*link.current_copies(resource["node"]), link.copies[resource["node"]])
            return msgspec.json.decode(copy.content or "{}").get(path, "")
        path = self.path(path)
        state = self.state.storage if is_shared_path(path) else self.state
        return state.section("contents").get(path, "") if path in state.section("volumes") else None

    def read_backing(self, path):
        """The content of a volume, which may be this host's copy of a replicated disk."""
        for resource in self.state.section("replicas").values():
            for disk in resource["disks"]:
                if disk["backing"] == path:
                    copy = self._world.links[resource["vm"]].read().copies[resource["node"]]
                    return msgspec.json.decode(copy.content or "{}").get(f"/dev/drbd{disk['minor']}", "")
        return self.read(path)

    def write(self, path, content):
        """Write to a disk. Raises OSError if DRBD refuses it. As with an open file, a deleted disk takes the write."""
        if resource := self.replicas.find(path):
            contents = msgspec.json.decode(self.replicas.read(resource["vm"]) or "{}")
            self.replicas.write(resource["vm"], msgspec.json.encode(contents | {path: content}).decode())
        elif is_on_lun(path):
            self.shared_pools.write_as_program(path, content)
        elif self.path(path) in self.state.section("volumes"):
            self.state.section("contents")[self.path(path)] = content

    def write_as_guest(self, vm, path, content):
        """Like ``write``, but a shared pool asks for the client or the lock of the guest."""
        if is_shared_path(path):
            self.shared_pools.write(vm, path, content)
        else:
            self.write(path, content)

    def repair_copies(self):
        """Let the volumes below replicated disks work again. That attaches nothing."""
        for resource in self.state.section("replicas").values():
            with self._world.links[resource["vm"]].edit() as link:
                link.copies[resource["node"]].fails = False

    def lose_power(self):
        self.shared_pools.lose_power()
        for vm in list(self.state.section("domains")):
            if self.guest(vm):
                self.domains.kill(vm, reason="unknown")
        for resource in self.state.section("replicas").values():
            with self._world.links[resource["vm"]].edit() as link:
                copy = link.copies[resource["node"]]
                if len(link.current_copies(resource["node"])) < 2:
                    copy.flushed = None  # no software could save a write that is only in this cache
                copy.up = False
        forget_network(self.state)
        shutil.rmtree(self.settings.path("leases"), ignore_errors=True)
        self.settings.runtime_path(NOTE).unlink(missing_ok=True)
