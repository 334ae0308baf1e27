"""Finds out on a VM's own node whether its guest is ready, for as long as some node asks.

Nothing of this is stored: an answer from before a power failure or a reboot must not count.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from collections.abc import Iterable
from functools import partial
from typing import Final

from girginosvm.core.access import Actor
from girginosvm.core.errors import HostError
from girginosvm.core.host.host_types import ObservedDomain
from girginosvm.features.network.network.records import interfaces_of
from girginosvm.features.shared.context import NodeContext, once_per_agent
from girginosvm.features.vm.start_order.plan import OFF, GuestCheck
from girginosvm.features.vm.start_order.queries import CheckedGuests, CheckGuests
from girginosvm.features.vm.start_order.waits import waits
from girginosvm.features.vm.vm.on_host.plan import has_guest
from girginosvm.features.vm.vm.on_host.probed_guests import BOOT_EVENTS, can_answer, probed_interface

INTERVAL_S: Final = 1.0
# A guest is probed for so long after the last question about it.
_INTEREST_MS: Final = 5000


class Readiness:
    """The checks that nodes are asking for, and their last results."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._asked_ms: dict[GuestCheck, int] = {}
        self._met: set[GuestCheck] = set()
        self._booted_ms: dict[str, int] = {}  # in the log's time
        self._boots: Counter[str] = Counter()
        self._agent_questions: dict[GuestCheck, asyncio.Task[None]] = {}

    @property
    def is_asked(self) -> bool:
        """Whether ``probe`` has something to do."""
        return bool(self._asked_ms)

    def answer(self, checks: list[GuestCheck]) -> CheckedGuests:
        """Return what is known of these checks, and keep making them."""
        if not self._asked_ms:
            self._context.trigger("start_order")
        self._asked_ms.update(dict.fromkeys(checks, self._context.clock.monotonic_ms()))
        shutdown = self._context.host_shutdown
        held = {vm for vm, wait in waits(self._context).present().items() if wait.request != "shutdown"}
        return CheckedGuests(
            met=[check.text for check in checks if check in self._met],
            shuts_down=shutdown.has_begun() or shutdown.wants_moves(),
            waiting=[check.text for check in checks if check.vm in held and check.condition != OFF],
        )

    async def follow_boots(self) -> None:
        """Note when guests boot, and forget what was found before. An event without an ID says that any may have."""
        async for event in self._context.host.domains.events():
            if event.id and event.detail not in BOOT_EVENTS:
                continue
            self._met = {check for check in self._met if event.id and check.vm != event.id}
            self._boots[event.id] += 1
            if event.id and event.detail != "stopped":
                self._booted_ms[event.id] = self._context.log_clock.now_ms()

    async def probe(self) -> None:
        """Make the checks once a second, until nobody asks for them."""
        try:
            while self._drop_unasked():
                try:
                    await self._probe_once()
                except HostError:  # it says nothing about the guests
                    self._met.clear()
                await asyncio.sleep(INTERVAL_S)
        finally:
            self._met.clear()
            for question in self._agent_questions.values():
                question.cancel()
        await self._context.host.guest_probes.open_ports(())

    def _drop_unasked(self) -> bool:
        oldest_ms = self._context.clock.monotonic_ms() - _INTEREST_MS
        self._asked_ms = {check: at_ms for check, at_ms in self._asked_ms.items() if at_ms > oldest_ms}
        self._met &= self._asked_ms.keys()
        return self.is_asked

    async def _probe_once(self) -> None:
        checks, boots = sorted(self._asked_ms), self._boots.copy()
        observed = await self._context.host.domains.observe({check.vm for check in checks})
        domains = {domain.id: domain for domain in observed}
        possible = [
            check
            for check in checks
            if check.vm in domains
            and can_answer(domains[check.vm])
            and self._booted_ms.get(check.vm, 0) >= check.booted_ms
        ]
        met = {check for check in checks if check.condition == OFF and not has_guest(domains.get(check.vm))}
        met |= {check for check in possible if check.condition == "running"}
        met |= await self._open_ports([check for check in possible if check.port], domains)
        for check in (check for check in possible if check.condition == "agent"):
            met |= self._met & {check}
            if check not in self._agent_questions:  # a guest that is slow to answer delays no other
                question = self._agent_questions[check] = asyncio.create_task(self._ask_agent(check))
                question.add_done_callback(partial(self._agent_questions.pop, check))
        self._met = {check for check in met if boots[check.vm] == self._boots[check.vm]}

    async def _open_ports(self, checks: Iterable[GuestCheck], domains: dict[str, ObservedDomain]) -> set[GuestCheck]:
        probed = {}
        for check in checks:
            known = {nic.mac: nic for nic in await self._context.read(partial(interfaces_of, vm=check.vm))}
            nics = (nic for nic in domains[check.vm].nics if nic.tap)
            probed[check] = [probed_interface(check.vm, check.port, nic, known.get(nic.mac)) for nic in nics]
        interfaces = tuple(dict.fromkeys(interface for each in probed.values() for interface in each))
        found = await self._context.host.guest_probes.open_ports(interfaces)
        return {check for check, each in probed.items() if not found.isdisjoint(each)}

    async def _ask_agent(self, check: GuestCheck) -> None:
        boots, has_answered = self._boots[check.vm], False
        with contextlib.suppress(HostError):
            has_answered = await self._context.host.guest_probes.ask_agent(check.vm)
        if has_answered and boots == self._boots[check.vm] and check in self._asked_ms:
            self._met.add(check)
        else:
            self._met.discard(check)


@once_per_agent
def readiness(context: NodeContext) -> Readiness:
    """Return what this agent knows about the readiness of its guests."""
    return Readiness(context)


async def check_guests(context: NodeContext, request: CheckGuests, actor: Actor) -> CheckedGuests:
    """Answer the question of another node."""
    parts = (text.split("_") for text in request.checks.split(","))
    return readiness(context).answer([GuestCheck(vm, condition, int(booted_ms)) for vm, condition, booted_ms in parts])
