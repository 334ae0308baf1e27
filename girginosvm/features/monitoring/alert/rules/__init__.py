"""All rules. To add one, write a ``Rule`` and list it in its module; that needs no feature level."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.features.monitoring.alert.lifecycle import RuleSettings
from girginosvm.features.monitoring.alert.rules import (
    backup_gaps,
    backups,
    channels,
    databases,
    destinations,
    drills,
    findings,
    licences,
    load,
    nodes,
    packages,
    placement,
    portal,
    quotas,
    racks,
    second_sites,
    shared_pools,
    storage,
    updates,
    vms,
)
from girginosvm.features.monitoring.alert.rules.rule import Rule
from girginosvm.state.records import Database

_MODULES: Final = (
    *(nodes, databases, racks, findings, storage, shared_pools, vms, drills, packages, placement),
    *(updates, licences, portal, backups, backup_gaps, destinations, second_sites, channels, quotas, load),
)
RULES: Final = {rule.name: rule for module in _MODULES for rule in module.RULES}


def find_name(db: Database, text: str) -> str | None:
    """Return the name of the rule that a user means, or None."""
    name = text.strip().lower().replace("_", "-")
    return name if name in RULES else None


def settings_of(db: Database, rule: Rule) -> RuleSettings:
    """Return the defaults of a rule, with what users have changed."""
    row = db.one("SELECT enabled, delay_ms, severity FROM alert_rule WHERE name = ?", (rule.name,))
    if row is None:
        return rule.defaults
    changed = {name: value for name, value in row.items() if value is not None}
    return msgspec.convert(msgspec.structs.asdict(rule.defaults) | changed, RuleSettings, strict=False)
