"""Adds the reconcilers that move VMs without a failover to the simulated nodes, and shuts their hosts down."""

from __future__ import annotations

import asyncio
import io
from unittest.mock import patch

from girginosvm.core.logger import Logger
from girginosvm.daemon.shutdown_moves import moving_vms_away, wait_for_end_of_grants
from girginosvm.features.ha.planned_move.failback_reconciler import FailbackReconciler
from girginosvm.features.ha.planned_move.host_shutdown_reconciler import HostShutdownReconciler
from girginosvm.features.ha.planned_move.lost_devices_reconciler import LostDeviceReconciler
from girginosvm.features.vm.migration.evacuation_reconciler import EvacuationReconciler
from tests.simulation.failover import simulated_cluster, simulated_node

RECONCILERS = (EvacuationReconciler, FailbackReconciler, HostShutdownReconciler, LostDeviceReconciler)


def simulate(scenario, seed=1):
    """Run a scenario on nodes with these reconcilers. They send no heartbeats, so none is missed."""
    with (
        patch.object(simulated_node, "RECONCILERS", (*simulated_node.RECONCILERS, *RECONCILERS)),
        patch("girginosvm.features.cluster.node.placement.REPORT_TIMEOUT_MS", 10**9),
    ):
        return simulated_cluster.simulate(scenario, seed)


def node_of(cluster, vm):
    return cluster.value("SELECT node FROM vm WHERE id = ?", vm)


class Shutdown:
    """What ``girginosvm-guests.service`` does when the host goes off. ``ended`` has the guests that it shut down."""

    def __init__(self, node, *, migration_timeout_s=300):
        self.ended, self.log = [], io.StringIO()
        self._node, self._began_s = node, node.cluster.now_s
        self.task = asyncio.create_task(self._run(migration_timeout_s))

    async def finish(self):
        """Wait until the host is off, and return how long that has taken."""
        await self._node.cluster.wait_until(self.task.done, 500)
        return self.task.result()

    async def _run(self, migration_timeout_s):
        node = self._node
        async with moving_vms_away(node.shutdown, node, Logger(self.log), migration_timeout_s=migration_timeout_s):
            node.shutdown.begin()
            await asyncio.sleep(3)
            for vm, record in list(node.state.section("domains").items()):
                if node.domain(vm) or record["power"] == "paused":
                    self.ended.append(vm)
                    node.domains.kill(vm, reason="host shutdown")
        await wait_for_end_of_grants(node.lease_files, node, 180)
        node.lose_power()
        return node.cluster.now_s - self._began_s
