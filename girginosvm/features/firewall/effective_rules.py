"""Puts together all rules that apply to an interface: those of the VM, of its groups, and the defaults."""

from __future__ import annotations

import ipaddress
from functools import cache

from girginosvm.core.host.network_types import PacketRule
from girginosvm.features.firewall.records import group_named
from girginosvm.features.firewall.rules import GROUP_PREFIX, OWN_NETWORK, FirewallPolicy, FirewallRule, to_packet_rule
from girginosvm.features.network.definition import prefixes
from girginosvm.features.network.records import get_network, interfaces
from girginosvm.state.reader import Reader


class EffectiveRules:
    """Computes the rules of interfaces for one state of the database. What many VMs share is computed once."""

    def __init__(self, reader: Reader) -> None:
        self._reader = reader
        self.with_origins = cache(self._with_origins)
        self.for_host = cache(self._for_host)
        self.addresses = cache(self._addresses)

    def _with_origins(self, policy: FirewallPolicy) -> list[tuple[str, FirewallRule]]:
        """Return each rule of a policy with its origin: ``vm``, ``group:NAME`` or ``default``."""
        rules = [("vm", rule) for rule in policy.rules]
        for name in policy.groups:
            if group := group_named(self._reader, name):
                rules += [(GROUP_PREFIX + name, rule) for rule in group.rules]
        defaults = FirewallRule(action=policy.default_in), FirewallRule(direction="out", action=policy.default_out)
        return rules + [("default", rule) for rule in defaults]

    def _for_host(self, policy: FirewallPolicy, network: str) -> tuple[PacketRule, ...]:
        """Return the rules of ``with_origins``, in their order, as a host needs them in this network."""
        return tuple(
            to_packet_rule(rule, tuple(address for text in rule.remote for address in self.addresses(text, network)))
            for _, rule in self.with_origins(policy)
        )

    def _addresses(self, text: str, network: str) -> tuple[str, ...]:
        """Return the addresses that a source or destination stands for.

        Private addresses of other networks are left out, because here they could be anybody's.
        """
        if text == OWN_NETWORK:
            return prefixes(get_network(self._reader, network))
        if not text.startswith(GROUP_PREFIX):
            return (text,)
        condition = "vm.id IN (SELECT vm FROM security_group_use WHERE name = ? AND is_member)"
        nics = interfaces(self._reader, condition, text.removeprefix(GROUP_PREFIX))
        own = [ipaddress.ip_network(prefix) for prefix in self.addresses(OWN_NETWORK, network)]
        return tuple(
            address
            for nic in nics
            for address in nic.assigned
            if nic.network.id == network
            or (nic.network.kind in ("bridge", "routed") and not any(map(ipaddress.ip_network(address).overlaps, own)))
        )
