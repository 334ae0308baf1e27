"""Asks for a decision about each VM whose node seems to have failed, if this is its standby node."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from functools import partial
from itertools import groupby
from typing import Final

import msgspec

from girginosvm.core.errors import NoQuorum, OutcomeUnknown, Unavailable
from girginosvm.core.host.leases import ObservedLease
from girginosvm.features.ha.failover.decision import Decision, decide
from girginosvm.features.ha.failover.facts import (
    closed_failovers,
    load_vm,
    protected_vms,
    vms_of_unreachable_nodes,
    vms_with_uplinks,
)
from girginosvm.features.ha.failover.failover import DecideFailover, ReportNetworkOpen, is_recorded
from girginosvm.features.ha.failover.policy import load_node_policy
from girginosvm.features.ha.failover.policy_commands import ReportHaSettings
from girginosvm.features.ha.failover.records import WatchedVm
from girginosvm.features.replication.liveness.monitor import silent_nodes
from girginosvm.features.replication.protection import fences
from girginosvm.features.replication.protection.failover_policy import Policy, load_policy
from girginosvm.features.replication.protection.fence import ObservedFence
from girginosvm.features.replication.protection.own_takeovers import own_takeovers
from girginosvm.features.replication.protection.service import PROTECTION_TABLES, REPORT_TABLES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.state.reader import Reader

_CHECK_INTERVAL_S: Final = 5.0
_RETRY_S: Final = 0.5
# The slow rule needs a leader for this long, in which a working node would have ended the protection.
_LEADER_MS: Final = 8000
# An offer has to last this long beside a leader. After the restart of a switch, its node has withdrawn it by then.
_OFFERED_MS: Final = 9000


# A VM, its epoch, and whether its copies are connected. A host that has just connected again gets new time.
_Situation = tuple[str, int, bool]


def _situation(command: DecideFailover) -> _Situation:
    return command.vm, command.epoch, command.connected


class _State(msgspec.Struct, frozen=True):
    """``rows``: the VMs to decide about. ``protected``: the IDs of all that this node would take over. ``closed``: the
    IDs of those that it has taken over, and whose network is not reported as open."""

    reported: Policy
    policy: Policy = Policy()
    rows: tuple[WatchedVm, ...] = ()
    protected: tuple[str, ...] = ()
    closed: tuple[str, ...] = ()


class FailoverReconciler:
    """Asks whether this node takes over the VMs of failed nodes, and reports its settings for failover.

    All VMs are proposed at once, in order of priority, so that Raft writes them with one flush.
    """

    name = "ha"
    watched_tables = ("node_away", *PROTECTION_TABLES, *REPORT_TABLES, "ha_policy", "ha_vm")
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
        self._overdue: set[str] = set()  # the VMs whose nodes have asked for no lease for a long time
        self._answered_ms: dict[_Situation, int] = {}  # the first answer about each of them
        self._asked: set[tuple[str, int]] = set()  # by the fast rule
        self._offered_ms: dict[str, int] = {}  # since when each VM has been offered, and could have been taken

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until a node may count as failed."""
        state: _State = await self._context.read(self._load)
        try:
            waits_s = await self._watch_leases(state, queue)
            if state.rows:
                waits_s.append(await self._decide_all(state, queue))
            else:
                self._offered_ms.clear()
            if state.reported != self._settings:
                await self._context.propose(ReportHaSettings(node=self._context.node, policy=self._settings))
        except NoQuorum, OutcomeUnknown, Unavailable:  # a growing pause would delay the failover
            return _RETRY_S
        return min(waits_s, default=None)

    def _load(self, reader: Reader) -> _State:
        if reader.level < 2:
            return _State(self._settings)
        node, silent = self._context.node, silent_nodes(self._context)
        protected = protected_vms(reader, node)
        suspects = [vm for vm, its_node in protected.items() if its_node in silent or vm in self._overdue]
        return _State(
            reported=load_node_policy(reader, node),
            policy=load_policy(reader),
            rows=tuple(vms_of_unreachable_nodes(reader, node, suspects)),
            protected=tuple(protected),
            closed=tuple(closed_failovers(reader, node)),
        )

    async def _watch_leases(self, state: _State, queue: WorkQueue) -> list[float]:
        """Report opened interfaces, and find the VMs that are overdue. Returns when the others would be."""
        leases = await self._context.host.leases.observe() if state.protected or state.closed else {}
        for vm in state.closed:
            if not ((spec := leases.get(vm, ObservedLease()).spec) and spec.closed):
                queue.keep_running(vm, partial(self._report_opening, vm))
        stale_ms, now_ms = state.policy.stale_after_s * 1000, self._context.clock.monotonic_ms()
        limit_ms = max(stale_ms - _LEADER_MS, stale_ms // 2)
        left_ms = {vm: leases.get(vm, ObservedLease()).granted_ms + limit_ms - now_ms for vm in state.protected}
        before, self._overdue = self._overdue, {vm for vm, ms in left_ms.items() if ms <= 0}
        self._answered_ms = {key: ms for key, ms in self._answered_ms.items() if key[0] in self._overdue}
        self._asked &= {(row.id, row.epoch) for row in state.rows}
        return [max(0, ms) / 1000 for vm, ms in left_ms.items() if ms > 0 or vm not in before]

    async def _report_opening(self, vm: str) -> None:
        await self._context.propose(ReportNetworkOpen(vm=vm, node=self._context.node))

    async def _decide_all(self, state: _State, queue: WorkQueue) -> float:
        observed = await fences.observe(self._context)
        leases, now_ms = await self._context.host.leases.observe(), self._context.clock.monotonic_ms()
        commands = {
            row.id: self._command(row, observed.get(row.id), leases.get(row.id, ObservedLease()), state.policy, now_ms)
            for row in state.rows
        }
        for vm in await self._lasting_offers(state.rows, leases, now_ms):
            commands[vm] = msgspec.structs.replace(commands[vm], rule=commands[vm].rule or "offered")
        situations = set(map(_situation, commands.values()))
        self._answered_ms = {key: ms for key, ms in self._answered_ms.items() if key in situations}
        # The first request by the fast rule is not predicted, since that takes as long as the entry itself.
        urgent = {row.id for row in state.rows if commands[row.id].rule == "fast"} - {vm for vm, _ in self._asked}
        others = [command for vm, command in commands.items() if vm not in urgent]
        predicted = await self._context.read(partial(self._predict, others, state.policy, queue)) if others else {}
        fits = sum(row.memory_bytes for row in state.rows if row.running) <= state.rows[0].free_bytes
        due: list[WatchedVm] = []
        waits_ms, waiting_priority = [int(_CHECK_INTERVAL_S * 1000)], 0
        for row in state.rows:
            command, answered_ms = commands[row.id], self._answered_ms.get(_situation(commands[row.id]))
            action, is_known = predicted.get(row.id, ("failover", row.id not in urgent))
            waits_ms += [command.lease_left_ms, (answered_ms or now_ms) + _LEADER_MS - now_ms]
            if action == "wait":
                waiting_priority = max(waiting_priority, row.priority)
                waits_ms.append(0 if command.lease_left_ms > 0 else int(_RETRY_S * 1000))
            yields = action == "failover" and row.priority < waiting_priority and not (fits and command.rule == "fast")
            if not yields and (not is_known or (row.id in self._overdue and answered_ms is None)):
                due.append(row)
        # Concurrent proposals can overtake each other, which matters only if there is no room for all VMs.
        for _, rows in groupby(due, lambda row: fits or row.priority):
            await self._propose_all([commands[row.id] for row in rows], queue)
        return min(ms for ms in waits_ms if ms > 0) / 1000

    def _command(
        self, row: WatchedVm, fence: ObservedFence | None, lease: ObservedLease, policy: Policy, now_ms: int
    ) -> DecideFailover:
        """Return what this node knows about a VM, with the rule by which it asks for it, if any."""
        stale_ms = policy.stale_after_s * 1000
        left_ms = lease.granted_left_ms(now_ms, stale_ms)
        command = DecideFailover(
            vm=row.id,
            node=self._context.node,
            epoch=row.epoch,
            disk=fence.disk if fence else "missing",
            connected=fence is not None and fence.is_connected,
            lease_left_ms=max(left_ms, lease.granted_ms + stale_ms - now_ms),
        )
        if not row.protected or self._context.host_shutdown.has_begun():
            return command
        if (silent_ms := silent_nodes(self._context).get(row.node)) is not None:
            return msgspec.structs.replace(command, rule="fast", silent_ms=silent_ms, lease_left_ms=left_ms)
        had_leader = now_ms - self._answered_ms.get(_situation(command), now_ms) >= _LEADER_MS
        return msgspec.structs.replace(command, rule="slow") if had_leader and command.lease_left_ms <= 0 else command

    async def _lasting_offers(
        self, rows: Sequence[WatchedVm], leases: dict[str, ObservedLease], now_ms: int
    ) -> list[str]:
        """Return the VMs that an unreachable node has offered for a while, in which they could have run here.

        A few lost datagrams do not begin that time again, but a takeover needs an offer that has just arrived.
        """
        context = self._context
        unreachable = (row.id for row in rows if row.protected and row.unreachable_at_ms)
        vms = [vm for vm in unreachable if leases.get(vm, ObservedLease()).may_be_offered(now_ms)]
        may_take = vms and not context.host_shutdown.has_begun() and await context.has_leader()
        usable = await context.read(lambda reader: vms_with_uplinks(reader, context.node, vms)) if may_take else ()
        self._offered_ms = {vm: self._offered_ms.get(vm, now_ms) for vm in usable}
        lasting = (vm for vm, since_ms in self._offered_ms.items() if now_ms - since_ms >= _OFFERED_MS)
        return [vm for vm in lasting if leases[vm].is_offered(now_ms)]

    def _predict(
        self, commands: list[DecideFailover], policy: Policy, queue: WorkQueue, reader: Reader
    ) -> dict[str, tuple[str, bool]]:
        """Return, by VM, the action that its command would have, and whether the log has that decision already."""
        now_ms, predicted = self._context.log_clock.now_ms(reader.log_time_ms), {}
        for command in commands:
            with queue.isolate(f"VM {command.vm}"):
                row = load_vm(reader, command.vm)
                decision: Decision = decide(command.facts(reader, row, now_ms), policy)
                predicted[command.vm] = (str(decision.action), is_recorded(reader, row, decision))
        return predicted

    async def _propose_all(self, commands: list[DecideFailover], queue: WorkQueue) -> None:
        results = await asyncio.gather(*map(self._propose, commands), return_exceptions=True)
        for command, result in zip(commands, results, strict=True):
            if isinstance(result, BaseException):
                with queue.isolate(f"VM {command.vm}"):
                    raise result

    async def _propose(self, command: DecideFailover) -> None:
        context = self._context
        await own_takeovers(context).ask(command.vm, command.epoch, context.propose(command))
        fences.hurry(context)
        if command.rule == "fast":
            self._asked.add((command.vm, command.epoch))
        if command.vm in self._overdue:
            self._answered_ms.setdefault(_situation(command), context.clock.monotonic_ms())
