"""The driver ``PacketFilter``. Each change is one nftables transaction, which touches only the changed taps.

A new process does not trust what it finds in the kernel, and writes all rules again.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Final

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import (
    FirewallSpec,
    GatewayPin,
    InterfaceFilter,
    ManagementEndpoints,
    PinViolation,
)
from girginosvm.hypervisor.net import arp_guard, filter_table, management_ports
from girginosvm.hypervisor.net.nftables import Tables, delete_table, list_objects
from girginosvm.hypervisor.net.tracking_rules import Tracking
from girginosvm.hypervisor.process import run

_TRACKING_PROBE: Final = b'table bridge girginosvm_probe { chain probe { meta ibrname "probe" ct state new; }; }\n'


class NftPacketFilter:
    """The interface ``PacketFilter`` with nft."""

    def __init__(self) -> None:
        self._tables = Tables(filter_table.NAME)
        self._management = Tables(management_ports.TABLE)
        self._pins = Tables(arp_guard.TABLE)
        self._active: tuple[InterfaceFilter, ...] | None = None
        self._tracking: Tracking = ""

    async def observe(self) -> tuple[InterfaceFilter, ...]:
        """See ``PacketFilter``."""
        return () if self._tables.are_changed() else self._active or ()

    async def apply(self, rules: tuple[InterfaceFilter, ...]) -> None:
        """See ``PacketFilter``."""
        if _firewalls(rules) and not self._tracking:
            self._tracking = await _find_tracking()
        if self._active is None or self._tables.are_changed():
            await self._write_all(rules)
        elif script := await asyncio.to_thread(self._difference, self._active, rules):
            await self._tables.write(script, is_complete=False)
        self._active = rules

    def _difference(self, active: tuple[InterfaceFilter, ...], rules: tuple[InterfaceFilter, ...]) -> str:
        old, new = set(active), set(rules)
        before = filter_table.build(old - new, _firewalls(active), self._tracking)
        after = filter_table.build(new - old, _firewalls(rules), self._tracking)
        return filter_table.script(before, after, rewritten=after.jumps.values())

    async def _write_all(self, rules: tuple[InterfaceFilter, ...]) -> None:
        self._active = None
        table = await asyncio.to_thread(filter_table.build, rules, _firewalls(rules), self._tracking)
        found = filter_table.parse(await list_objects("table", "bridge", filter_table.NAME))
        try:
            await self._tables.write(filter_table.script(found, table), is_complete=True)
        except HostError:  # another program has left something that conflicts with our definitions
            script = "".join(delete_table(f"{family} {filter_table.NAME}") for family in ("bridge", "inet"))
            await self._tables.write(script + filter_table.script(filter_table.FilterTable(), table), is_complete=True)

    async def counters(self, tap: str) -> dict[int, tuple[int, int]]:
        """See ``PacketFilter``."""
        counters: dict[int, tuple[int, int]] = {}
        for direction in ("in", "out"):
            objects = await list_objects("chain", "bridge", filter_table.NAME, f"{direction}_{tap}")
            for rule in (item["rule"] for item in objects if item.get("rule", {}).get("comment", "").isdecimal()):
                packets, size = counters.get(int(rule["comment"]), (0, 0))
                for counter in (part["counter"] for part in rule["expr"] if "counter" in part):
                    counters[int(rule["comment"])] = packets + counter["packets"], size + counter["bytes"]
        return counters

    async def block_management_ports(self, management: ManagementEndpoints) -> bool:
        """See ``PacketFilter``."""
        return await self._management.ensure({"bridge": management_ports.management_rules(management)})

    async def pin_gateways(self, pins: tuple[GatewayPin, ...]) -> tuple[PinViolation, ...]:
        """See ``PacketFilter``."""
        await self._pins.ensure({"bridge": arp_guard.definitions(pins)})
        return arp_guard.violations(pins, await list_objects("table", "bridge", arp_guard.TABLE)) if pins else ()

    def events(self) -> AsyncIterator[None]:
        """See ``PacketFilter``."""
        return self._tables.changes()


def _firewalls(rules: tuple[InterfaceFilter, ...]) -> list[FirewallSpec]:
    return [rule.firewall for rule in rules if rule.firewall is not None]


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
