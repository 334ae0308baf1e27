"""Asks for a decision about each VM whose node is unreachable, if this node has the other copy of its disks."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.host.leases import ObservedLease
from girginosvm.features.context import NodeContext
from girginosvm.features.ha.decision import Decision, decide
from girginosvm.features.ha.facts import load_vm, vms_of_unreachable_nodes
from girginosvm.features.ha.failover import DecideFailover, is_recorded
from girginosvm.features.ha.policy import load_node_policy
from girginosvm.features.ha.policy_commands import ReportHaSettings
from girginosvm.features.ha.records import WatchedVm
from girginosvm.features.replica.failover_policy import Policy, load_policy
from girginosvm.features.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_CHECK_INTERVAL_S: Final = 5.0
_RETRY_S: Final = 0.5


class FailoverReconciler:
    """Asks whether this node takes over the VMs of unreachable nodes, and reports its settings for failover.

    VMs are decided one after the other, so that those with a higher priority get the memory.
    """

    name = "ha"
    watched_tables = ("node_away", "replica_set", "replica_found", "ha_policy", "ha_vm")
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        settings = context.settings
        self._settings = Policy(
            armed=settings.ha_vm_live,
            stale_after_s=settings.stale_after,
            flap_threshold=settings.ha_flap_threshold,
            flap_cooldown_s=settings.ha_flap_cooldown,
            max_nodes_per_min=settings.ha_global_max_per_min,
        )

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a node is unreachable."""
        rows, policy, reported = await self._context.read(self._load)
        try:
            if reported != self._settings:
                await self._context.propose(ReportHaSettings(node=self._context.node, policy=self._settings))
            return await self._decide_all(rows, policy, queue) if rows else None
        except (NoQuorum, OutcomeUnknown, Unavailable):  # a growing pause would delay the failover
            return _RETRY_S

    def _load(self, reader: Reader) -> tuple[list[WatchedVm], Policy, Policy]:
        if reader.level < 2:
            return [], Policy(), self._settings
        node = self._context.node
        return vms_of_unreachable_nodes(reader, node), load_policy(reader), load_node_policy(reader, node)

    async def _decide_all(self, rows: list[WatchedVm], policy: Policy, queue: WorkQueue) -> float:
        host = self._context.host
        replicas = {replica.vm: replica for replica in await host.replicas.observe()}
        leases, now_ms = await host.leases.observe(), self._context.clock.monotonic_ms()
        next_s, waiting_priority = _CHECK_INTERVAL_S, 0
        for row in rows:
            replica, lease = replicas.get(row.id), leases.get(row.id, ObservedLease())
            command = DecideFailover(
                vm=row.id,
                node=self._context.node,
                epoch=row.epoch,
                disk=replica.known_disk if replica else "missing",
                connected=replica is not None and replica.is_connected,
                lease_left_ms=lease.granted_left_ms(now_ms, policy.stale_after_s * 1000),
            )
            with queue.isolate(f"VM {row.name}"):
                decision, is_known = await self._context.read(partial(self._predict, command, policy))
                if decision.action == "wait":
                    waiting_priority = max(waiting_priority, row.priority)
                    next_s = min(next_s, command.lease_left_ms / 1000 if command.lease_left_ms > 0 else _RETRY_S)
                if not is_known and not (decision.action == "failover" and row.priority < waiting_priority):
                    await self._context.propose(command)
        return next_s

    def _predict(self, command: DecideFailover, policy: Policy, reader: Reader) -> tuple[Decision, bool]:
        """Return the decision that applying ``command`` would make, and whether the log has that decision already."""
        row = load_vm(reader, command.vm)
        decision = decide(command.facts(reader, row, self._context.log_clock.now_ms(reader.log_time_ms)), policy)
        return decision, is_recorded(reader, row, decision)
