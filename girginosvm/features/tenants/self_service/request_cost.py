"""Estimates and limits the work that a tenant's firewall or user-data causes, before that work is done."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from girginosvm.core.errors import Forbidden
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.features.network.firewall.rules import FirewallRule, count_entries, invalid
from girginosvm.state.reader import Reader

MAX_RULES: Final = 100
MAX_ENTRIES: Final = 500
# The highest cost beside that of the body. It leaves room in the total limit for customers who change little.
_MAX_COST: Final = 300
_ENTRIES_PER_COST: Final = 5
# Each key and value of YAML comes with one of these characters.
_YAML_SEPARATORS: Final = "\n,:-?[{"
_SEPARATORS_PER_COST: Final = 15


def firewall_cost(rules: Sequence[FirewallRule]) -> int:
    """Return the cost of checking these rules, and of putting them in force."""
    entries = count_entries(rules, stop_at=_MAX_COST * _ENTRIES_PER_COST)
    return min(_MAX_COST, (len(rules) + entries) // _ENTRIES_PER_COST)


def user_data_cost(text: str) -> int:
    """Return the cost of checking user-data. A script is not parsed, and base64 or MIME can hide a gzip file."""
    start = text.lstrip("\ufeff \t\r\n")
    if not start or start.startswith("#!"):
        return 0
    if not start.startswith("#"):
        return _MAX_COST
    return min(_MAX_COST, sum(map(text.count, _YAML_SEPARATORS)) // _SEPARATORS_PER_COST)


def require_self_service(reader: Reader, customer: str) -> None:
    """Raise Forbidden for a customer who may create no VM. The command does so only after parsing its user-data."""
    if not get_customer(reader, customer).self_service:
        raise Forbidden("provider-only", phrase("VMs are created, resized and deleted by your provider"))


def require_small_firewall(reader: Reader, rules: Sequence[FirewallRule], present: Sequence[FirewallRule]) -> None:
    """Raise Invalid for too many rules or entries. A firewall that is larger already can be changed, but not grow."""
    if not has_strict_contracts(reader):
        return
    limit = max(MAX_ENTRIES, count_entries(present))
    if len(rules) > max(MAX_RULES, len(present)) or count_entries(rules, stop_at=limit) > limit:
        reason = phrase(
            "a firewall can have {rules} rules with {entries} addresses and ports in all; combine addresses into "
            "networks, or remove rules",
            rules=MAX_RULES,
            entries=MAX_ENTRIES,
        )
        raise invalid("/rules", reason)
