"""Keeps confined users from taking a VM out of its security groups, and from defeating what these block."""

from __future__ import annotations

from collections import Counter
from functools import lru_cache
from typing import NamedTuple

from msgspec.structs import replace

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.commands import ConfirmFirewall, SetFirewall, SetPreset
from girginosvm.features.network.firewall.records import find_firewall, group_named
from girginosvm.features.network.firewall.rules import (
    PRESETS,
    FirewallPolicy,
    FirewallRule,
    invalid,
    named_groups,
    parse_ports,
)
from girginosvm.state.tx import Tx


class _Traffic(NamedTuple):
    """What a rule matches, whatever its addresses are: those of groups and networks change."""

    direction: str
    protocol: str
    ports: str

    def overlaps(self, other: _Traffic) -> bool:
        if self.direction != other.direction or len({self.protocol, other.protocol} - {"any"}) > 1:
            return False
        mine, theirs = _ranges(self.ports), _ranges(other.ports)
        return any(first <= end and start <= last for first, last in mine for start, end in theirs)


def require_groups_kept(tx: Tx, command: SetFirewall | SetPreset | ConfirmFirewall) -> None:
    """Raise Invalid ``rules-invalid`` if the new firewall of a VM lacks a group, or accepts what one blocks.

    Only operators put a VM into a group, or write a rule that names one. The VM's own rules come before its groups.
    """
    if (stored := find_firewall(tx, command.vm)) is None:
        return
    new = present = stored.policy_at(tx.log_time_ms)
    if isinstance(command, SetPreset):
        new = PRESETS[command.name]
    elif isinstance(command, SetFirewall):
        new = replace(present, **command.parts())
    _require_kept(tx, present, new)
    if stored.confirmed_policy != present:  # an operator's trial must not become permanent either
        _require_kept(tx, stored.confirmed_policy, new)


def _require_kept(tx: Tx, present: FirewallPolicy, new: FirewallPolicy) -> None:
    named = [rule for rule in present.rules if named_groups([rule])]
    if new.groups != present.groups or not set(named) <= set(new.rules):
        reason = phrase(
            "an operator has given the VM security groups, or rules that name one; keep these, and set only your "
            "own rules"
        )
        raise invalid("/rules", reason)
    of_groups = [rule for name in present.groups if (group := group_named(tx, name)) for rule in group.rules]
    blocks = {replace(rule, comment="") for rule in (*named, *of_groups) if rule.action != "accept"}
    if blocks and (added := _overriding(new, blocks) - _overriding(present, blocks)):
        index = min(map(new.rules.index, added))
        reason = phrase(
            "rule {index} could accept what an operator has blocked with a security group; leave it out, or put the "
            "blocking rules before it",
            index=index + 1,
        )
        raise invalid(f"/rules/{index}", reason)


def _overriding(policy: FirewallPolicy, blocks: set[FirewallRule]) -> set[FirewallRule]:
    """Return the rules of a VM that accept traffic before one of the blocking rules has seen it."""
    later, found = set(blocks), set()
    blocked = Counter(map(_traffic, blocks))
    for rule in policy.rules:
        if (plain := replace(rule, comment="")) in later:
            later.remove(plain)
            blocked -= Counter([_traffic(rule)])
        elif rule.action == "accept" and any(map(_traffic(rule).overlaps, blocked)):
            found.add(rule)
    return found


def _traffic(rule: FirewallRule) -> _Traffic:
    return _Traffic(rule.direction, rule.protocol, rule.ports)


@lru_cache(maxsize=1024)
def _ranges(ports: str) -> tuple[tuple[int, int], ...]:
    return parse_ports(ports) or ((0, 65535),)
