"""Probes the guests of this node, and asks for the reset of those that hang."""

from __future__ import annotations

import dataclasses
import os
from collections.abc import Sequence
from functools import partial
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.probe_types import GuestActivity
from girginosvm.core.storage.kinds import kind_of
from girginosvm.features.ha.guest_probe import decision
from girginosvm.features.ha.guest_probe.commands import ReportGuestProbe, ResetHungGuest, storage_wait_state
from girginosvm.features.ha.guest_probe.handlers import remove_old_screenshots, save_screenshot
from girginosvm.features.ha.guest_probe.records import ProbedVm, probed_on
from girginosvm.features.network.network.records import Interface, interfaces
from girginosvm.features.replication.protection import fences
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.vm.on_host.probed_guests import BOOT_EVENTS, can_answer, probed_interface
from girginosvm.state.reader import Reader

# A guest must not be able to fill the log by changing its state.
_REPORT_INTERVAL_MS: Final = 15_000


@dataclasses.dataclass
class _Guest:
    """What this process knows about a guest. After a restart of the agent, each probe waits for an answer again."""

    probe: str
    watch: decision.Watch = dataclasses.field(default_factory=decision.Watch)
    next_report_ms: int = 0
    shared_disks: tuple[str, ...] = ()
    disconnected: tuple[str, ...] = ()


