"""Asks the nodes of awaited VMs about them, reports the waits of this node, and tells its host the order of a shutdown.

``waits.py`` holds the VMs back. Without a start order, a round is one query.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
from collections import defaultdict
from functools import partial
from typing import Final

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Problem
from girginosvm.core.host.host_shutdown import ShutdownTurn
from girginosvm.features.cluster.node.other_nodes import ask_node
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.watches import own_vm_columns, own_vms
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.start_order.commands import ReportStartWait
from girginosvm.features.vm.start_order.plan import MAX_AWAITED, OFF, GuestCheck
from girginosvm.features.vm.start_order.queries import MAX_CHECKS, CheckedGuests, CheckGuests
from girginosvm.features.vm.start_order.readiness import INTERVAL_S, readiness
from girginosvm.features.vm.start_order.records import share_of
from girginosvm.features.vm.start_order.waits import Wait, waits
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

# A shorter wait is not worth two entries of the log.
_REPORT_AFTER_MS: Final = 4000
# The hosts of a cluster that goes off do not begin at the same moment. One that begins later counts as staying on.
_OTHER_HOSTS_MS: Final = 15_000
_LINKED: Final = """SELECT vm.id FROM (SELECT vm AS id FROM start_order UNION SELECT awaited FROM start_order) linked
  CROSS JOIN vm ON vm.id = linked.id WHERE vm.node = ?1 UNION SELECT vm FROM start_wait WHERE node = ?1 ORDER BY 1"""
_FOLLOWERS: Final = """SELECT o.awaited, o.vm, other.node FROM start_order o CROSS JOIN vm ON vm.id = o.awaited
  CROSS JOIN vm other ON other.id = o.vm WHERE vm.node = ? ORDER BY o.awaited, o.vm"""


class _Follower(Record, frozen=True, kw_only=True):
    """A VM on ``node`` that starts after a VM of this node."""

    awaited: str
    vm: str
    node: str


class _Rows(msgspec.Struct, frozen=True):
    linked: frozenset[str] = frozenset()
    reported: frozenset[str] = frozenset()
    followers: tuple[_Follower, ...] = ()
    shares: dict[str, float] = {}


class StartOrderReconciler:
    """Runs a round every second while a VM waits, or while the host shuts down."""

    name = "start_order"
    watched_tables = ("start_order", own_vm_columns("node"), *own_vms("start_wait"))
    resync_s = 30.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._waits, self._readiness = waits(context), readiness(context)
        self._rows = _Rows()
        self._reported: dict[str, tuple[int, tuple[str, ...]]] = {}  # until when each VM waits, and for whom
        self._shutdown_ms: int | None = None  # when the host began to shut its guests down
        self._not_stopping: set[str] = set()  # followers on other hosts that this one does not wait for

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run one round. Returns the seconds until the next one, or None to wait for a change."""
        context, busy = self._context, queue.active()
        if queue.changes.vms is None or queue.changes.has_new_rows:
            self._rows = await context.read(self._load)
            self._waits.keep_only(self._rows.linked)
        if self._rows.followers or self._readiness.is_asked:
            queue.keep_running("boots", self._readiness.follow_boots)
        else:
            queue.cancel("boots")
        if self._readiness.is_asked:
            queue.keep_running("probes", self._readiness.probe)
        self._tell_host()
        for node in self._questions():
            queue.keep_running(f"ask {node}", partial(self._keep_asking, node))
        present = self._waits.present()
        for vm in sorted({*present, *self._rows.reported, *self._waits.timeouts} - busy):
            if self._needs_report(vm, present.get(vm)):
                queue.submit(vm, partial(self._report, vm))
        return INTERVAL_S if present or self._shutdown_ms is not None else None

    def _load(self, reader: Reader) -> _Rows:
        node = (self._context.node,)
        linked = frozenset(reader.column(_LINKED, node))
        if not linked:
            return _Rows()
        followers = tuple(reader.load(_Follower, _FOLLOWERS, node))
        reported = frozenset(reader.column("SELECT vm FROM start_wait WHERE node = ? ORDER BY vm", node))
        shares = {vm: share_of(reader, vm) for vm in sorted({each.awaited for each in followers})}
        return _Rows(linked, reported, followers, shares)

    def _tell_host(self) -> None:
        """Keep the order in a file, since the host shuts its guests down without the agent and the database."""
        context, now_ms = self._context, self._context.clock.monotonic_ms()
        if not (self._rows.followers and context.host_shutdown.has_begun()):
            self._shutdown_ms, self._not_stopping = None, set()
        elif self._shutdown_ms is None:
            self._shutdown_ms = now_ms
        here, elsewhere = defaultdict(list), set()
        for each in self._rows.followers:
            if each.node == context.node:
                here[each.awaited].append(each.vm)
            elif each.vm not in self._not_stopping:
                elsewhere.add(each.awaited)
        order = {vm: ShutdownTurn(tuple(here[vm]), vm in elsewhere, share) for vm, share in self._rows.shares.items()}
        try:
            context.host_shutdown.write_order(order, as_of_ms=0 if self._shutdown_ms is None else now_ms)
        except OSError as error:  # the VMs that wait for their start do not need the file
            context.log.warning("guests.not-recorded", detail=str(error))

    def _questions(self) -> dict[str, set[GuestCheck]]:
        """Return the checks whose answers are missing, by the node that makes them."""
        questions: defaultdict[str, set[GuestCheck]] = defaultdict(set)
        for wait in self._waits.present().values():
            for each in (each for each in wait.awaited if each.node and each.check not in wait.met_at_ms):
                questions[each.node].add(each.check)
        for follower in self._rows.followers if self._shutdown_ms is not None else ():
            if follower.node != self._context.node and follower.vm not in self._not_stopping:
                questions[follower.node].add(GuestCheck(follower.vm, OFF))
        return questions

    async def _keep_asking(self, node: str) -> None:
        while checks := sorted(self._questions().get(node, ())):
            for first in range(0, len(checks), MAX_CHECKS):
                part = checks[first : first + MAX_CHECKS]
                waiting = list(self._waits.present().values())  # one that begins later needs a later answer
                self._take_answer(part, await self._ask(node, part), waiting)
            await asyncio.sleep(INTERVAL_S)

    async def _ask(self, node: str, checks: list[GuestCheck]) -> CheckedGuests:
        """A node that does not answer has no guest that is ready, and none that it is shutting down."""
        context = self._context
        if node == context.node:
            return self._readiness.answer(checks)
        actor = Actor(kind="node", id=f"node:{context.node}", name=context.node_name, role=Role.ADMIN)
        question = CheckGuests(checks=",".join(check.text for check in checks))
        with contextlib.suppress(Problem, msgspec.MsgspecError):
            return await ask_node(context, node, question, actor, CheckedGuests, timeout_s=3)
        return CheckedGuests(met=[], shuts_down=False)

    def _take_answer(self, checks: list[GuestCheck], answer: CheckedGuests, waiting: list[Wait]) -> None:
        now_ms, met = self._context.clock.monotonic_ms(), {check for check in checks if check.text in answer.met}
        for wait in waiting:
            for check in {each.check for each in wait.awaited}.intersection(checks):
                if wait.note_waiting(check, check.text in answer.waiting and check not in met, now_ms):
                    self._context.trigger("vm")
            for check in met.intersection(each.check for each in wait.awaited) - wait.met_at_ms.keys():
                wait.met_at_ms[check] = now_ms
                self._context.trigger("vm")
        if self._shutdown_ms is not None:
            stays_on = not answer.shuts_down and now_ms - self._shutdown_ms >= _OTHER_HOSTS_MS
            self._not_stopping.update(c.vm for c in checks if c.condition == OFF and (stays_on or c in met))

    def _left(self, wait: Wait | None) -> tuple[tuple[str, ...], int]:
        """Return the IDs of the VMs that a wait is shown with, and the seconds until it ends at the latest."""
        if wait is None:
            return (), 0
        now_ms = self._context.clock.monotonic_ms()
        state = wait.progress(now_ms)
        left_s = math.ceil(max(0, state.until_ms - now_ms) / 1000)
        return tuple(each.check.vm for each in state.left[:MAX_AWAITED]), left_s

    def _needs_report(self, vm: str, wait: Wait | None) -> bool:
        if wait is None or vm in self._waits.timeouts:
            return vm in self._rows.reported or vm in self._waits.timeouts
        left = self._left(wait)[0]
        if not left:  # its delay has passed
            self._context.trigger("vm")
        now_ms = self._context.clock.monotonic_ms()
        is_long = now_ms - wait.began_ms >= _REPORT_AFTER_MS
        return bool(left) and is_long and self._reported.get(vm) != (wait.progress(now_ms).until_ms, left)

    async def _report(self, vm: str) -> None:
        """A time limit is reported first. The next round reports a wait that has begun since."""
        report = ReportStartWait(vm=vm, node=self._context.node)
        timeout = self._waits.timeouts.get(vm)
        wait = None if timeout else self._waits.present().get(vm)
        left, left_s = self._left(wait)
        until_ms = wait.progress(self._context.clock.monotonic_ms()).until_ms if wait else 0
        if timeout:
            report = msgspec.structs.replace(report, request=timeout[0], late=timeout[1])
        elif wait:
            values = {"generation": wait.generation, "request": wait.request, "awaited": left, "left_s": left_s}
            report = msgspec.structs.replace(report, **values)
        await self._context.propose(report)
        if self._waits.timeouts.get(vm) is timeout:
            self._waits.timeouts.pop(vm, None)
        self._reported.pop(vm, None)
        if wait:
            self._reported[vm] = (until_ms, left)
        self._context.trigger(self.name)
