"""Two nodes and a witness in virtual time, with guests that count on their disks.

Raft is not part of it, only what it promises: one log, which a node gets late or not at all, and to which a proposal
may be added long after its sender has given up.
"""

from __future__ import annotations

import asyncio
import errno
import random
import tempfile
from collections import defaultdict
from contextlib import ExitStack
from itertools import combinations
from pathlib import Path
from unittest.mock import patch

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.failover.policy_commands import ArmHa
from girginosvm.features.storage.image.commands import ReportImage
from girginosvm.hypervisor.fake.processors import PROCESSOR
from tests.simulation.failover.simulated_drivers import MemoryLink, MemoryState, NoEffect
from tests.simulation.failover.simulated_node import SimulatedNode
from tests.simulation.failover.virtual_loop import VirtualLoop
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND, THIRD, add_member
from tests.support.node_records import add_pool, create_vm
from tests.support.processor_records import report_processors

TICK_S = 0.25


class BrokenPromise(AssertionError):
    """A VM has run twice, or has lost a write."""


class SimulatedCluster:
    """``cuts`` has the links that lose everything: drbd, lease, migration, and a node's id for its link to Raft."""

    hosts = ((FIRST, "first"), (SECOND, "second"))
    witnesses = ((THIRD, "third"),)
    further_reconcilers = ()

    def __init__(self, directory, seed):
        self.directory = directory
        self.random = random.Random(seed)
        self.engine = Engine()
        self.links = defaultdict(MemoryLink)
        self.cuts = set()
        self.witness_is_on = True
        self.commit_delay_s = lambda command: self.random.uniform(0.002, 0.05)
        self.transfer_s = 0.5  # of each half of a migration
        self.on_step = lambda: None
        self.steps = []
        self.acknowledged = {}  # the last value that each VM has written
        self.unanswered_s = defaultdict(float)  # how long no host has answered for each VM
        self.violation = ""
        self._loop = asyncio.get_running_loop()
        self.storage = MemoryState(now_s=self._loop.time)
        self._loop.datagram_delays = self._datagram_delays
        self._contact_s, self._away, self._commits = {}, set(), []
        self._notice_s, self._lost_s = {}, {}
        self.engine.furnish()
        self._members = dict((*self.hosts, *self.witnesses))
        for member, name in self._members.items():
            add_member(self.engine, member, name)
            add_pool(self.engine, member)
            report_processors(self.engine, **{member: PROCESSOR})
        self.engine.run(ReportVoters(voters=tuple(sorted(self._members))))
        self.nodes = tuple(SimulatedNode(self, member, directory / name) for member, name in self.hosts)
        self.first, self.second, *_ = self.nodes
        for node in self.nodes:
            node.catch_up()
            node.start()

    @property
    def now_s(self):
        return self._loop.time()

    def other(self, node):
        return self.second if node is self.first else self.first

    def migration_target(self, source, spec):
        return self.other(source)

    def is_migration_cut(self, source, target):
        return self.is_cut("migration")

    async def drain(self, node, vm):
        """Called when the source of a migration has paused a guest."""

    def on_arrival(self, vm, source, target):
        """Called when the target of a migration has the memory of a guest."""

    def is_cut(self, link):
        return link in self.cuts

    def set_cuts(self, cuts):
        self.cuts = set(cuts)
        for link in self.links.values():
            with link.edit() as resource:
                resource.cut = "drbd" in self.cuts

    def notice_losses_late(self, first_s, second_s):
        """From now on, the DRBD of each node takes this long to notice a lost connection. Its writes wait meanwhile."""
        self._notice_s = {FIRST: first_s, SECOND: second_s}
        for link in self.links.values():
            link.read().notices_late = True

    def _run_drbd_timeouts(self):
        unaware = [(vm, node) for vm, link in self.links.items() for node in link.read().unaware]
        self._lost_s = {key: self._lost_s.get(key, self.now_s - TICK_S) for key in unaware}
        for (vm, node), lost_s in self._lost_s.items():
            if self.now_s - lost_s >= self._notice_s[node]:
                with self.links[vm].edit() as resource:
                    resource.notice_loss(node)

    def reaches_leader(self, node):
        present = [each for each in self.nodes if each.is_on and each.id not in self.cuts]
        return node in present and len(present) + self.witness_is_on * len(self.witnesses) > len(self._members) / 2

    def run(self, command, node=THIRD):
        """Add a command to the log now."""
        self.engine.ahead_ms = int(self.now_s * 1000)
        return self.engine.run(command, node=node)

    def submit(self, node, command):
        """Returns a task that ends with the command's problem, or its result."""

        async def commit():
            await asyncio.sleep(self.commit_delay_s(command))
            try:
                result = self.run(command, node.id)
            except Problem as problem:
                return problem
            self.count_step(node, type(command).__name__)
            return result

        self._commits.append(asyncio.create_task(commit()))
        return self._commits[-1]

    def count_step(self, node, name):
        self.steps.append(f"{self.now_s:.2f} n{node.id[0]} {name}")
        self._run_guests()
        self.on_step()

    def value(self, sql, *params):
        rows = self.engine.rows(sql, *params)
        return next(iter(rows[0].values())) if rows else None

    def answering(self, vm):
        """The nodes on which the VM's guest reaches the network, through any of its interfaces."""
        return [node for node in self.nodes if node.open_taps(vm)]

    def addresses(self, vm):
        return {row["address"] for row in self.engine.rows("SELECT address FROM vm_nic WHERE vm = ?", vm)}

    def is_protected(self, vm):
        return self.value("SELECT protected FROM replica_set WHERE vm = ?", vm)

    def reasons(self, vm):
        """The codes of all recorded decisions about a VM."""
        sql = "SELECT reason ->> 'code' AS code FROM ha_decision WHERE vm = ? ORDER BY number"
        return [row["code"].removeprefix("ha.") for row in self.engine.rows(sql, vm)]

    def is_idle(self):
        sql = "SELECT 1 FROM operation WHERE state = 'running' UNION SELECT 1 FROM vm_leftover"
        return not self.value(sql)

    async def create_vm(self, name="web", *, replicated=True, **fields):
        """Return the id of a VM that runs on the first node; if it is replicated, when it is protected."""
        vm = create_vm(self.engine, name, node=FIRST, full_copy=True, **fields)["vm"]
        self.run(ReportImage(image=self.value("SELECT id FROM image"), node=FIRST, state="ready"), FIRST)
        await self.wait_until(lambda: self.is_idle() and self.first.domain(vm))
        if replicated:
            self.run(CreateReplicas(vm=vm, target=SECOND, secret="secret"))
            self.run(ArmHa())
            await self.wait_until(lambda: self.is_protected(vm) and self.is_idle())
        self.acknowledged[vm] = 0
        return vm

    async def run_for(self, seconds):
        end_s = self.now_s + seconds
        await self.wait_until(lambda: self.now_s >= end_s, seconds + 1)

    async def wait_until(self, condition, seconds=200):
        end_s = self.now_s + seconds
        while not condition():
            assert self.now_s < end_s, f"not reached in {seconds} s\n{self.describe()}"
            await asyncio.sleep(TICK_S)
            self._run_drbd_timeouts()
            self._run_leader()
            self._run_guests()
            for vm in self.acknowledged:
                self.unanswered_s[vm] += 0 if self.answering(vm) else TICK_S
            if self.violation:
                raise BrokenPromise(f"{self.violation}\n{self.describe()}")

    def describe(self):
        resources = [str(link.read()) for link in self.links.values()]
        return "\n".join([*self.steps[-60:], *resources, *(node.output.getvalue()[-800:] for node in self.nodes)])

    def _datagram_delays(self):
        if self.is_cut("lease"):
            return []
        return self.random.choices([[0.001], [], [0.001, self.random.uniform(0, 30)]], [90, 5, 5])[0]

    def _run_leader(self):
        reached = [node for node in self.nodes if self.reaches_leader(node)]
        voters = [
            *(dict(self.witnesses) if self.witness_is_on else []),
            *(node.id for node in reached),
        ]  # the first one leads
        self._contact_s |= dict.fromkeys(voters, self.now_s)
        for member in self._members if reached else ():
            is_away = (self.now_s - self._contact_s[member]) * 1000 >= UNREACHABLE_AFTER_MS
            if is_away != (member in self._away):
                self._away ^= {member}
                self.run(ReportReachability(node=member, away=is_away), voters[0])
        for node in reached:
            node.catch_up()

    def _has_two_proxies(self, vm):
        """Whether both hosts answer for a routed address. The source of a migration does, until its agent can act."""
        answered = [node.answered_addresses() for node in self.nodes]
        both = {address for one, other in combinations(answered, 2) for address in one & other}
        reasons = [node.state.section("domains").get(vm, {}).get("reason") for node in self.nodes]
        return bool(both and both & self.addresses(vm)) and "migrated" not in reasons

    def _has_two_writers(self, vm):
        """Whether two guests run on connected copies. They damage the disks also without their network."""
        return vm in self.links and self.links[vm].read().connected and all(node.domain(vm) for node in self.nodes)

    def _run_guests(self):
        """Check the promises. A write is acknowledged when a guest that has its network has completed it."""
        for vm in self.acknowledged:
            nodes = self.answering(vm)
            if len(nodes) > 1 or self._has_two_proxies(vm):
                self.violation = self.violation or f"two hosts answer at {self.now_s:.2f}"
            if self._has_two_writers(vm):
                self.violation = self.violation or f"two guests can write at {self.now_s:.2f}"
            for node in nodes:
                path = node.domain(vm)["live"]["disks"][0]["path"]
                is_replicated = path.startswith("/dev/drbd")
                if is_replicated:
                    self._count_on_replicas(node, vm)
                else:
                    self._check_value(vm, node.files.get(path, 0))
                    self.acknowledged[vm] = node.files[path] = node.files.get(path, 0) + 1
            self._check_copies(vm)

    def _count_on_replicas(self, node, vm):
        try:
            found = int(node.replicas.read(vm) or 0)
            self._check_value(vm, found)
            node.replicas.write(vm, str(found + 1))
        except BlockingIOError:  # the guest waits for its write
            return
        except OSError as error:
            if error.errno != errno.EIO:
                raise
            node.domains.pause(vm, reason="ioerror")
        else:
            self.acknowledged[vm] = found + 1

    def _check_value(self, vm, found):
        if found < (last := self.acknowledged[vm]):
            self.violation = self.violation or f"lost writes at {self.now_s:.2f}: {found} instead of {last}"

    def excuse_cached_writes(self, node):
        """Give up each write that only the cache of a node has, because the disk of the other copy has failed.

        Call this when the node loses its power. The table in docs/reference/limits.md has this exception.
        """
        for vm in self.acknowledged.keys() & self.links.keys():
            others = dict(self.links[vm].read().copies)
            own = others.pop(node.id, None)
            is_cached = own is not None and own.flushed is not None and own.content == str(self.acknowledged[vm])
            if is_cached and all(each.disk != "up-to-date" and each.content != own.content for each in others.values()):
                self.acknowledged[vm] -= 1

    def _check_copies(self, vm):
        """Check that some copy has the last write, even if it is detached or its host is off."""
        copies, last = self.links[vm].read().copies.values() if vm in self.links else (), self.acknowledged[vm]
        newest = max((int(copy.content or 0) for copy in copies), default=last)
        if newest < last and self.value("SELECT 1 FROM vm_disk WHERE vm = ? AND path GLOB '/dev/drbd*'", vm):
            self.violation = self.violation or f"the only current copy is gone at {self.now_s:.2f}"


def simulate(scenario, seed=1, create_cluster=SimulatedCluster):
    """Run ``scenario(cluster)`` on a new cluster, and return its result."""

    async def run(stack):
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="gvm-", dir="/dev/shm"))
        stack.enter_context(patch("tempfile.tempdir", directory))
        cluster = create_cluster(Path(directory), seed)
        for part in (cluster.engine, *cluster.nodes):
            stack.callback(part.close)
        stack.enter_context(patch("girginosvm.hypervisor.fake.replicas._link", lambda spec: cluster.links[spec.vm]))
        for module in ("replicas", "domains"):
            stack.enter_context(patch(f"girginosvm.hypervisor.fake.{module}._POLL_S", TICK_S))
        for name in (
            "channel_process.ChannelProcess",
            "target.SerialLogReceiver",
            "source.SerialLogSender",
        ):
            stack.enter_context(patch(f"girginosvm.features.vm.migration.{name}", NoEffect))
        result = await scenario(cluster)
        bugs = [line for node in cluster.nodes for line in node.output.getvalue().splitlines() if "bug" in line]
        assert not bugs, bugs[0]
        return result

    with ExitStack() as stack, asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(run(stack))
