"""A node with its own database, the real reconcilers and the real guard, on a host in memory."""

from __future__ import annotations

import asyncio
import inspect
import io
import shutil
import sys
from functools import partial
from types import SimpleNamespace

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Problem
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.core.logger import Logger
from girginosvm.core.settings import Settings
from girginosvm.daemon import seen_entry
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.daemon.agent.own_changes import own_changes
from girginosvm.features.ha.failover.failed_start_reconciler import FailedStartReconciler
from girginosvm.features.ha.failover.reconciler import FailoverReconciler
from girginosvm.features.ha.failover.warm_standby_reconciler import WarmStandbyReconciler
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.ipam.reconciler import AnnouncementReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.firmware.tpm_reconciler import TpmReconciler
from girginosvm.features.replication.firmware.uefi_reconciler import UefiReconciler
from girginosvm.features.replication.liveness.monitor import silent_nodes
from girginosvm.features.replication.replica.lease_reconciler import LeaseReconciler
from girginosvm.features.replication.replica.reconciler import ReplicaReconciler
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.image.service import file_name
from girginosvm.features.vm.migration.reconciler import MigrationReconciler
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.hypervisor.fake.devices import FakeBridges, FakeVolumes
from girginosvm.hypervisor.fake.facts import FakeFacts
from girginosvm.hypervisor.fake.firmware import FakeFirmwareStates
from girginosvm.hypervisor.fake.leases import FakeFrameFilter, fake_guests
from girginosvm.hypervisor.fake.lun.driver import FakeLuns
from girginosvm.hypervisor.fake.network import FakeConnections, FakeFilter, FakeNeighbours, FakeRouting
from girginosvm.hypervisor.fake.replicas import FakeReplicas
from girginosvm.hypervisor.fake.vm_drivers import FakeDevices
from girginosvm.hypervisor.fake.warm_standbys import FakeWarmStandbys
from girginosvm.hypervisor.lease.driver import HostLeases
from girginosvm.hypervisor.lease.files import LeaseFiles
from girginosvm.hypervisor.lease.guard import Guard
from girginosvm.hypervisor.packages.fake_boot import forget_network
from girginosvm.state import sqlite
from girginosvm.state.reader import Reader
from girginosvm.state.state_machine import SqliteStateMachine
from tests.simulation.failover.simulated_drivers import MemoryState, NoEffect, SimulatedDomains, SimulatedMigrations
from tests.support.fake_network import answered_addresses, open_taps
from tests.support.feature_engine import START_MS, copy_new_database
from tests.support.stand_in_workers import StandInWorkers

RECONCILERS = (
    NetworkReconciler,
    FirewallReconciler,
    AnnouncementReconciler,
    VmReconciler,
    ReplicaReconciler,
    LeaseReconciler,
    MigrationReconciler,
    FailoverReconciler,
    FailedStartReconciler,
    UefiReconciler,
    TpmReconciler,
    WarmStandbyReconciler,
)
READS = ("observe", "read_variables", "read_tpm", "problem", "progress", "facts", "networks")
READS += (
    "connected",
    "probe",
    "read_notes",
    "clients",
    "is_locked",
    "serves_data",
    "can_lock_disks",
    "up_names",
    "confirm_agent",
)
READS += ("survey", "find", "abilities", "read_reservation", "gate", "read_group", "active_volumes", "try_paths")
COMMIT_TIMEOUT_S = 3
WRITEBACK_S = 30  # after which the kernel has written a commit of the database to the disk
CLOCK_ERROR = 0.083  # the most by which chrony slews a clock


def _starts_without_quorum(reconciler):
    """The manifest is the one whose name begins like that of the reconciler's module, or the package's own."""
    parts = type(reconciler).__module__.split(".")
    package = ".".join(parts[:4])
    manifest = sys.modules.get(f"{package}.{parts[-1].replace('reconciler', 'feature')}")
    return (manifest or sys.modules[f"{package}.feature"]).MANIFEST.starts_without_quorum


class _SlowDriver:
    """Each call takes time, and each change is a step of the cluster."""

    def __init__(self, node, name, driver):
        self._node, self._name, self._driver = node, name, driver

    def __getattr__(self, name):
        method = getattr(self._driver, name)
        if not inspect.iscoroutinefunction(method):
            return method

        async def call(*arguments, **options):
            result = await method(*arguments, **options)
            if name not in READS:
                self._node.cluster.count_step(self._node, f"{self._name}.{name}")
            await self._node.take_time()
            return result

        return call


