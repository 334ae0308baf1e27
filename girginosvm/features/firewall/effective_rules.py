"""Puts together all rules that apply to an interface: those of the VM, of its groups, and the defaults."""

from __future__ import annotations

import ipaddress
from functools import cache

import msgspec

from girginosvm.core.host.network_types import PacketRule
from girginosvm.features.firewall.rules import GROUP_PREFIX, OWN_NETWORK, FirewallPolicy, FirewallRule, to_packet_rule
from girginosvm.features.network import service as networks
from girginosvm.features.network.definition import prefixes
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row


class EffectiveRules:
    """For one state of the database. What many VMs share is computed once."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self.with_origins = cache(self._with_origins)
        self.for_host = cache(self._for_host)
        self.addresses = cache(self._addresses)

    def _with_origins(self, policy: FirewallPolicy) -> list[tuple[str, FirewallRule]]:
        """Each rule with its origin: ``vm``, ``group:NAME`` or ``default``."""
        rules = [("vm", rule) for rule in policy.rules]
        for name in policy.groups:
            for row in self._reader.all("SELECT rules FROM security_group WHERE name = ? ORDER BY id", (name,)):
                rules += [(GROUP_PREFIX + name, rule) for rule in group_rules(row)]
        defaults = FirewallRule(action=policy.default_in), FirewallRule(direction="out", action=policy.default_out)
        return rules + [("default", rule) for rule in defaults]

    def _for_host(self, policy: FirewallPolicy, network: str) -> tuple[PacketRule, ...]:
        """The same rules, in the same order, for an interface in this network."""
        return tuple(
            to_packet_rule(rule, tuple(address for text in rule.remote for address in self.addresses(text, network)))
            for _, rule in self.with_origins(policy)
        )

    def _addresses(self, text: str, network: str) -> tuple[str, ...]:
        """What a source or destination stands for. Private addresses of other networks could be anybody's here."""
        if text == OWN_NETWORK:
            return prefixes(networks.get_network(self._reader, network))
        if not text.startswith(GROUP_PREFIX):
            return (text,)
        condition = "vm.id IN (SELECT vm FROM security_group_use WHERE name = ? AND is_member)"
        nics = networks.interfaces(self._reader, condition, text.removeprefix(GROUP_PREFIX))
        own = [ipaddress.ip_network(prefix) for prefix in self.addresses(OWN_NETWORK, network)]
        return tuple(
            address
            for nic in nics
            for address in nic["assigned"]
            if nic["network"] == network
            or (nic["kind"] in ("bridge", "routed") and not any(map(ipaddress.ip_network(address).overlaps, own)))
        )


def group_rules(row: Row) -> tuple[FirewallRule, ...]:
    """The rules in the row of a security group."""
    return msgspec.json.decode(row["rules"], type=tuple[FirewallRule, ...])
