"""Nodes in virtual time with the real reconcilers of updates, on hosts whose update service restarts them.

All nodes share one database: Raft has its own simulation. Here it has a leader while a majority of the voters is up.
"""

from __future__ import annotations

import asyncio
import contextlib
import io
import random
import shutil
import tempfile
from pathlib import Path
from unittest.mock import patch

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.host.release_types import VerifiedBundle
from girginosvm.core.logger import Logger
from girginosvm.core.node_control import RaftView
from girginosvm.core.settings import Settings
from girginosvm.daemon.agent.controllers import ControllerManager
from girginosvm.features.administration.update import bundles
from girginosvm.features.administration.update import feature as update
from girginosvm.features.administration.update.queries import ShowUpdate
from girginosvm.features.administration.update.reports import StartUpdate
from girginosvm.features.backup.center_backup.reports import ReportCenterBackup
from girginosvm.features.cluster.node.commands import ReportReachability, ReportRelease
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.update_turns import holds_level, nodes_in_turn
from girginosvm.hypervisor.fake.releases import FakeReleases
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.release import bundle_file, signatures
from tests.simulation.failover.virtual_loop import VirtualLoop
from tests.support.center_archives import archive_facts
from tests.support.feature_engine import START_MS, Engine
from tests.support.member_records import add_member
from tests.support.releases import install_bundle
from tests.support.update_records import NEW, OLD

TICK_S = 1.0


class UpdateService(FakeReleases):
    """It works also while the agent is down. It checks no signature, since that needs a real event loop."""

    async def verify(self, bundle):
        content = bundle_file.read_bundle(bundle) if bundle.exists() else None
        if content is None or not content.matches_list():
            raise signatures.changed_error(bundle.name)
        return VerifiedBundle(
            bundle_file.version_in(content.unsigned["SHA256SUMS"]), content.sha256, content.size_bytes, ("almalinux",)
        )

    async def result(self, request_id):
        return self._read_result(request_id)

    async def take_step(self):
        """Return the step that has begun, or None if there is no work."""
        if not self._request.exists():
            return None
        request_id = self._request.read_text().partition("\n")[0].removeprefix("id=")
        result = await super().result(request_id)
        return result.step if result.state == "running" else result.state


