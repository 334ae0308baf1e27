"""Gives the hosts of the walk packages, a reboot with the shutdown service, and a leader that can change."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from unittest.mock import patch

from girginosvm.core.node_control import RaftView
from girginosvm.daemon.fake_power import empty_runtime_directory, run_shutdown_service
from girginosvm.features.cluster.membership.service import members
from girginosvm.hypervisor.packages.fake import FakePackages
from tests.simulation.walk import audit
from tests.simulation.walk.node import Node
from tests.simulation.walk.sequences import run_sequence

BOOT_S = 8
# Without a run, only users cause these, or they do not occur.
_EVENTS = {
    *(f"host_run.{kind}" for kind in ("upgrade-asked", "reboot-asked", "poweroff-asked", "network-asked")),
    *("node.maintenance-begun", "node.maintenance-ended", "membership.drained", "membership.undrained"),
    *("node.shutdown-begun", "node.shutdown-ended"),
    *("processor.features-lost", "vm.cpu-features-ignored"),
}


class Hosts:
    """``shutdowns`` has an entry for each orderly one. Hosts in ``dead`` do not come back from it."""

    def __init__(self):
        self.run, self.shutdowns, self.dead, self._leader = None, [], set(), 0

    def packages(self, name):
        return _Packages(self, self.run.cluster.node(name))

    def leader(self):
        while not (node := self.run.cluster.nodes[self._leader % len(self.run.cluster.nodes)]).is_on:
            self.elect()
        return node

    def elect(self):
        self._leader += 1

    def power_cycle(self, name, kernel=""):
        node = self.run.cluster.node(name)
        node.lose_power()
        empty_runtime_directory(node.host.settings)
        self.packages(name).boot(kernel)
        if name not in self.dead:
            asyncio.get_running_loop().call_later(BOOT_S, node.start)

    async def view(self):
        """The witness votes in place of a drained host."""
        cluster = self.run.cluster
        rows = sorted(members(cluster.engine.reader), key=lambda row: row.witness)
        voters = frozenset([row.id for row in rows if not row.drained][:3])
        return RaftView(
            leader=self.leader().id, voters=voters, absent=frozenset(n.id for n in cluster.nodes if not n.is_on)
        )

    async def hand_over_leadership(self):
        self.elect()


class _Packages(FakePackages):
    def __init__(self, hosts, node):
        super().__init__(node.host.state)
        self._hosts, self._node = hosts, node
        node.host.state.now_s = asyncio.get_running_loop().time

    async def reboot(self, boot_id, kernel=""):
        await self._state.apply_faults("packages.reboot")
        node = self._node
        others_are_on = all(each.is_on for each in node.cluster.nodes)
        self._hosts.shutdowns.append(SimpleNamespace(name=node.name, vms=node.host.running_vms(), alone=others_are_on))
        host, world = node.host, self._hosts.run.world
        await run_shutdown_service(host.state, host.settings, host.lease_files, world, world.log)
        self._hosts.power_cycle(node.name, kernel)

    async def power_off(self, boot_id):
        self._hosts.dead.add(self._node.name)
        await self.reboot(boot_id)


def run_with_hosts(sequence, **options):
    """Like ``run_sequence`` with three hosts, for ``sequence(run, hosts)``."""
    hosts, create_context = Hosts(), Node.create_context

    def with_packages(node, propose):
        context = create_context(node, propose)
        context.packages = _Packages(hosts, node)
        if hosts.run:
            context.control = hosts
        return context

    async def with_hosts(run):
        hosts.run = run
        for node in run.cluster.nodes:
            node.context.control = hosts
        await sequence(run, hosts)

    events = audit._EVENTS_OF_NODES | _EVENTS
    with patch.object(Node, "create_context", with_packages), patch.object(audit, "_EVENTS_OF_NODES", events):
        run_sequence(with_hosts, node_count=3, **options)
