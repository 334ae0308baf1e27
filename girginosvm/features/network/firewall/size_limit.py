"""The size of a firewall after its groups and names are expanded, and the limit for it.

The limit applies to changes that make a firewall larger. One that is over it stays in force, and `doctor` names it.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cache
from typing import Final

from girginosvm.core.errors import Invalid
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.firewall.records import StoredFirewall, group_named
from girginosvm.features.network.firewall.rules import GROUP_PREFIX, OWN_NETWORK, FirewallPolicy, FirewallRule, invalid
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

MAX_ENTRIES: Final = 20_000
# A name counts as at least this many addresses: a group and a network can grow after the rule is set.
_MIN_ENTRIES_OF_NAME: Final = 100
_MEMBER_ADDRESSES: Final = """
SELECT ifnull(sum((SELECT count(*) FROM lease WHERE lease.mac = vm_nic.mac)
  + (SELECT count(*) FROM lease6 WHERE lease6.mac = vm_nic.mac)), 0)
FROM security_group_use u JOIN vm_nic ON vm_nic.vm = u.vm WHERE u.name = ? AND is_member"""
_FIREWALLS: Final = "SELECT firewall.*, name FROM firewall JOIN vm ON vm.id = firewall.vm ORDER BY name, id"


class _NamedFirewall(StoredFirewall, frozen=True, kw_only=True):
    name: str


class _Sizes:
    """Counts entries in one state of the database: each port range, and each address of each different list."""

    def __init__(self, db: Database) -> None:
        self._db = db
        self.of_group = cache(self._of_group)
        self._of_name = cache(self._count_name)

    def of_policy(self, policy: FirewallPolicy) -> int:
        return self.of_rules(policy.rules) + sum(map(self.of_group, policy.groups))

    def of_rules(self, rules: Iterable[FirewallRule]) -> int:
        size, lists = 0, {}
        for rule in rules:
            size += rule.ports.count(",") + 1
            lists[rule.source or rule.destination] = rule
        for rule in lists.values():
            size += sum(
                self._of_name(text) if text.startswith((GROUP_PREFIX, OWN_NETWORK)) else 1
                for text in dict.fromkeys(rule.remote)
            )
        return size

    def _of_group(self, name: str) -> int:
        group = group_named(self._db, name)
        return self.of_rules(group.rules) if group else 0

    def _count_name(self, text: str) -> int:
        count: int = 0 if text == OWN_NETWORK else self._db.value(_MEMBER_ADDRESSES, (text.removeprefix(GROUP_PREFIX),))
        return max(count, _MIN_ENTRIES_OF_NAME)


@since(level=3)
def require_room_in_firewall(tx: Tx, vm_name: str, before: FirewallPolicy, after: FirewallPolicy) -> None:
    """Raise Invalid if the firewall of a VM would grow beyond the limit."""
    sizes = _Sizes(tx)
    size = sizes.of_policy(after)
    if size > MAX_ENTRIES and size > sizes.of_policy(before):
        raise _too_large(vm_name, size)


@since(level=3)
def require_room_in_group(tx: Tx, name: str, rules: tuple[FirewallRule, ...]) -> None:
    """Raise Invalid if new rules would let a security group or the firewall of a member grow beyond the limit."""
    sizes = _Sizes(tx)
    size = sizes.of_rules(rules)
    growth = size - sizes.of_group(name)
    if growth <= 0:
        return
    if size > MAX_ENTRIES:
        reason = phrase(
            "security group {name} would have {size} addresses and ports, and the limit is {limit}; "
            "combine addresses into networks, or remove rules",
            name=name,
            size=size,
            limit=MAX_ENTRIES,
        )
        raise invalid("/rules", reason)
    firewalls = tx.load(
        _NamedFirewall,
        "SELECT firewall.*, name FROM firewall JOIN vm ON vm.id = firewall.vm "
        "WHERE id IN (SELECT vm FROM security_group_use WHERE name = ?) ORDER BY firewall.vm",
        (name,),
    )
    for firewall in firewalls:
        for policy in (firewall.policy, firewall.previous):
            if name in policy.groups:
                total = sizes.of_policy(policy) + growth * policy.groups.count(name)
                if total > MAX_ENTRIES:
                    raise _too_large(firewall.name, total)


def oversized_firewalls(db: Database) -> tuple[tuple[str, int], ...]:
    """Return name and size of each VM whose firewall is over the limit."""
    sizes = _Sizes(db)
    size_of = cache(sizes.of_policy)
    firewalls = db.load(_NamedFirewall, _FIREWALLS)
    return tuple((firewall.name, size) for firewall in firewalls if (size := size_of(firewall.policy)) > MAX_ENTRIES)


def _too_large(vm_name: str, size: int) -> Invalid:
    reason = phrase(
        "the firewall of VM {name} would have {size} addresses and ports with its groups, and the limit is {limit}; "
        "combine addresses into networks, or remove rules",
        name=vm_name,
        size=size,
        limit=MAX_ENTRIES,
    )
    return invalid("/rules", reason)