class SimulatedNode:
    """It is also its own clock, ``NodeControl`` and ``Peers``."""

    def __init__(self, cluster, number, root):
        self.cluster, self.name, self.id = cluster, f"n{number}", f"{number:08}-2222-7333-8444-555555555555"
        self.settings = Settings(root=str(root / self.name), fake_host=True)
        self.state = FakeHostState(self.settings.path("fake-host.json"))
        self.service = UpdateService(self.state)
        self.controllers = self.agent = None
        self.is_on, self.starts_at_s, self.restarts, self.findings = True, 0.0, 0, []

    def monotonic_ms(self):
        return int(self.cluster.now_s * 1000)

    def wall_ms(self):
        return START_MS + self.monotonic_ms()

    def stop(self, seconds, *, power_off=False):
        """End the node's services for a while. Without power, its update service stands still, too."""
        if self.agent:
            self.agent.cancel()
        self.agent, self.is_on = None, self.is_on and not power_off
        self.starts_at_s = max(self.starts_at_s, self.cluster.now_s + seconds)
        self.cluster.elect()

    async def tick(self):
        if self.agent is None and self.cluster.now_s >= self.starts_at_s:
            self.is_on, self.agent = True, asyncio.create_task(self._run_agent())
        if self.is_on and self.agent and (step := await self.service.take_step()):
            if step in ("restart", "return"):
                self.cluster.check_restart(self)
                self.restarts += 1
                self.stop(self.cluster.random.choice((1, 8)))
            self.cluster.count_step(self, step)

    async def _run_agent(self):
        self.controllers = ControllerManager(self.cluster.log)
        context = NodeContext(
            handlers=REGISTRY.handlers,
            node=self.id,
            node_name=self.name,
            settings=self.settings,
            host=None,
            query_database=self._read,
            propose=self._propose,
            decrypt=str,
            clock=self,
            log=self.cluster.log,
            progress={},
            peers=self,
            releases=self.service,
        )
        context.control = self
        async with asyncio.TaskGroup() as group:
            self.controllers.start(group, update.MANIFEST.reconcilers(context))

    async def _read(self, fetch):
        result = fetch(self.cluster.engine.reader)
        await asyncio.sleep(self.cluster.random.uniform(0.001, 0.05))
        return result

    async def _propose(self, command):
        if self.cluster.leader is None:
            raise NoQuorum("no-leader", "no contact with a leader")
        result = self.cluster.run(command, self.id)
        self.cluster.count_step(self, getattr(command, "result", "") or command.step)
        await asyncio.sleep(0.01)
        if self.cluster.random.random() < 0.05:
            raise OutcomeUnknown("outcome-unknown", "no answer from the leader")
        return result

    async def view(self):
        cluster = self.cluster
        absent = frozenset(node.id for node in cluster.nodes if node.agent is None)
        voters = frozenset(node.id for node in cluster.voters)
        return RaftView(leader=cluster.leader.id if cluster.leader else "", voters=voters, absent=absent)

    async def hand_over_leadership(self):
        others = [node for node in self.cluster.voters if node.agent and node is not self]
        if self.cluster.leader is self and others:
            self.cluster.leader = self.cluster.random.choice(others)

    async def critical_findings(self):
        return self.findings

    @contextlib.asynccontextmanager
    async def forward(self, node, request):
        other = next(each for each in self.cluster.nodes if each.id == node)
        path = bundles.path_of(other.settings, request.path.rpartition("/")[2])
        if other.agent is None or not path.exists():
            raise Unavailable("node-unreachable", "no connection")
        yield bundles.read_chunks(path)