class GuestProbeReconciler:
    """Runs a round every five seconds while a VM of this node has a probe."""

    name = "guest_probe"
    watched_tables = ("guest_probe", "guest_reset")
    resync_s = 15.0

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._guests: dict[str, _Guest] = {}
        self._next_round_ms = 0

    async def reconcile(self, queue: WorkQueue) -> float | None:
        """Run a round if one is due. Returns the seconds until the next one, or None if no VM is probed."""
        context, now_ms = self._context, self._context.clock.monotonic_ms()
        if now_ms < self._next_round_ms:
            return (self._next_round_ms - now_ms) / 1000
        busy = queue.active()  # read first: the rows of these VMs may be older than their report
        await remove_old_screenshots(context, busy=busy)
        vms, nics = await context.read(self._load)
        if not vms and not self._guests:
            return None
        known = {(vm, guest.probe): guest for vm, guest in self._guests.items()}
        self._guests = {row.vm: known.get((row.vm, row.probe)) or _Guest(row.probe) for row in vms}
        if vms:
            queue.keep_running("events", self._follow_boots)
        else:
            queue.cancel("events")
        domains = await context.host.domains.observe([row.vm for row in vms])
        running = {domain.id: domain for domain in domains if can_answer(domain)}
        taps = ((row, nic) for row in vms if row.vm in running for nic in running[row.vm].nics if nic.tap)
        probed = tuple(probed_interface(row.vm, row.port, nic, nics.get((row.vm, nic.mac))) for row, nic in taps)
        answered = await context.host.guest_probes.exchange(probed)
        self._next_round_ms = context.clock.monotonic_ms() + decision.INTERVAL_MS
        for row in (row for row in vms if row.vm not in busy):
            is_resting = row.vm not in running or not row.undisturbed
            guest = self._guests[row.vm]
            if row.vm in running:
                if row.port and guest.disconnected != (pulled := running[row.vm].disconnected_nics):
                    guest.disconnected, guest.watch = pulled, decision.after_boot()  # its port may be out of reach now
                disks = (disk.path for disk in running[row.vm].disks if kind_of(disk.path).reach == "cluster")
                guest.shared_disks = tuple(disks)
            queue.submit(row.vm, partial(self._examine, row, guest, is_resting, has_answer=row.vm in answered))
        return decision.INTERVAL_MS / 1000

    def _load(self, reader: Reader) -> tuple[list[ProbedVm], dict[tuple[str, str], Interface]]:
        """Return the probed VMs, and their interfaces by VM and MAC address."""
        vms = probed_on(reader, self._context.node)
        condition = "vm.node = ? AND vm.id IN (SELECT vm FROM guest_probe)"
        nics = interfaces(reader, condition, self._context.node) if vms else []
        return vms, {(nic.vm, nic.mac): nic for nic in nics}

    async def _follow_boots(self) -> None:
        """Let the probe of each guest that boots begin again. An event without an ID says that any may have."""
        async for event in self._context.host.domains.events():
            if not event.id:
                for guest in self._guests.values():
                    guest.watch = decision.after_boot()
            elif event.detail in BOOT_EVENTS and event.id in self._guests:
                self._guests[event.id].watch = decision.after_boot()

    async def _examine(self, row: ProbedVm, guest: _Guest, is_resting: bool, *, has_answer: bool) -> None:
        """Add a round to the watch of a guest, and reset it or report its state."""
        try:
            if is_resting:
                guest.watch = decision.after_rest(guest.watch)
            elif has_answer or (not row.port and await self._context.host.guest_probes.ask_agent(row.vm)):
                guest.watch = decision.after_answer(guest.watch)
            else:
                await self._count_miss(row, guest)
            if guest.watch.state == "hung" and row.held_until_ms <= await self._log_time_ms():
                await self._reset(row, guest)
                return
        except HostError:  # the fault is not the guest's
            guest.watch = decision.after_rest(guest.watch)
        now_ms, state = self._context.clock.monotonic_ms(), guest.watch.state
        if state == "storage-wait":
            state = await self._context.read(storage_wait_state)
        if state != row.state and now_ms >= guest.next_report_ms:
            guest.next_report_ms = now_ms + _REPORT_INTERVAL_MS
            await self._context.propose(ReportGuestProbe(vm=row.vm, node=row.node, probe=row.probe, state=state))

    async def _count_miss(self, row: ProbedVm, guest: _Guest) -> None:
        if not guest.watch.has_answered:
            guest.watch = decision.after_miss(guest.watch, None)
        elif activity := await self._activity(row, guest):
            guest.watch = decision.after_miss(guest.watch, activity)
        else:
            guest.watch = decision.after_storage_wait(guest.watch)

    async def _may_wait_for(self, disks: Sequence[str]) -> bool:
        """Return whether a request of a guest to one of these shared disks may be waiting.

        The health of Ceph does not tell: most of its errors delay no request."""
        pools = self._context.host.shared_pools
        try:
            for pool in sorted(set(map(os.path.dirname, disks))):
                state = await pools.probe(pool)
                if state.is_full or state.is_delaying:
                    return True
            for disk in (disk for disk in disks if kind_of(disk).fence == "blocklist"):
                if not any(client.is_local and client.is_connected for client in await pools.clients(disk)):
                    return True  # the guest has a connection of its own, and has lost it
        except HostError:
            return True
        return False

    async def _activity(self, row: ProbedVm, guest: _Guest) -> GuestActivity | None:
        """Return the counters of a guest, or None if it may be silent because its writes wait."""
        host = self._context.host
        if await self._may_wait_for(guest.shared_disks):
            return None
        activity = await host.guest_probes.activity(row.vm)
        if row.prepared and activity == guest.watch.activity:
            fence = (await fences.observe(self._context)).get(row.vm)
            return None if fence and fence.is_suspended else activity
        return activity

    async def _reset(self, row: ProbedVm, guest: _Guest) -> None:
        """Save the screen, and ask for the reset if the guest still hangs afterwards."""
        await save_screenshot(self._context, row.vm, row.generation)
        seen_at_ms = await self._log_time_ms()
        await self._count_miss(row, guest)
        if guest.watch.state == "hung":
            await self._context.propose(
                ResetHungGuest(
                    vm=row.vm, node=row.node, probe=row.probe, generation=row.generation, seen_at_ms=seen_at_ms
                )
            )

    async def _log_time_ms(self) -> int:
        return self._context.log_clock.now_ms(await self._context.read(lambda reader: reader.log_time_ms))
