"""Repeats the incoming rules of routed VMs in IP's forward hook, so that a dropped packet gets no tracked connection.

The kernel confirms the connection of a routed packet before the bridge sees it. If only the bridge dropped the packet,
its entry would stay, and would let the guest answer although its outgoing rules forbid that. The bridge still checks
all packets that pass here, so a missing or outdated copy opens nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from typing import Any, Final

from girginosvm.core.host.network_types import FirewallSpec, InterfaceFilter
from girginosvm.hypervisor.net import firewall_rules
from girginosvm.hypervisor.net.nftables import Tables, chain, delete_table, hook, list_objects, one_of
from girginosvm.hypervisor.net.shared_rules import COUNTER_SET, SharedRules, Step

NAME: Final = "girginosvm_routed"
_TABLE: Final = f"inet {NAME}"
_REFUSED: Final = "0xffffffff"  # the mark of a packet that a shared rule has decided to drop
# The shared chains do not know the tap here. So a dropped packet returns to the chain of its interface, which puts a
# number of its own into the mark, by which the packet is counted.
_COMMON: Final = f"  set {COUNTER_SET} {{ type mark . classid; flags dynamic; size 262144; }}\n" + "".join(
    chain(name, lines)
    for name, lines in {
        "always": [],
        "accept_in": ["meta priority set none", "accept"],
        "drop_in": [f"meta mark set {_REFUSED}"],
        "refused": [f"update @{COUNTER_SET} {{ meta mark . meta priority counter }}", "drop"],
    }.items()
)
Firewalls = dict[InterfaceFilter, FirewallSpec]


class RoutedFirewalls:
    """Keeps the table with the copies. A host without routed VMs has none."""

    def __init__(self) -> None:
        self._tables = Tables(NAME)
        self._shared = SharedRules(_TABLE)
        self._active: Firewalls | None = None
        self._numbers: dict[InterfaceFilter, int] = {}  # a changed filter gets a new one, and so new counters
        self._last_number = 0

    def are_changed(self) -> bool:
        """Return whether another program has changed the table."""
        return self._tables.are_changed()

    async def apply(self, filters: Iterable[InterfaceFilter]) -> None:
        """Let the table have the firewalls of those of these filters that are routed."""
        desired = {
            spec: spec.firewall for spec in filters if spec.firewall and spec.firewall.is_routed and spec.addresses
        }
        active, self._active = self._active, None
        if active is None or self.are_changed() or (active and not desired):
            active, self._shared, self._numbers = {}, SharedRules(_TABLE), {}
            await self._tables.write(delete_table(_TABLE) + _definition(_COMMON) * bool(desired), is_complete=True)
        elif desired and not active:
            await self._tables.write(_definition(_COMMON), is_complete=False)
        if desired != active:
            await self._run(await asyncio.to_thread(self._shared.steps, desired.values()))
            outdated = await self._counter_deletion(active.keys() - desired.keys())
            await self._tables.write(
                await asyncio.to_thread(self._script, active, desired) + outdated, is_complete=False
            )
            await self._run(self._shared.release(desired.values()))
        self._active = desired

    async def dropped(self, tap: str) -> dict[int, tuple[int, int]]:
        """Return packets and bytes that each rule has dropped, by its position. The bridge counts the accepted ones."""
        found = next(((spec, own) for spec, own in (self._active or {}).items() if spec.tap == tap), None)
        if found is None:
            return {}
        spec, firewall = found
        counters = self._shared.counters(str(self._numbers[spec]), firewall, await _list_counters())
        add_rule_counters(counters, await list_objects("chain", "inet", NAME, f"in_{tap}"))
        return {position: pair for position, pair in counters.items() if firewall.rules[position].action == "drop"}

    async def _run(self, steps: list[Step]) -> None:
        for step in steps:
            await self._tables.write(step.script, is_complete=False)
            self._shared.record(step)

    async def _counter_deletion(self, filters: Iterable[InterfaceFilter]) -> str:
        numbers = {str(self._numbers.pop(spec)) for spec in filters}
        elements = (entry for item in (await _list_counters() if numbers else ()) for entry in _elements(item))
        keys = [f'{key[0]} . "{key[1]}"' for entry in elements if (key := entry["elem"]["val"]["concat"])[0] in numbers]
        return f"delete element {_TABLE} {COUNTER_SET} {{ {', '.join(keys)} }}\n" if keys else ""

    def _script(self, active: Firewalls, desired: Firewalls) -> str:
        old, new = [spec for spec in active if spec not in desired], [spec for spec in desired if spec not in active]
        emptied = [*(("forward", "guests") if active else ()), *(f"in_{spec.tap}" for spec in old)]
        deleted = sorted({spec.tap for spec in old} - {spec.tap for spec in new})
        chains = "".join(chain(f"in_{spec.tap}", self._rules(spec, desired[spec])) for spec in new)
        return (
            "".join(f"flush chain {_TABLE} {name}\n" for name in emptied)
            + "".join(f"delete chain {_TABLE} in_{tap}\n" for tap in deleted)
            + _definition(chains + _dispatch(desired))
        )

    def _rules(self, spec: InterfaceFilter, firewall: FirewallSpec) -> list[str]:
        self._last_number += 1
        self._numbers[spec] = self._last_number
        lines = []
        for line in firewall_rules.rules_of(spec, firewall, "in", self._shared):
            lines.append(line)
            if line.startswith("jump rules"):
                lines.append(f"meta mark {_REFUSED} meta mark set {self._last_number} goto refused")
        return lines


def add_rule_counters(counters: dict[int, tuple[int, int]], listing: list[dict[str, Any]]) -> None:
    """Add the counters in the listing of a chain to these. The comment of each rule is its position."""
    for rule in (item["rule"] for item in listing if item.get("rule", {}).get("comment", "").isdecimal()):
        for counter in (part["counter"] for part in rule["expr"] if "counter" in part):
            packets, size = counters.get(int(rule["comment"]), (0, 0))
            counters[int(rule["comment"])] = packets + counter["packets"], size + counter["bytes"]


def _dispatch(firewalls: Firewalls) -> str:
    """Return the chains that find the rules for a packet without an established connection."""
    jumps: dict[str, list[str]] = {"ip": [], "ip6": []}
    for spec in firewalls:
        for text in spec.addresses:
            jumps["ip6" if ":" in text else "ip"].append(f"{text} : jump in_{spec.tap}")
    by_address = [f"{family} daddr vmap {{ {', '.join(each)} }}" for family, each in jumps.items() if each]
    bridges = one_of(f'"{firewall.bridge}"' for firewall in firewalls.values())
    rule = f"ct state new oifname {bridges} jump guests"
    return chain("guests", by_address) + chain("forward", [hook("forward", 25), rule])


def _definition(contents: str) -> str:
    return f"table {_TABLE} {{\n{contents}}}\n"


def _elements(item: dict[str, Any]) -> list[dict[str, Any]]:
    elements: list[dict[str, Any]] = item.get("set", {}).get("elem", [])
    return elements


async def _list_counters() -> list[dict[str, Any]]:
    """Return the listing of the set with the counters, with each number as a text, as the name of a tap would be."""
    listing = await list_objects("set", "inet", NAME, COUNTER_SET)
    for key in (entry["elem"]["val"]["concat"] for item in listing for entry in _elements(item)):
        key[0] = str(key[0])
    return listing
