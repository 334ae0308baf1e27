"""The driver ``PacketFilter``. A change takes effect in one nftables transaction, which touches only the changed taps.

Long lists of rules are written before it, in short transactions (``shared_rules``). A new process does not trust what
it finds in the kernel, and writes all rules again.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import (
    FirewallSpec,
    GatewayPin,
    InterfaceFilter,
    ManagementEndpoints,
    MeterSpec,
    PinViolation,
)
from girginosvm.hypervisor.conntrack.routed_firewalls import RoutedFirewalls, add_rule_counters
from girginosvm.hypervisor.metering.driver import Meters
from girginosvm.hypervisor.net import arp_guard, filter_table, management_ports
from girginosvm.hypervisor.net.nftables import Tables, delete_table, list_objects
from girginosvm.hypervisor.net.shared_rules import COUNTER_SET, SharedRules, Step, is_shared, sections_of
from girginosvm.hypervisor.net.tracking_rules import Tracking
from girginosvm.hypervisor.process import run

_TRACKING_PROBE: Final = b'table bridge girginosvm_probe { chain probe { meta ibrname "probe" ct state new; }; }\n'


class NftPacketFilter:
    """The interface ``PacketFilter`` with nft."""

    def __init__(self) -> None:
        self._tables = Tables(filter_table.NAME)
        self._management = Tables(management_ports.TABLE)
        self._closed_raft_port: int | None = None
        self._close_raft_again_s = 0.0
        self._pins = Tables(arp_guard.TABLE)
        self._meters = Meters()
        self._active: tuple[InterfaceFilter, ...] | None = None
        self._shared = SharedRules(filter_table.TABLE)
        self._tracking: Tracking = ""
        self._routed = RoutedFirewalls()

    async def observe(self) -> tuple[InterfaceFilter, ...]:
        """See ``PacketFilter``."""
        return () if self._tables.are_changed() or self._routed.are_changed() else self._active or ()

    async def apply(self, rules: tuple[InterfaceFilter, ...]) -> None:
        """See ``PacketFilter``."""
        if _firewalls(rules) and not self._tracking:
            self._tracking = await _find_tracking()
        if self._active is None or self._tables.are_changed():
            await self._write_all(rules)
        else:
            await self._write_changes(self._active, rules)
        try:
            await self._routed.apply(rules)
        finally:
            self._active = rules
        with contextlib.suppress(HostError):  # unused chains do no harm, and the next change tries again
            await self._run(self._shared.release(_firewalls(rules)))

    async def _write_changes(self, active: tuple[InterfaceFilter, ...], rules: tuple[InterfaceFilter, ...]) -> None:
        await self._write_shared(rules)
        script = await asyncio.to_thread(self._difference, active, rules)
        if taps := {
            spec.tap for spec in set(active) - set(rules) if spec.firewall and _has_shared_rules(spec.firewall)
        }:
            script += self._shared.counter_reset(taps, await _list_counters())
        if script:
            await self._tables.write(script, is_complete=False)

    async def _write_shared(self, rules: tuple[InterfaceFilter, ...]) -> None:
        await self._run(await asyncio.to_thread(self._shared.steps, _firewalls(rules)))

    async def _run(self, steps: list[Step]) -> None:
        for step in steps:
            await self._tables.write(step.script, is_complete=False)
            self._shared.record(step)

    def _difference(self, active: tuple[InterfaceFilter, ...], rules: tuple[InterfaceFilter, ...]) -> str:
        old, new = set(active), set(rules)
        before = filter_table.build(old - new, active, self._tracking, self._shared)
        after = filter_table.build(new - old, rules, self._tracking, self._shared)
        return filter_table.script(before, after, rewritten=after.jumps.values())

    async def _write_all(self, rules: tuple[InterfaceFilter, ...]) -> None:
        self._active = None
        self._tables.forget_changes()
        objects = await _list_without_rules()
        self._shared = SharedRules(
            filter_table.TABLE, (part["name"] for item in objects for part in item.values() if "name" in part)
        )
        try:
            await self._write_shared(rules)
            script = await asyncio.to_thread(self._complete_script, filter_table.parse(objects), rules)
            await self._tables.write(f"{script}flush set {filter_table.TABLE} {COUNTER_SET}\n", is_complete=False)
        except HostError:  # another program has left something that conflicts with our definitions
            await self._tables.write(await asyncio.to_thread(self._replacement, rules), is_complete=True)

    def _complete_script(self, found: filter_table.FilterTable, rules: tuple[InterfaceFilter, ...]) -> str:
        return filter_table.script(found, filter_table.build(rules, rules, self._tracking, self._shared))

    def _replacement(self, rules: tuple[InterfaceFilter, ...]) -> str:
        """Return one transaction that deletes the tables and writes them again."""
        self._shared = SharedRules(filter_table.TABLE)
        script = "".join(delete_table(f"{family} {filter_table.NAME}") for family in ("bridge", "inet"))
        for step in self._shared.steps(_firewalls(rules)):
            script += step.script
            self._shared.record(step)
        return script + self._complete_script(filter_table.FilterTable(), rules)

    async def counters(self, tap: str) -> dict[int, tuple[int, int]]:
        """See ``PacketFilter``."""
        counters: dict[int, tuple[int, int]] = {}
        for direction in ("in", "out"):
            add_rule_counters(counters, await list_objects("chain", "bridge", filter_table.NAME, f"{direction}_{tap}"))
        firewall = next((spec.firewall for spec in self._active or () if spec.tap == tap), None)
        if firewall is not None and _has_shared_rules(firewall):
            counters |= self._shared.counters(tap, firewall, await _list_counters())
        for position, (packets, size) in (await self._routed.dropped(tap)).items():
            in_bridge = counters.get(position, (0, 0))
            counters[position] = in_bridge[0] + packets, in_bridge[1] + size
        return counters

    async def block_management_ports(self, management: ManagementEndpoints) -> bool:
        """See ``PacketFilter``."""
        is_written = await self._management.ensure(
            {"bridge": management_ports.management_rules(management), "inet": management_ports.host_rules(management)}
        )
        port, now_s = management.raft_port if management.closes_raft else 0, time.monotonic()
        if is_written or port != self._closed_raft_port or (port and now_s >= self._close_raft_again_s):
            self._closed_raft_port = None
            await self._management.write(management_ports.close_raft(port), is_complete=False)
            self._closed_raft_port, self._close_raft_again_s = port, now_s + management_ports.RAFT_CLOSED_S / 3
        return is_written

    async def pin_gateways(self, pins: tuple[GatewayPin, ...]) -> tuple[PinViolation, ...]:
        """See ``PacketFilter``."""
        await self._pins.ensure({"bridge": arp_guard.definitions(pins)})
        return arp_guard.violations(pins, await list_objects("table", "bridge", arp_guard.TABLE)) if pins else ()

    async def meter(self, spec: MeterSpec) -> dict[str, tuple[int, int]]:
        """See ``PacketFilter``."""
        return await self._meters.read(spec)

    def events(self) -> AsyncIterator[None]:
        """See ``PacketFilter``."""
        return self._tables.changes()


def _firewalls(rules: tuple[InterfaceFilter, ...]) -> list[FirewallSpec]:
    return [rule.firewall for rule in rules if rule.firewall is not None]


def _has_shared_rules(firewall: FirewallSpec) -> bool:
    return any(is_shared(section) for _, section in sections_of(firewall))


async def _list_counters() -> list[dict[str, Any]]:
    return await list_objects("set", "bridge", filter_table.NAME, COUNTER_SET)


async def _list_without_rules() -> list[dict[str, Any]]:
    """Return the chains, sets and maps of the table. nft starts a listing again after each transaction of another
    program, so a listing of all rules might never end while leases are renewed."""
    objects = await list_objects("chains", "bridge") + await list_objects("sets", "bridge", is_terse=True)
    ours = [item for item in objects if any(part.get("table") == filter_table.NAME for part in item.values())]
    for name in filter_table.MAPS if ours else ():
        ours += await list_objects("map", "bridge", filter_table.NAME, name)
    return ours


async def _find_tracking() -> Tracking:
    if not (await run("nft", "--check", "-f", "-", stdin=_TRACKING_PROBE)).code:
        return "nf_conntrack_bridge"
    # It changes what the host's own firewall sees, so it is used only where it is on already.
    with contextlib.suppress(OSError):
        if all(
            Path(f"/proc/sys/net/bridge/bridge-nf-call-{name}tables").read_bytes() == b"1\n" for name in ("ip", "ip6")
        ):
            return "br_netfilter"
    raise HostError(
        "firewall-failed", "the kernel cannot track connections on bridges. Run: modprobe nf_conntrack_bridge"
    )
