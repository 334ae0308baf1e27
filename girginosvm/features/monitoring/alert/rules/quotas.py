"""The rule about quotas. Providers of fixed plans sell quotas that are always full, so it is off by default."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.quota.records import Owner, describe_resource, format_amount
from girginosvm.features.access.quota.service import describe_owner
from girginosvm.features.monitoring.alert.lifecycle import Cause
from girginosvm.features.monitoring.alert.rules.rule import Rule, Situation, command

_NEARLY_USED: Final = """SELECT q.*, ifnull(c.id, p.id) AS id, ifnull(c.name, p.name) AS name FROM quota q
  LEFT JOIN customer c ON c.id = q.customer LEFT JOIN project p ON p.name = q.project
  WHERE used > 0 AND used * 10 >= maximum * 9 ORDER BY name, id, resource"""


def _nearly_used(situation: Situation) -> Iterator[Cause]:
    for row in situation.db.all(_NEARLY_USED):
        kind, resource = "customer" if row["customer"] else "project", row["resource"]
        message = phrase(
            "the quota of {owner} for {resource} is {limit}; {used} in use",
            owner=describe_owner(situation.db, Owner(row["customer"], row["project"])),
            resource=describe_resource(resource),
            limit=format_amount(resource, row["maximum"]),
            used=format_amount(resource, row["used"]),
        )
        advice = command(f"girginosvm quota show --{kind} {row['name']}")
        yield Cause(resource=kind, object=row["id"], name=row["name"], message=message, advice=advice)


RULES: Final = (
    Rule(
        name="quota-nearly-used",
        description=phrase("a customer or project uses at least 90 percent of a quota"),
        severity="warning",
        delay_s=600,
        find=_nearly_used,
        overview='girginosvm quota show --all --filter "used_percent>=90"',
        interval_s=60,
        limit=10,
        is_enabled=False,
    ),
)