class UpdatingCluster:
    """``on_step`` is called with a node after each of its entries, and after each step of its update service."""

    def __init__(self, root, releases, *, voters, observers, seed):
        self.random, self.engine, self.output = random.Random(seed), Engine(), io.StringIO()
        self.log = Logger(self.output, level="warning")
        self._root, self._releases = root, releases
        self.nodes, self.steps, self.turns, self._away_s, self._away = [], [], [], {}, set()
        self.on_step = lambda node: None
        self.backup_problem, self.has_faults = "", False
        for _ in range(voters + observers):
            self.add_node()
        self.voters, self.leader = self.nodes[:voters], self.nodes[0]

    @property
    def now_s(self):
        return asyncio.get_running_loop().time()

    @property
    def status(self):
        return ShowUpdate().fetch(self.engine.reader)

    def add_node(self):
        node = SimulatedNode(self, len(self.nodes) + 1, self._root)
        self.nodes.append(node)
        install_bundle(self._releases[OLD], node.settings.path())
        add_member(self.engine, node.id, node.name, f"192.0.2.{len(self.nodes)}")
        self.run(ReportRelease(node=node.id, release=OLD, level=REGISTRY.level), node.id)
        return node

    def run(self, command, node=""):
        self.engine.ahead_ms = int(self.now_s * 1000)
        result = self.engine.run(command, node=node or self.nodes[0].id)
        for each in self.nodes:
            if each.agent and each.controllers:
                each.controllers.notify(("update_run",))
        return result

    async def apply(self):
        """Begin the update, with a bundle that was uploaded to the first node."""
        await self.run_for(TICK_S)
        bundle, origin = await self.nodes[0].service.verify(self._releases[NEW]), self.nodes[0]
        shutil.copy(self._releases[NEW], bundles.directory(origin.settings) / f"{bundle.sha256}.sh")
        self.run(StartUpdate(from_release=OLD, to_release=NEW, sha256=bundle.sha256, size_bytes=bundle.size_bytes))

    async def installed(self):
        return [(await node.service.installed()).version for node in self.nodes]

    def count_step(self, node, name):
        self.steps.append(f"{self.now_s:.1f} {node.name} {name}")
        self.on_step(node)

    def check_restart(self, node):
        """Check the promises about a node that its update service restarts."""
        reader, status = self.engine.reader, self.status
        assert holds_level(reader), self.describe()
        assert status.backup, self.describe()
        turns = nodes_in_turn(reader)
        if not self.has_faults:
            assert node.id in turns, self.describe()
            assert len(self.voters) < 3 or node is not self.leader, self.describe()
        assert len(turns) <= 1 or turns.keys().isdisjoint(voter.id for voter in self.voters), self.describe()
        self.turns.append(node.name)

    def elect(self):
        present = [node for node in self.voters if node.agent]
        if 2 * len(present) <= len(self.voters):
            assert self.has_faults or len(self.voters) < 3 or not self.now_s, f"no quorum\n{self.describe()}"
            self.leader = None
        elif self.leader not in present:
            self.leader = self.random.choice(present)

    def _lead(self):
        """Do what other features do in a real cluster: report unreachable nodes, and back up the center."""
        for node in self.nodes:
            self._away_s[node] = 0 if node.agent else self._away_s.get(node, 0) + TICK_S
            if (self._away_s[node] >= 5) != (node in self._away):
                self._away ^= {node}
                self.run(ReportReachability(node=node.id, away=node in self._away), self.leader.id)
        for row in self.engine.rows("SELECT * FROM center_backup WHERE state = 'running'"):
            if any(node.id == row["node"] and node.agent for node in self.nodes):
                result = (
                    {"code": "disk-full", "problem": self.backup_problem}
                    if self.backup_problem
                    else {"archive": archive_facts(row["name"])}
                )
                self.run(ReportCenterBackup(backup=row["id"], state="running", **result), row["node"])

    async def wait_until(self, condition, seconds=400, tick_s=TICK_S):
        end_s = self.now_s + seconds
        while not condition():
            assert self.now_s < end_s, f"not reached in {seconds} s\n{self.describe()}"
            for node in list(self.nodes):
                await node.tick()
            self.elect()
            if self.leader:
                self._lead()
            await asyncio.sleep(tick_s)

    async def run_for(self, seconds, tick_s=TICK_S):
        end_s = self.now_s + seconds
        await self.wait_until(lambda: self.now_s >= end_s, seconds + 2 * tick_s, tick_s)

    async def reach(self, state, seconds=400):
        """Wait until the update has a state, and no reachable node has anything left to do."""

        def has_ended():
            status, away = self.status, {node.id for node in self._away}  # simulated nodes send no heartbeats
            busy = ("turn",) if state in ("stopped", "abandoned") else ("turn", "pending", "ready")
            return status.state == state and not any(
                node.state in busy and node.id not in away for node in status.nodes
            )

        await self.wait_until(has_ended, seconds)

    def describe(self):
        return "\n".join([*self.steps[-40:], str(self.status), self.output.getvalue()[-1500:]])


def simulate(scenario, releases, *, voters=3, observers=0, seed=1):
    """Run ``scenario(cluster)`` on a new cluster, and return its result. ``releases`` has the bundles by version."""

    async def run(directory):
        cluster = UpdatingCluster(Path(directory), releases, voters=voters, observers=observers, seed=seed)
        with contextlib.closing(cluster.engine):
            result = await scenario(cluster)
            assert '"bug"' not in cluster.output.getvalue(), cluster.describe()
            return result

    with (
        tempfile.TemporaryDirectory(prefix="gvm-", dir="/dev/shm") as directory,
        patch("tempfile.tempdir", directory),
        asyncio.Runner(loop_factory=VirtualLoop) as runner,
    ):
        return runner.run(run(directory))