class _CheckedNeighbours(FakeNeighbours):
    """An announcement takes the traffic away from the other host, so that one must not have the interface."""

    def __init__(self, node):
        super().__init__(node.state)
        self._node = node

    async def announce(self, specs, uplink):
        await super().announce(specs, uplink)
        cluster = self._node.cluster
        for spec in self._state.section("sent")["announce"] if self._node.reaches_guest_network else ():
            self._node.announced.add(spec["tap"])
            others = (node for node in cluster.nodes if node is not self._node)
            if any(spec["tap"] in node.open_taps(vm) for node in others for vm in cluster.acknowledged):
                cluster.violation = cluster.violation or f"the wrong host announces a VM at {cluster.now_s:.2f}"


class SimulatedNode:
    """It is also its own clock, which begins at the boot, and is 8.3 % too fast or too slow, or right."""

    def __init__(self, cluster, node_id, root):
        self.cluster, self.id, self._root = cluster, node_id, root
        (root / "var/lib/girginosvm/images").mkdir(parents=True)
        image = file_name(cluster.value("SELECT id FROM image"), "qcow2")
        (root / "var/lib/girginosvm/images" / image).touch()
        self.state = MemoryState(cluster.storage)
        self.domains, self.replicas = SimulatedDomains(self.state), FakeReplicas(self.state)
        self.shared_pools = self.domains.shared_pools
        self.frame_filter = FakeFrameFilter(self.state, self)
        self.files = {}  # the counter on each disk that is not replicated, by path
        self.agent = self.guard = self.context = None
        self.announced = set()  # all taps that it has ever announced
        self.is_on = True
        self.agent_hangs = False
        self.reaches_guest_network = True
        self.wall_offset_ms = 0
        self.output = io.StringIO()
        self._log = Logger(self.output, level="warning")
        self.lease_files = LeaseFiles(root / "leases")
        self.shutdown = HostShutdown(root / "run/girginosvm")
        self._seen_path = root / seen_entry.FILE_NAME
        self._create_database(0)
        self._commits = []  # the time and the index of each one that a power failure could take
        self._controllers = ControllerManager(self._log)
        self._booted_s, self.clock_rate = -100, cluster.random.choice((1 - CLOCK_ERROR, 1, 1 + CLOCK_ERROR))

    def monotonic_ms(self):
        return int((self.cluster.now_s - self._booted_s) * self.clock_rate * 1000)

    def wall_ms(self):
        return START_MS + int(self.cluster.now_s * 1000) + self.wall_offset_ms

    def start(self):
        """Start what does not run."""
        if not self.is_on:
            self.is_on, self._booted_s = True, self.cluster.now_s
        self.agent = self.agent or asyncio.create_task(self._run_agent())
        guard = Guard(self.lease_files, self.frame_filter, self, self._log, self.shutdown, fake_guests(self.state))
        self.guard = self.guard or asyncio.create_task(guard.run())

    def accuse(self, node, seconds=1):
        """Let the fast rule apply to another node for a while, whether or not that one has failed."""
        if self.agent and (context := self.context):
            silent_nodes(context)[node.id] = 800
            context.hurry("ha")
            asyncio.get_running_loop().call_later(seconds, silent_nodes(context).pop, node.id, None)

    def kill(self, process):
        if task := getattr(self, process):
            task.cancel()
        setattr(self, process, None)

    def lose_power(self, *, keeps_seen_entry=True):
        """``keeps_seen_entry``: the disk has done the agent's last flush. One that hangs or lies has not."""
        self.kill("agent")
        self.kill("guard")
        self.is_on = False
        self.shared_pools.lose_power()
        for vm in list(self.state.section("domains")):
            self.domains.kill(vm, reason="unknown")
        self.cluster.excuse_cached_writes(self)
        for link in self.cluster.links.values():
            with link.edit() as resource:
                if self.id in resource.copies:
                    resource.copies[self.id].up = False
        forget_network(self.state)
        shutil.rmtree(self._root / "run", ignore_errors=True)
        shutil.rmtree(self._root / "leases", ignore_errors=True)
        if not keeps_seen_entry:
            self._seen_path.unlink(missing_ok=True)
        self._lose_last_commits()

    def write_database_back(self):
        """Let no power failure take the commits so far."""
        self.catch_up()
        self._commits.clear()

    def _lose_last_commits(self):
        """Keep what the kernel has written, and what the Raft process applies again at its start."""
        applied, log = self._database.applied_index(), self.cluster.engine.log
        kept = next((index - 1 for at_s, index in self._commits if at_s > self.cluster.now_s - WRITEBACK_S), applied)
        kept += len(seen_entry.entries_to_repeat(seen_entry.read_position(self._seen_path, self.id), log, kept))
        self._commits.clear()
        if kept < applied:
            self.close()
            self._create_database(kept)

    def _create_database(self, applied_index):
        path = self._root / "state.db"
        for file in self._root.glob("state.db*"):
            file.unlink()
        copy_new_database(path)
        self._database = SqliteStateMachine(path, REGISTRY, self._log, incarnation="test")
        self._reader = sqlite.open_reader(path)
        for entry in self.cluster.engine.log[self._database.applied_index() : applied_index]:
            self._database.apply(entry)

    def close(self):
        self._reader.close()
        self._database.close()

    def catch_up(self):
        """Apply the entries that this node lacks."""
        if self.cluster.is_cut(f"{self.id} log"):
            return
        for entry in self.cluster.engine.log[self._database.applied_index() :]:
            result = self._database.apply(entry)
            if self.context:  # the first entries are older than the simulation
                self._commits.append((self.cluster.now_s, entry.index))
            own = result.changed_vms and own_changes(Reader(self._reader), self.id, [result.changed_vms])
            self._controllers.notify(result.changed_tables or ("none",), own)

    def domain(self, vm):
        """The VM's record in the fake libvirt, if its guest runs."""
        record = self.state.section("domains").get(vm)
        return record if record and record["power"] == "running" else None

    def knows_migration(self, vm):
        return Reader(self._reader).one("SELECT 1 FROM vm_migration WHERE vm = ?", (vm,)) is not None

    def open_taps(self, vm):
        return open_taps(self.state, self.frame_filter, vm) if self.reaches_guest_network else []

    def answered_addresses(self):
        return answered_addresses(self.state, self.frame_filter)

    async def take_time(self):
        await asyncio.sleep(self.cluster.random.uniform(0.001, 0.03))
        while self.agent_hangs:  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(0.5)

    async def _run_agent(self):
        self.shared_pools.restart_agent()
        drivers = {
            "shared_pools": self.shared_pools,
            "luns": FakeLuns(self.state),
            "domains": self.domains,
            "firmware": FakeFirmwareStates(self.state, self.domains),
            "replicas": self.replicas,
            "leases": HostLeases(self.lease_files, self.frame_filter),
            "migrations": SimulatedMigrations(self),
            "volumes": FakeVolumes(self.state),
            "warm_standbys": FakeWarmStandbys(self.state, self.domains),
        }
        host = SimpleNamespace(
            **{name: _SlowDriver(self, name, driver) for name, driver in drivers.items()},
            seeds=NoEffect(),
            devices=FakeDevices(self.state, self.domains),
            bridges=FakeBridges(self.state),
            filter=FakeFilter(self.state),
            connections=FakeConnections(self.state),
            routing=FakeRouting(self.state),
            neighbours=_CheckedNeighbours(self),
            facts=FakeFacts(self.state),
        )
        self.state.agent.luns = host.luns
        self._controllers = controllers = ControllerManager(self._log)
        seen = seen_entry.SeenEntry(self._seen_path, self.id, self._read, self._log)
        self.context = context = NodeContext(
            handlers=REGISTRY.handlers,
            node=self.id,
            node_name=self.id,
            settings=Settings(root=f"/proc/self/root{self._root}"),  # a pool below /dev would be a volume group
            host=host,
            query_database=seen.read,
            propose=partial(seen.propose, self._propose),
            has_leader=self._has_leader,
            decrypt=lambda text: text,
            clock=self,
            workers=StandInWorkers(self),
            log=self._log,
            progress={},
            trigger=controllers.trigger,
            hurry=controllers.hurry,
        )
        async with asyncio.TaskGroup() as group:
            reconcilers = [create(context) for create in (*RECONCILERS, *self.cluster.further_reconcilers)]
            controllers.start(group, [each for each in reconcilers if _starts_without_quorum(each)])
            group.create_task(self._start_with_quorum(group, [r for r in reconcilers if not _starts_without_quorum(r)]))
            async for event in self.domains.events():
                controllers.notify_domain(event.id)

    async def _start_with_quorum(self, group, reconcilers):
        while not self.cluster.reaches_leader(self):  # noqa: ASYNC110 - the time is virtual
            await asyncio.sleep(0.5)
        self._controllers.start(group, reconcilers)

    async def _read(self, fetch):
        result = fetch(Reader(self._reader))
        await self.take_time()
        return result

    async def _has_leader(self):
        return self.cluster.reaches_leader(self)

    async def _propose(self, command):
        if not self.cluster.reaches_leader(self) or self.cluster.is_cut(f"{self.id} proposals"):
            await asyncio.sleep(1)
            raise NoQuorum("no-leader", "no contact with a leader")
        commit = self.cluster.submit(self, command)
        await asyncio.wait([commit], timeout=COMMIT_TIMEOUT_S)
        await self.take_time()
        if not commit.done() or not self.cluster.reaches_leader(self) or self.cluster.is_cut(f"{self.id} log"):
            raise OutcomeUnknown("outcome-unknown", "no answer from the leader")
        self.catch_up()
        if isinstance(result := commit.result(), Problem):
            raise result
        return result
