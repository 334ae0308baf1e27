"""The chains and sets of long rule lists, which all interfaces with the same rules share. Pure.

They never change. Other rules get new chains, which are written in short transactions while nothing jumps to them. One
more transaction then switches the interfaces over, and the unused chains are deleted afterwards.

A shared chain cannot have a counter for each interface. So a rule that decides puts its number into the packet's
priority, and the chain of its verdict counts the packet in a set, by interface and number.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from functools import cache
from typing import Any, Final, NamedTuple

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import Direction, FirewallSpec, PacketRule
from girginosvm.hypervisor.net.nftables import chain
from girginosvm.hypervisor.net.rule_matches import (
    RANGES_PER_MATCH,
    AddressSet,
    ValueList,
    address_lists,
    address_set,
    matches_of,
)

Section = tuple[PacketRule, ...]
COUNTER_SET: Final = "decided"
COUNTER_SET_DEFINITION: Final = f"  set {COUNTER_SET} {{ type ifname . classid; flags dynamic; size 262144; }}\n"
# Three rules, because the first one ends when the set is full.
VERDICT_CHAINS: Final = {
    f"{verdict}_{direction}": [
        f"update @{COUNTER_SET} {{ {tap} . meta priority counter }}",
        "meta priority set none",
        verdict,
    ]
    for verdict in ("accept", "drop")
    for direction, tap in (("in", "oifname"), ("out", "iifname"))
}
_NAME: Final = re.compile(r"(rules|list)([0-9]+)(_in|_out)?")
# Rules with no more addresses and ports than this are written into the chain of each interface.
_MAX_UNSHARED_ENTRIES: Final = 8
# A list becomes a set if its rules would repeat more ranges than this. So a firewall has few sets.
_MAX_RANGES_WITHOUT_SET: Final = 200
_TRANSACTION_BYTES: Final = 256 << 10
_DELETIONS_PER_TRANSACTION: Final = 32
_MAX_NUMBER: Final = 0xFFFE


class SharedObject(NamedTuple):
    """The chains of a section, or the set of a list. ``lists`` are those whose sets the chains use."""

    content: Section | ValueList
    number: int
    names: tuple[str, ...]
    lists: tuple[ValueList, ...] = ()
    address_set: AddressSet | None = None


class Step(NamedTuple):
    """A transaction, with what it creates and the names that it deletes."""

    script: str
    created: Sequence[SharedObject] = ()
    deleted: Sequence[str] = ()


def sections_of(firewall: FirewallSpec) -> Iterator[tuple[int, Section]]:
    """Yield each part of a firewall with the position of its first rule."""
    start = 0
    for length in (*firewall.sections, len(firewall.rules)):
        if section := firewall.rules[start : start + length]:
            yield start, section
        start += length


def is_shared(section: Section) -> bool:
    """Return whether these rules get chains of their own."""
    return len(section) > _MAX_UNSHARED_ENTRIES or (
        sum(max(1, len(rule.ports) + len(rule.remote or ())) for rule in section) > _MAX_UNSHARED_ENTRIES
    )


def is_shared_name(name: str) -> bool:
    """Return whether a chain or set has a name of this module."""
    return bool(_NAME.fullmatch(name))


class SharedRules:
    """Knows which shared chains and sets a table has. ``found`` are the names of those with unknown contents."""

    def __init__(self, table: str, found: Iterable[str] = ()) -> None:
        self._table = table
        self._objects: dict[Section | ValueList, SharedObject] = {}
        self._unused = {name for name in found if is_shared_name(name)}
        self._last_number = 0

    def steps(self, firewalls: Iterable[FirewallSpec]) -> list[Step]:
        """Return the transactions that create what these firewalls lack. Call ``record`` after each."""
        steps, text = [], ""
        created: list[SharedObject] = []
        for item, definition in self._missing(firewalls):
            if text and len(text) + len(definition) > _TRANSACTION_BYTES:
                steps.append(self._step(text, created))
                text, created = "", []
            text += definition
            created.append(item)
        return [*steps, self._step(text, created)] if text else steps

    def record(self, step: Step) -> None:
        """Note that the kernel has accepted a transaction."""
        self._objects |= {item.content: item for item in step.created}
        self._unused.difference_update(step.deleted)

    def jump(self, section: Section, direction: Direction) -> list[str]:
        """Return the rule that applies a shared section, or none if it has no rules of this direction."""
        return [f"jump {name}" for name in self._objects[section].names if name.endswith(f"_{direction}")]

    def release(self, firewalls: Iterable[FirewallSpec]) -> list[Step]:
        """Forget what these firewalls do not use, and return the transactions that delete it."""
        used: set[Section | ValueList] = set()
        for section in _shared_sections(firewalls):
            used.update((section, *self._objects[section].lists))
        for content in self._objects.keys() - used:
            self._unused.update(self._objects.pop(content).names)
        names, size = sorted(self._unused, reverse=True), _DELETIONS_PER_TRANSACTION  # chains before their sets
        parts = (names[start : start + size] for start in range(0, len(names), size))
        return [Step("".join(map(self._deletion, part)), deleted=part) for part in parts]

    def counters(self, tap: str, firewall: FirewallSpec, listing: list[dict[str, Any]]) -> dict[int, tuple[int, int]]:
        """Return packets and bytes of each shared rule by its position, from a listing of the set with the counters."""
        counted = {rule: counter for device, rule, counter in _counted(listing) if device == tap}
        counters = {}
        for start, section in sections_of(firewall):
            if shared := self._objects.get(section):
                for index, rule in enumerate(section):
                    if rule.remote != ():  # a rule without addresses is not in the kernel
                        counter = counted.pop(_rule_number(shared.number, index), {})
                        counters[start + index] = counter.get("packets", 0), counter.get("bytes", 0)
        return counters

    def counter_reset(self, taps: set[str], listing: list[dict[str, Any]]) -> str:
        """Return the command that deletes the counters of these interfaces."""
        keys = [f'"{tap}" . "{rule}"' for tap, rule, _ in _counted(listing) if tap in taps]
        return f"delete element {self._table} {COUNTER_SET} {{ {', '.join(keys)} }}\n" if keys else ""

    def _deletion(self, name: str) -> str:
        if name.startswith("list"):
            return f"delete set {self._table} {name}\n"
        return f"flush chain {self._table} {name}\ndelete chain {self._table} {name}\n"

    def _step(self, definitions: str, created: list[SharedObject]) -> Step:
        declared = "".join(chain(name, ()) for name in VERDICT_CHAINS)
        return Step(f"table {self._table} {{\n{declared}{definitions}}}\n", created)

    def _missing(self, firewalls: Iterable[FirewallSpec]) -> Iterator[tuple[SharedObject, str]]:
        """Yield each missing object with its definition; a set before the chains that use it."""
        sets = {key: item.address_set for key, item in self._objects.items() if item.address_set}
        numbers, lists_of = self._free_numbers(), cache(address_lists)
        for section in _shared_sections(firewalls):
            if section in self._objects:
                continue
            addresses = [lists_of(rule.remote) for rule in section]
            long_lists = _long_lists(addresses)
            for values in long_lists:
                if values not in sets:
                    number = next(numbers)
                    sets[values], definition = address_set(f"list{number}", values)
                    yield SharedObject(values, number, (sets[values].name,), address_set=sets[values]), definition
            number = next(numbers)
            chains = _chains(section, number, addresses, {values: sets[values] for values in long_lists})
            definition = "".join(chain(name, lines) for name, lines in chains.items())
            yield SharedObject(section, number, tuple(chains), long_lists), definition

    def _free_numbers(self) -> Iterator[int]:
        """A number is used again as late as possible, since counters may still have it."""
        taken = {item.number for item in self._objects.values()}
        taken.update(int(match[2]) for match in map(_NAME.fullmatch, self._unused) if match)
        for _ in range(_MAX_NUMBER):
            self._last_number = self._last_number % _MAX_NUMBER + 1
            if self._last_number not in taken:
                yield self._last_number
        raise HostError("firewall-failed", f"the firewalls of this node need more than {_MAX_NUMBER:,} chains and sets")


def _shared_sections(firewalls: Iterable[FirewallSpec]) -> list[Section]:
    distinct = dict.fromkeys(firewalls)
    return list(dict.fromkeys(part for firewall in distinct for _, part in sections_of(firewall) if is_shared(part)))


def _long_lists(addresses: list[list[ValueList]]) -> tuple[ValueList, ...]:
    uses = Counter(values for lists in addresses for values in lists)
    return tuple(
        values
        for values, count in uses.items()
        if len(values.ranges) > RANGES_PER_MATCH and len(values.ranges) * count > _MAX_RANGES_WITHOUT_SET
    )


def _chains(
    section: Section, number: int, addresses: list[list[ValueList]], sets: dict[ValueList, AddressSet]
) -> dict[str, list[str]]:
    chains: dict[str, list[str]] = {}
    for index, rule in enumerate(section):
        decision = f'meta priority set "{_rule_number(number, index)}" goto {rule.action}_{rule.direction}'
        lines = chains.setdefault(f"rules{number}_{rule.direction}", [])
        lines += [f"{match} {decision}".strip() for match in matches_of(rule, addresses[index], sets)]
    return chains


def _rule_number(number: int, index: int) -> str:
    """A priority has the form of a class of tc(8)."""
    return f"{number:x}:{index:x}"


def _counted(listing: list[dict[str, Any]]) -> Iterator[tuple[str, str, dict[str, int]]]:
    for item in listing:
        for entry in item.get("set", {}).get("elem", ()):
            tap, rule = entry["elem"]["val"]["concat"]
            yield tap, rule, entry["elem"]["counter"]
