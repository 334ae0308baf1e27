"""Puts together all rules of an interface: the enforced ones, those of the VM and its groups, and the defaults."""

from __future__ import annotations

from collections.abc import Callable, Hashable, Iterable
from functools import cache
from typing import Any, Final, NamedTuple

from girginosvm.core.host.address_ranges import collapse, contains
from girginosvm.core.host.network_types import PacketRule
from girginosvm.features.network.firewall.records import group_named
from girginosvm.features.network.firewall.rules import (
    GROUP_PREFIX,
    OWN_NETWORK,
    FirewallPolicy,
    FirewallRule,
    parse_ports,
)
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.node_addresses import all_node_addresses
from girginosvm.features.network.network.records import get_network, interfaces
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx

Rules = tuple[FirewallRule, ...]
ENFORCED_PREFIX: Final = "enforced:"
_ENFORCED_GROUPS: Final = """
SELECT name FROM enforced_group WHERE customer IN ('', ?) GROUP BY name HAVING min(applies) ORDER BY name"""
_CUSTOMER_OF_VM: Final = "SELECT customer FROM vm JOIN project ON project.name = vm.project WHERE vm.id = ?"


class _Name(NamedTuple):
    """``network`` or ``group:NAME`` in a rule. ``admits``: the rule accepts incoming connections."""

    text: str
    admits: bool


class Expansions:
    """Keeps the expanded rules from one state of the database to the next, as long as they are used."""

    def __init__(self) -> None:
        self._used: dict[Hashable, Any] = {}
        self._earlier: dict[Hashable, Any] = {}

    def get[T](self, function: Callable[..., T], *arguments: Hashable) -> T:
        """Return the result of a pure function."""
        key = function, arguments
        if key not in self._used:
            self._used[key] = self._earlier[key] if key in self._earlier else function(*arguments)
        result: T = self._used[key]
        return result

    def forget_unused(self) -> None:
        """Forget what was not asked for since the last call."""
        self._earlier, self._used = self._used, {}


class EffectiveRules:
    """Computes the rules of interfaces for one state of the database. What many VMs share is computed once."""

    def __init__(self, reader: Reader | Tx, expansions: Expansions | None = None) -> None:
        self._reader = reader
        self._expansions = expansions or Expansions()
        self._group_rules = cache(self._load_group_rules)
        self._node_addresses = cache(lambda: all_node_addresses(reader))
        self._addresses = cache(self._load_addresses)
        self._enforced_for = cache(lambda customer: tuple(reader.column(_ENFORCED_GROUPS, (customer,))))
        self._has_enforced = cache(lambda: reader.one("SELECT 1 FROM enforced_group LIMIT 1") is not None)
        self.for_host = cache(self._for_host)
        self.has_read_members = False  # of a group, which may be on any node

    def enforced_groups(self, vm: str) -> tuple[str, ...]:
        """Return the names of the security groups whose rules come before those of a VM, because of its customer."""
        customer = self._has_enforced() and self._reader.value(_CUSTOMER_OF_VM, (vm,))
        return self._enforced_for(customer) if customer else ()

    def enforced_in(self, project: str) -> tuple[str, ...]:
        """Return the same names for any VM of a project, even one that does not exist yet."""
        customer = self._reader.value("SELECT customer FROM project WHERE name = ?", (project,))
        return self._enforced_for(customer) if customer else ()

    def with_origins(self, policy: FirewallPolicy, enforced: tuple[str, ...]) -> list[tuple[str, FirewallRule]]:
        """Return each rule with its origin: ``enforced:NAME``, ``vm``, ``group:NAME`` or ``default``."""
        return [(origin, rule) for origin, rules in self._sections(policy, enforced) for rule in rules]

    def remote_addresses(self, rule: FirewallRule, network: str) -> list[str]:
        """Return the addresses and networks that the source or destination of a rule stands for in a network."""
        return _expand(rule, lambda name: self._addresses(name, network))

    def _sections(self, policy: FirewallPolicy, enforced: tuple[str, ...]) -> list[tuple[str, Rules]]:
        defaults = FirewallRule(action=policy.default_in), FirewallRule(direction="out", action=policy.default_out)
        groups = [(GROUP_PREFIX + name, self._group_rules(name)) for name in policy.groups]
        first = [(ENFORCED_PREFIX + name, self._group_rules(name)) for name in enforced]
        return [*first, ("vm", policy.rules), *groups, ("default", defaults)]

    def _load_group_rules(self, name: str) -> Rules:
        group = group_named(self._reader, name)
        return group.rules if group else ()

    def _for_host(
        self, policy: FirewallPolicy, enforced: tuple[str, ...], network: str
    ) -> tuple[tuple[PacketRule, ...], tuple[int, ...]]:
        """Return the rules of ``with_origins`` as a host needs them in this network, and ``FirewallSpec.sections``."""
        sections = [self._section_for_host(rules, network) for _, rules in self._sections(policy, enforced)]
        return sum(sections, ()), tuple(map(len, sections[:-1]))

    def _section_for_host(self, rules: Rules, network: str) -> tuple[PacketRule, ...]:
        names = tuple((name, self._addresses(name, network)) for name in self._expansions.get(_names_in, rules))
        return self._expansions.get(_to_packet_rules, rules, names)

    def _load_addresses(self, name: _Name, network_id: str) -> tuple[str, ...]:
        """Private addresses of other networks are left out of a group, because here they could be anybody's."""
        network = get_network(self._reader, network_id)
        own = prefixes(network)
        if name.text == OWN_NETWORK:
            if not name.admits or network.kind not in ("bridge", "routed"):
                return own
            # The guests of all NAT networks and VPCs arrive here with an address of their node.
            return collapse(own, without=self._node_addresses())
        self.has_read_members = True
        condition = "vm.id IN (SELECT vm FROM security_group_use WHERE name = ? AND is_member)"
        return tuple(
            address
            for nic in interfaces(self._reader, condition, name.text.removeprefix(GROUP_PREFIX))
            for address in nic.assigned
            if nic.network.id == network_id or (nic.network.kind in ("bridge", "routed") and not contains(own, address))
        )


def _name_of(text: str, rule: FirewallRule) -> _Name | None:
    if text == OWN_NETWORK:
        return _Name(text, admits=(rule.direction, rule.action) == ("in", "accept"))
    return _Name(text, admits=False) if text.startswith(GROUP_PREFIX) else None


def _names_in(rules: Rules) -> tuple[_Name, ...]:
    return tuple(dict.fromkeys(name for rule in rules for text in rule.remote if (name := _name_of(text, rule))))


def _expand(rule: FirewallRule, addresses_of: Callable[[_Name], Iterable[str]]) -> list[str]:
    """Rules that were stored by an earlier release may repeat a name."""
    addresses: list[str] = []
    for text in dict.fromkeys(rule.remote):
        name = _name_of(text, rule)
        addresses += addresses_of(name) if name else (text,)
    return addresses


def _to_packet_rules(rules: Rules, names: tuple[tuple[_Name, tuple[str, ...]], ...]) -> tuple[PacketRule, ...]:
    addresses, result = dict(names), []
    merged: dict[tuple[str, str, str], tuple[str, ...] | None] = {}
    for rule in rules:
        key = rule.source, rule.destination, rule.action
        if key not in merged:
            merged[key] = collapse(_expand(rule, addresses.__getitem__)) if rule.remote else None
        result.append(PacketRule(rule.direction, rule.action, rule.protocol, parse_ports(rule.ports), merged[key]))
    return tuple(result)
