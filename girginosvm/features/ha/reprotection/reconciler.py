"""Asks for a new copy for each VM of this node whose standby node has been away for too long, and gives up
new copies that make no progress."""

from __future__ import annotations

import contextlib
import secrets
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError, Problem
from girginosvm.core.host.replica_types import ObservedReplica
from girginosvm.features.ha.reprotection.commands import GiveUpNewCopy, ReplaceLostCopy
from girginosvm.features.ha.reprotection.lost_copies import LostCopy, busy_nodes, lost_copies
from girginosvm.features.ha.reprotection.stalled_copies import NewCopy, ProgressWatch, new_copies
from girginosvm.features.replication.replica import replacement
from girginosvm.features.replication.replica.replacement import replace_after_s
from girginosvm.features.replication.replica.service import SECRET_BYTES
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

# After an outage of the whole cluster, a node has been away for long although it may only boot a little later.
_WAIT_AFTER_START_MS: Final = 300_000
# Each attempt is an entry of the log, so a VM that no node takes is not tried in every round.
_RETRY_MS: Final = 300_000
# When a new copy has made no progress on a node for the second time, no other node is left to try.
_RETRY_AFTER_ALL_NODES_MS: Final = 3_600_000
_MAX_FAILED_NODES: Final = 64


class ReprotectionReconciler:
    """Asks for one VM after the other, so that those with a higher priority get the space and the first resyncs."""

    name = "reprotection"
    watched_tables = ("node_away", "replica_incomplete", "ha_policy")
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._started_ms = context.clock.monotonic_ms()
        self._retry_at_ms: dict[str, int] = {}
        self._conditions: tuple[list[str], list[str]] = ([], [])
        self._watch = ProgressWatch()
        self._failed_nodes: dict[str, tuple[str, ...]] = {}  # by VM
        self._paused_until_ms: dict[str, int] = {}

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round."""
        context = self._context
        copies = await context.read(partial(new_copies, node=context.node))
        for stalled in self._watch.find_stalled(copies, await self._observe(copies), context.clock.monotonic_ms()):
            await self._give_up(stalled)
        if self._failed_nodes:
            lost = await context.read(partial(lost_copies, node=context.node))
            in_need = {copy.vm for copy in lost} | {copy.vm for copy in copies}
            self._failed_nodes = {vm: nodes for vm, nodes in self._failed_nodes.items() if vm in in_need}
        due, conditions = await context.read(self._load)
        now_ms = context.clock.monotonic_ms()
        self._paused_until_ms = {vm: at_ms for vm, at_ms in self._paused_until_ms.items() if at_ms > now_ms}
        due = [copy for copy in due if copy.vm not in self._paused_until_ms]
        waiting = {vm: at_ms for vm, at_ms in self._retry_at_ms.items() if at_ms > now_ms}
        self._retry_at_ms, self._conditions = waiting if conditions == self._conditions else {}, conditions
        for copy in (copy for copy in due if copy.vm not in self._retry_at_ms):
            if context.node in await context.read(busy_nodes):
                break
            self._retry_at_ms[copy.vm] = now_ms + _RETRY_MS
            try:
                secret, failed = secrets.token_hex(SECRET_BYTES), self._failed_nodes.get(copy.vm, ())
                await context.propose(
                    ReplaceLostCopy(vm=copy.vm, node=context.node, secret=secret, failed_nodes=failed)
                )
            except Problem as problem:
                context.log.warning("reprotection.waits", vm=copy.name, code=problem.code, detail=problem.detail)
                if problem.code == "replica-not-ready":  # a VM with a lower priority must not get the next place
                    self._retry_at_ms |= dict.fromkeys((each.vm for each in due), now_ms + _RETRY_MS)
        return None

    async def _observe(self, copies: list[NewCopy]) -> dict[str, ObservedReplica]:
        """Return the copies on the host by VM, if there are new ones. A DRBD that does not answer shows no progress."""
        with contextlib.suppress(HostError):
            return {each.vm: each for each in (await self._context.host.replicas.observe() if copies else ())}
        return {}

    async def _give_up(self, copy: NewCopy) -> None:
        """End a new copy, and remember its node, so that the next attempt takes another one."""
        context = self._context
        try:
            await context.propose(
                GiveUpNewCopy(vm=copy.vm, node=context.node, epoch=copy.epoch, minutes=copy.limit_min)
            )
        except Problem as problem:
            context.log.warning("reprotection.waits", vm=copy.name, code=problem.code, detail=problem.detail)
            return
        failed = self._failed_nodes.get(copy.vm, ())
        if copy.target in failed:
            failed, self._paused_until_ms[copy.vm] = (), context.clock.monotonic_ms() + _RETRY_AFTER_ALL_NODES_MS
        self._failed_nodes[copy.vm] = (*failed, copy.target)[-_MAX_FAILED_NODES:]
        self._retry_at_ms.pop(copy.vm, None)

    def _load(self, reader: Reader) -> tuple[list[LostCopy], tuple[list[str], list[str]]]:
        """Return the VMs that are due, and the nodes that are busy or away: a change of these is worth another try."""
        context, after_ms = self._context, replace_after_s(reader) * 1000
        if context.clock.monotonic_ms() - self._started_ms < min(after_ms, _WAIT_AFTER_START_MS):
            return [], ([], [])
        now_ms = context.log_clock.now_ms(reader.log_time_ms)
        lost = (copy for copy in lost_copies(reader, context.node) if now_ms - copy.since_ms >= after_ms + 1000)
        due = [copy for copy in lost if _can_send(reader, copy.vm)]
        return due, (busy_nodes(reader), reader.column("SELECT node FROM node_away ORDER BY node"))


def _can_send(reader: Reader, vm: str) -> bool:
    with contextlib.suppress(Problem):
        replacement.require_usable_source(reader, get_vm(reader, vm))
        return True
    return False
