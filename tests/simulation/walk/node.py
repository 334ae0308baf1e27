"""A node whose agent runs the reconcilers of all features on a fake host."""

from __future__ import annotations

import asyncio
import contextlib
from urllib.parse import unquote

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Unavailable
from girginosvm.core.host.host_shutdown import HostShutdown
from girginosvm.daemon.agent.controllers import ControllerManager, feature_reconcilers
from girginosvm.daemon.agent.reporter import Reporter
from girginosvm.features.administration.cluster_selftest.queries import AskSelftestGuest
from girginosvm.features.ha.failover.queries import CheckCopies
from girginosvm.features.monitoring.balance.queries import ShowRecentLoad
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.storage.lun_pool.requests import DoLunStep
from girginosvm.features.storage.shared_pool.requests import TryPool
from girginosvm.features.vm.start_order.queries import CheckGuests
from girginosvm.hypervisor.fake.leases import fake_guests
from girginosvm.hypervisor.lease.guard import Guard
from tests.simulation.walk import destinations, imports
from tests.simulation.walk.host import Host
from tests.simulation.walk.loop import Process, require_alive
from tests.support.stand_in_workers import StandInWorkers

_RESTART_S = 2

# Reconcilers that only measure the host or a destination, and use their files.
_LEFT_OUT = ("availability", "destination_space", "iso_files", "metrics", "storage_health", "usage")


class Node:
    """It has another ``id`` and ``cluster`` after a join."""

    def __init__(self, world, cluster):
        self._world, self.cluster, self.id = world, cluster, world.new_id()
        number = len(world.nodes) + 1
        self.name, self.address = f"h{number}", f"192.0.2.{number}"
        self.host = Host(world, self.name, self.crash_agent)
        self.controllers = ControllerManager(world.log)
        self.agent = self.context = self._guard = self._restart = None
        self.off_since_s, self.has_lost_processes = None, False
        world.nodes.append(self)

    @property
    def is_on(self):
        return self.off_since_s is None

    @property
    def member_fields(self):
        """How the node describes itself to a cluster."""
        return {"member": self.id, "name": self.name, "address": f"{self.address}:1995", "api": f"{self.address}:1996"}

    def start(self):
        """Start what does not run: the host, the guard and the agent."""
        self.off_since_s, self.has_lost_processes = None, False
        host, world = self.host, self._world
        shutdown = HostShutdown(host.settings.runtime_path())
        guard = Guard(host.lease_files, host.frame_filter, world, world.log, shutdown, fake_guests(host.state))
        self._guard = self._guard or Process(guard.run())
        self.agent = self.agent or Process(self._run_agent())

    def stop_agent(self):
        if self._restart:
            self._restart.cancel()
        if self.agent:
            self.agent.kill()
        self.agent = self.context = None

    def stop_guard(self):
        if self._guard:
            self._guard.kill()
        self._guard = None

    def crash_agent(self):
        """Kill the agent. systemd starts it again."""
        if self.agent:
            self.stop_agent()
            self._restart = asyncio.get_running_loop().call_later(_RESTART_S, self.start)

    def lose_power(self):
        if self.is_on:
            self.stop_agent()
            self.stop_guard()
            self.off_since_s = self._world.now_s
            self.host.lose_power()

    async def propose(self, command):
        """Propose a command in the name of this node."""
        require_alive()
        actor = Actor(kind="node", id=f"node:{self.id}", name=self.name, role=Role.ADMIN)
        result = await self.cluster.execute(command, actor, node=self.id)
        await self._take_time()
        return result

    async def read(self, fetch):
        """The result is a little out of date when it arrives."""
        require_alive()
        result = fetch(self.cluster.engine.reader)
        await self._take_time()
        return result

    async def fetch_image(self, node, image, target, offset, on_progress):
        """See ``Peers``."""
        peer = next((each for each in self.cluster.nodes if each.id == node and each.agent), None)
        if peer is None or not peer.host.settings.path("images", target.name).exists():
            raise Unavailable("node-unreachable", "the node does not send the image")
        target.touch()

    def forward(self, node, request):
        """See ``Peers``."""
        if request.path.startswith("/v1/selftest/"):
            return self._ask(node, request, AskSelftestGuest(id=request.path.rstrip("?").rpartition("/")[2]))
        if request.path.startswith(CheckGuests.action.path):
            return self._ask(node, request, CheckGuests(checks=unquote(request.path.partition("=")[2])))
        if request.path.startswith(CheckCopies.action.path):
            return self._ask(node, request, CheckCopies())
        if "/recent-load" in request.path:
            return self._ask(node, request, ShowRecentLoad(node=node))
        if request.path.startswith(DoLunStep.action.path):
            return self._ask(node, request, DoLunStep(step=unquote(request.path.partition("=")[2])))
        if request.path.startswith(TryPool.action.path):
            return self._ask(node, request, TryPool(step=unquote(request.path.partition("=")[2])))
        if request.path.startswith("/v1/membership/"):
            raise Unavailable("node-unreachable", "no member has a newer database")
        if request.path.startswith("/v1/network-devices"):  # so only its gateway confirms a change of a host's network
            raise Unavailable("node-unreachable", "the walk has no frames between hosts")
        return imports.relay_credentials(self.cluster, node, request)

    @contextlib.asynccontextmanager
    async def _ask(self, node, request, question):
        async def chunks(answer):
            yield msgspec.json.encode(answer)

        peer = next((each for each in self.cluster.nodes if each.id == node and each.context), None)
        if peer is None:
            raise Unavailable("node-unreachable", "the node does not answer")
        yield chunks(await REGISTRY.handlers(type(question))[type(question)](peer.context, question, request.actor))

    def create_context(self, propose):
        archive = self._world.archive
        workers = destinations.serve(archive, archive.serve(StandInWorkers(self._world), self.name), self.name)
        return NodeContext(
            node=self.id,
            node_name=self.name,
            cluster=self.cluster.id,
            settings=self.host.settings,
            host=self.host,
            query_database=self.read,
            propose=propose,
            decrypt=self.cluster.keyring.decrypt,
            encrypt=self.cluster.keyring.encrypt,
            clock=self._world,
            workers=self._world.source_host.serve(workers),
            log=self._world.log,
            progress={},
            trigger=self.controllers.trigger,
            peers=self,
            handlers=REGISTRY.handlers,
        )

    async def _take_time(self):
        await asyncio.sleep(self._world.timing.uniform(0.001, 0.03))

    async def _run_agent(self):
        self.host.open_for_agent()
        self.controllers = controllers = ControllerManager(self._world.log)
        await self.propose(REGISTRY.commands["DescribeMember"](**self.member_fields))
        reporter = Reporter(self.propose)
        reporter.start(self.cluster.engine.reader.applied_index)
        context = self.context = self.create_context(reporter.report)
        self.host.domains.on_event = controllers.notify_domain
        left_out = set(_LEFT_OUT).difference(self._world.further_reconcilers)
        async with asyncio.TaskGroup() as group:
            for without_quorum in (True, False):
                reconcilers = feature_reconcilers(REGISTRY, context, without_quorum=without_quorum)
                controllers.start(group, [each for each in reconcilers if each.name not in left_out])
