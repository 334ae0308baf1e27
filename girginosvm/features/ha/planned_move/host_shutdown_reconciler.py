"""Moves the VMs with high availability away when ``girginosvm-guests.service`` asks for it, and tells it what is left.

It asks twice: before it shuts the guests down, for live migrations; and afterwards, for the VMs that are still here.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from functools import partial
from typing import Final

from girginosvm.features.ha.planned_move.host_shutdown_commands import (
    BeginHostShutdown,
    EndHostShutdown,
    MoveBeforeShutdown,
)
from girginosvm.features.ha.planned_move.host_shutdown_moves import (
    count_moving,
    is_shutting_down,
    load_remaining,
    takes_part_in_failover,
)
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.migration.automatic.mover import Mover
from girginosvm.features.vm.migration.automatic.plan import Move, Urgency

_POLL_S: Final = 0.5
# A node without a quorum falls silent after this time, and its host stops waiting for it.
_QUORUM_CHECK_MS: Final = 3000
# How often a VM's live migration is tried, and how often its handover.
_MAX_ATTEMPTS: Final = 3
# After a boot, the node reports its copies and uplinks first. Otherwise VMs would return because of old reports.
_WAIT_AFTER_START_MS: Final = 3000
_WATCH: Final = "watch"


class HostShutdownReconciler:
    """Cordons the node while its host shuts down, and ends that after the boot, so that the VMs return."""

    name = "host_shutdown"
    watched_tables = ("node_cordon",)
    resync_s = 60.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._mover = Mover(context, count_running=count_moving)
        self._reported_at_ms = context.clock.monotonic_ms() + _WAIT_AFTER_START_MS
        self._next_quorum_check_ms = 0
        self._attempts: Counter[tuple[str, bool]] = Counter()  # by VM, and whether it is a live migration

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while it waits for moves or reports."""
        context, shutdown = self._context, self._context.host_shutdown
        if not shutdown.wants_moves():
            queue.keep_running(_WATCH, self._wait_for_request)
            self._attempts.clear()
            if not shutdown.has_begun() and await context.read(partial(is_shutting_down, node=context.node)):
                if context.clock.monotonic_ms() < self._reported_at_ms:
                    return _POLL_S
                await context.propose(EndHostShutdown(node=context.node))
            return None
        now_ms = context.clock.monotonic_ms()
        takes_part = await context.read(partial(takes_part_in_failover, node=context.node))
        shutdown.report_moves(await self._move_vms(queue, now_ms) if takes_part else 0, as_of_ms=now_ms)
        return _POLL_S

    async def _wait_for_request(self) -> None:
        while not self._context.host_shutdown.wants_moves():  # noqa: ASYNC110 - another process writes the file
            await asyncio.sleep(_POLL_S)

    async def _move_vms(self, queue: WorkQueue, now_ms: int) -> int:
        """Ask for the moves that can begin now. Returns the number of those that the host has to wait for."""
        context = self._context
        if now_ms >= self._next_quorum_check_ms:
            await context.propose(BeginHostShutdown(node=context.node))
            self._next_quorum_check_ms = now_ms + _QUORUM_CHECK_MS
        are_guests_ended, requested = context.host_shutdown.has_begun(), queue.active() - {_WATCH}
        remaining = await context.read(partial(load_remaining, node=context.node))

        def untried(vms: tuple[str, ...], *, is_live: bool) -> list[str]:
            return [vm for vm in vms if vm not in requested and self._attempts[vm, is_live] < _MAX_ATTEMPTS]

        off = untried(remaining.off, is_live=False)
        live = [] if are_guests_ended else untried(remaining.live, is_live=True)
        later = untried(remaining.not_off_yet, is_live=False) if are_guests_ended else []
        moves = [
            Move(vm, MoveBeforeShutdown(vm=vm, node=context.node), Urgency.URGENT, needs_slot=vm in live)
            for vm in remaining.ready([*live, *off])
        ]
        for move in await self._mover.start_urgent(queue, moves):
            self._attempts[move.vm, move.vm in live] += 1
        return remaining.moving + len(requested) + len(live) + len(off) + len(later)
