"""Tells the monitor which nodes to probe, and reports this node's setting and the gaps that it has seen."""

from __future__ import annotations

from functools import partial
from typing import Final

from girginosvm.core.action import Command
from girginosvm.core.parsing.units import parse_dead_after_ms
from girginosvm.features.replication.liveness.commands import (
    ForgetNetworkGaps,
    ReportDeadAfter,
    ReportNetworkGap,
    reported_setting_ms,
)
from girginosvm.features.replication.liveness.monitor import NodeMonitor
from girginosvm.features.replication.liveness.service import GAP_MEMORY_MS, gaps_of_boot
from girginosvm.features.replication.liveness.watched_nodes import WatchedNodes, load_watched_nodes
from girginosvm.features.replication.protection.failover_policy import chosen_dead_after_ms
from girginosvm.features.replication.protection.service import NODE_TABLES, PROTECTION_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_REPORT_AGAIN_MS: Final = 3_600_000  # a gap is no news within this time after one that was at least as long


class LivenessReconciler:
    """Probes and reports are work of its queue, so that neither waits for the other."""

    name = "liveness"
    watched_tables = (
        *PROTECTION_TABLES,
        *NODE_TABLES,
        "member",
        "member_vote",
        "ha_policy",
        "liveness_policy",
        "network_gap",
        "replication_address",
    )
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        setting = context.settings.ha_dead_after
        self._setting_ms = parse_dead_after_ms(setting) if setting else None
        self._monitor = NodeMonitor(context, partial(context.trigger, self.name))

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        monitor, gaps_ms = self._monitor, dict(self._monitor.gaps_ms)
        watched, reports = await self._context.read(partial(self._load, gaps_ms))
        monitor.watched = watched
        if self._context.open_probes and watched.hosts.keys() & watched.paths.keys():
            queue.keep_running("probes", partial(monitor.run, self._context.open_probes, queue))
        if reports:
            queue.keep_running("reports", partial(self._report, reports, gaps_ms))
        else:
            self._forget(gaps_ms)
        return None

    def _load(self, gaps_ms: dict[str, int], reader: Reader) -> tuple[WatchedNodes, list[Command]]:
        if not reader.has_table("liveness_policy"):
            return WatchedNodes(), []
        node, now_ms = self._context.node, self._context.log_clock.now_ms(reader.log_time_ms)
        reports: list[Command] = []
        if self._setting_ms != reported_setting_ms(reader, node):
            reports.append(ReportDeadAfter(node=node, dead_after_ms=self._setting_ms))
        uptime_ms = self._context.clock.monotonic_ms()
        has_old_gap = reader.value("SELECT 1 FROM network_gap WHERE at_ms <= ?", (now_ms - GAP_MEMORY_MS - 60_000,))
        if has_old_gap or gaps_of_boot(reader, node, now_ms - uptime_ms):
            reports.append(ForgetNetworkGaps(node=node, uptime_ms=uptime_ms))
        known_ms = reader.value("SELECT max(gap_ms) FROM network_gap WHERE at_ms > ?", (now_ms - _REPORT_AGAIN_MS,))
        for silent_node, gap_ms in gaps_ms.items():
            if gap_ms > (known_ms or 0) and 2 * gap_ms > chosen_dead_after_ms(reader):
                reports.append(ReportNetworkGap(node=node, silent_node=silent_node, gap_ms=gap_ms))
        return load_watched_nodes(reader, node), reports

    async def _report(self, reports: list[Command], gaps_ms: dict[str, int]) -> None:
        for report in reports:
            await self._context.propose(report)
        self._forget(gaps_ms)

    def _forget(self, gaps_ms: dict[str, int]) -> None:
        """Take these gaps out of the monitor, unless it has seen longer ones meanwhile."""
        for node, gap_ms in gaps_ms.items():
            if self._monitor.gaps_ms.get(node) == gap_ms:
                del self._monitor.gaps_ms[node]
