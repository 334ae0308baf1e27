"""A cluster whose requests pass the real executor and are applied to a real database.

Raft is not part of it: all nodes share one database, and a witness keeps the quorum while a host is off.
``tests/simulation/failover`` has nodes that are cut off or behind.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from functools import partial
from types import SimpleNamespace

import apsw
import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.settings import Settings
from girginosvm.daemon.agent.own_changes import own_changes
from girginosvm.daemon.agent.wiring import register_preflight_checks
from girginosvm.daemon.api.executor import Executor
from girginosvm.daemon.secrets import Keyring
from girginosvm.features.cluster.node.placement import UNREACHABLE_AFTER_MS
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk import imports, recoveries
from tests.simulation.walk.loop import Process
from tests.simulation.walk.node import Node
from tests.support.feature_engine import FACTS, START_MS, Engine

_LEADER = Actor(kind="node", id="node:witness", name="witness", role=Role.ADMIN)


class _Engine(Engine):
    """Tells ``on_change`` which tables and VMs an entry has changed."""

    def on_change(self, tables, vms):
        pass

    def _apply(self, entry):
        result = super()._apply(entry)
        if result.changed_tables:
            self.on_change(result.changed_tables, result.changed_vms)
        return result


class Cluster:
    """Commands and queries are named as in the log and in OpenAPI, where names never change."""

    def __init__(self, world, cluster_id=""):
        """A cluster that is restored from an archive has the ID of its original."""
        self.id = cluster_id or f"cluster{len(world.clusters)}"
        self._world, self.nodes, self.witness = world, [], world.new_id()
        self.witness_is_on = True
        self.engine = _Engine()
        with contextlib.closing(apsw.Connection(str(self.engine.path))) as db:
            db.execute("UPDATE machine_state SET incarnation = ?", (self.id,))
        self.engine.on_change = self._notify
        self.keyring = Keyring(world.random_bytes(32), random_source=world)
        self._executors, self._answers = {}, {}
        self.leader = Process(self._report_reachability())
        world.clusters.append(self)

    @classmethod
    async def create(cls, world, node_count):
        cluster = cls(world)
        await cluster.report("FoundCluster", pool_path="/var/lib/girginosvm/storage")
        addresses = {"address": "192.0.2.250:1995", "api": "192.0.2.250:1996"}
        await cluster.report("DescribeMember", member=cluster.witness, name="witness", witness=True, **addresses)
        cluster.nodes = [Node(world, cluster) for _ in range(node_count)]
        for node in cluster.nodes:
            node.start()
        return cluster

    def node(self, name):
        """Lists show the ID in place of the name until a node that has joined sends its first report."""
        return next(node for node in self.nodes if name in (node.name, node.id))

    def host_with(self, disk):
        """A host that has a retained disk. One in a shared pool is listed without a node."""
        return (self.nodes[0] if disk.shared else self.node(disk.node)).host

    def place_of(self, disk):
        """What identifies a retained disk: the name of its node, if it has one, and its path."""
        return "" if disk.shared else self.node(disk.node).name, disk.path

    async def execute(self, command, actor, *, node="", reason=""):
        """Send a command to a node, by default to the witness. Raises its problem."""
        node = node or self.witness
        if node not in self._executors:
            self._executors[node] = self._create_executor(node)
        result = await self._executors[node].execute(command, actor, reason=reason)
        if actor.kind == "node":
            self._world.succeeded.add(command.action.name)
        return result

    async def report(self, command, /, **fields):
        """Send a command as the leader."""
        return await self.execute(REGISTRY.commands[command](**fields), _LEADER)

    async def cut_witness(self):
        """Let the witness send a last heartbeat, and fail."""
        await self.report("ReportNode", node=self.witness, name="witness", facts=FACTS)
        self.witness_is_on = False

    def query(self, query, /, **fields):
        """The answer as a client gets it, with attributes for its fields. Objects are given by their ids."""
        key = (query, *fields.items())
        if key not in self._answers:
            answer = msgspec.json.encode(REGISTRY.queries[query](**fields).fetch(self.engine.reader))
            self._answers[key] = json.loads(answer, object_hook=lambda fields: SimpleNamespace(**fields))
        return self._answers[key]

    def list(self, query, /, **fields):
        """All items of a list."""
        if "limit" in REGISTRY.queries[query].__struct_fields__:
            fields["limit"] = 1000
        answer = self.query(query, **fields)
        assert not getattr(answer, "next", ""), f"{query} has more than one page"
        return answer.items

    def vms(self):
        """All VMs, with their details."""
        return [self.query("ShowVm", vm=vm.id) for vm in self.list("ListVms")]

    def close(self):
        if self.leader.is_alive:
            self.leader.kill()
            self.engine.close()

    def _create_executor(self, node):
        async def read(fetch, **_):
            return fetch(self.engine.reader)

        async def is_isolated():
            return False

        executor = Executor(
            REGISTRY,
            SimpleNamespace(read_inline=read),
            partial(self._append, node),
            keyring=self.keyring,
            hash_password=str,
            clock=self._world,
            random_source=self._world,
        )
        context = SimpleNamespace(node=node, read=read, settings=Settings(witness=True), is_isolated=is_isolated)
        context.node_name, context.peers = "witness", SimpleNamespace(forward=self._forward)
        register_preflight_checks(executor, context)
        executor.preflight_checks |= imports.preflight_checks(self) | recoveries.preflight_checks(self)
        return executor

    def _forward(self, node, request):
        """The witness reaches a node in the same way as the hosts do."""
        return self.nodes[0].forward(node, request)

    async def _append(self, node, data):
        self.engine.ahead_ms = max(0, self._world.wall_ms() - START_MS - len(self.engine.log))
        return self.engine.append(data, node)

    def _notify(self, tables, vms):
        self._answers.clear()
        for node in self.nodes:
            node.controllers.notify(tables, vms and own_changes(self.engine.reader, node.id, [vms]))

    async def _report_reachability(self):
        unreachable = set()
        while True:
            await asyncio.sleep(1)
            reported = {node.id for node in self.list("ListNodes")}
            if self.witness_is_on == (self.witness in unreachable):
                unreachable ^= {self.witness}
                report = REGISTRY.commands["ReportAway"](node=self.witness, away=not self.witness_is_on)
                await self.execute(report, _LEADER, node=self.nodes[0].id)
            for node in (node for node in self.nodes if node.id in reported):
                is_away = not node.is_on and (self._world.now_s - node.off_since_s) * 1000 >= UNREACHABLE_AFTER_MS
                if is_away != (node in unreachable):
                    unreachable ^= {node}
                    await self.report("ReportAway", node=node.id, away=is_away)
