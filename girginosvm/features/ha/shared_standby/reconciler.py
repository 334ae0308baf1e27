"""Replaces the standby nodes of this node's VMs on shared pools, and takes VMs whose nodes have lost such a pool."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.features.ha.failover.decision import decide
from girginosvm.features.ha.failover.facts import load_vm
from girginosvm.features.ha.failover.failover import DecideFailover
from girginosvm.features.ha.shared_standby.commands import ReplaceStandby
from girginosvm.features.ha.shared_standby.replacement import (
    Need,
    better_standbys,
    find_needs,
    find_silent,
    find_unfit,
    stranded_vms,
)
from girginosvm.features.ha.shared_standby.silent_standbys import SilentStandbys
from girginosvm.features.replication.protection.failover_policy import load_policy
from girginosvm.features.replication.protection.service import NODE_TABLES, PROTECTION_TABLES, REPORT_TABLES
from girginosvm.features.replication.shared_disks.fence import SHARED
from girginosvm.features.replication.shared_disks.guest_connections import writes_stand_still
from girginosvm.features.replication.shared_disks.records import fenced_pools
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

# A VM is taken when its node has lacked a pool for so long, this one has had the pool all the while, and the guest
# cannot write. After an outage of the whole storage, the other node has reported its return by then.
STRANDED_FOR_MS: Final = 30_000
# How long each cause lasts before the standby node is replaced, and the pause while no other node fits.
_WAITS_MS: Final = {"lost": 0, "pool": 5000, "unfit": 10_000, "silent": 0, "domain": 5000, "rule": 1000}
_PAUSES_MS: Final = {"lost": 5000, "pool": 5000, "unfit": 30_000, "silent": 30_000, "domain": 60_000, "rule": 60_000}
# Whether a node could run a VM depends on too many tables to watch them. A round looks at it at most so often.
_FITNESS_INTERVAL_MS: Final = 10_000
_CHECK_INTERVAL_S: Final = 2.0


class StandbyReconciler:
    """Proposes only what its own database would accept, so that a lasting lack of nodes does not fill the log."""

    name = "shared_standby"
    watched_tables = (
        *("node_away", "node_cordon", "node_domain", "placement_rule"),
        *own_vms(*NODE_TABLES, *PROTECTION_TABLES, *REPORT_TABLES, "shared_takeover", "vm_migration"),
    )
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._due_ms: dict[Need, int] = {}
        self._stranded_ms: dict[tuple[str, int], int] = {}  # by VM and epoch
        self._unfit: list[Need] = []
        self._fitness_due_ms = 0
        self._silent = SilentStandbys(context)

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one while a VM waits."""
        context, node = self._context, self._context.node
        silent_at_ms = await self._silent.observe()
        needs, stranded = await context.read(self._load)
        observed, now_ms = await SHARED.observe(context) if stranded else {}, context.clock.monotonic_ms()
        usable = (key for key in stranded.items() if key[0] in observed and observed[key[0]].disk == "up-to-date")
        self._stranded_ms = {key: self._stranded_ms.get(key, now_ms) for key in usable}
        self._due_ms = {need: self._due_ms.get(need, now_ms + _WAITS_MS[need.cause]) for need in needs}
        due = [need for need, due_ms in self._due_ms.items() if due_ms <= now_ms]
        self._due_ms |= {need: now_ms + _PAUSES_MS[need.cause] for need in due}
        takeovers = [
            DecideFailover(
                vm=vm,
                node=node,
                epoch=epoch,
                disk="up-to-date",
                connected=True,
                lease_left_ms=0,
                rule="storage",
                silent_ms=now_ms - since_ms,
            )
            for (vm, epoch), since_ms in self._stranded_ms.items()
            if now_ms - since_ms >= STRANDED_FOR_MS and not context.host_shutdown.has_begun()
        ]
        try:
            for command in await context.read(partial(self._possible, due, takeovers)) if due or takeovers else ():
                if isinstance(command, DecideFailover):
                    queue.keep_running(command.vm, partial(self._take_if_guest_waits, command))
                    continue
                with queue.isolate(f"VM {command.vm}"):
                    await context.propose(command)
        except NoQuorum, OutcomeUnknown, Unavailable:  # a growing pause would leave VMs unprotected for longer
            return _CHECK_INTERVAL_S
        waits_s = (max(ms - now_ms, 1) / 1000 for ms in (*self._due_ms.values(), *silent_at_ms))
        return _CHECK_INTERVAL_S if stranded else min(waits_s, default=None)

    async def _take_if_guest_waits(self, command: DecideFailover) -> None:
        """The question to the storage may take long, so it has a task. Its end starts the next round."""
        context = self._context
        with contextlib.suppress(HostError, NoQuorum, OutcomeUnknown, Unavailable):
            if await writes_stand_still(context, command.vm) and not context.host_shutdown.has_begun():
                await context.propose(command)
        await asyncio.sleep(_CHECK_INTERVAL_S)

    def _load(self, reader: Reader) -> tuple[list[Need], dict[str, int]]:
        node, now_ms = self._context.node, self._context.clock.monotonic_ms()
        if not fenced_pools(reader):
            return [], {}
        if now_ms >= self._fitness_due_ms:
            self._unfit, self._fitness_due_ms = find_unfit(reader, node), now_ms + _FITNESS_INTERVAL_MS
        silent = (need for need in find_silent(reader, node, self._silent.nodes) if need.vm in self._silent.vms)
        return [*find_needs(reader, node), *self._unfit, *silent], stranded_vms(reader, node)

    def _possible(
        self, needs: Sequence[Need], takeovers: Sequence[DecideFailover], reader: Reader
    ) -> list[DecideFailover | ReplaceStandby]:
        now_ms, policy = self._context.log_clock.now_ms(reader.log_time_ms), load_policy(reader)
        decisions = ((each, decide(each.facts(reader, load_vm(reader, each.vm), now_ms), policy)) for each in takeovers)
        node, silent = self._context.node, self._silent.nodes
        present = (need for need in needs if need.cause != "unfit" or need in find_unfit(reader, node, need.vm))
        return [
            *(command for command, decision in decisions if decision.action == "failover"),
            *(
                ReplaceStandby(vm=need.vm, node=node, silent=silent)
                for need in present
                if better_standbys(reader, need, silent)
            ),
        ]
