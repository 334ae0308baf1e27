"""The manifest of the feature ``quota``."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.access.quota import commands, queries, schema

MANIFEST: Final = Feature(
    name="quota",
    actions=(
        queries.ShowQuota,
        queries.ShowCustomerQuota,
        queries.ListQuotas,
        queries.ShowDefaultQuota,
        commands.SetDefaultQuota,
        commands.SetQuota,
        commands.SetCustomerQuota,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("quota", customer=Delete(), project=Delete()),),
    event_messages={
        "quota.changed.customer": "the quota of customer {name} was changed: {limits}",
        "quota.changed.default": "the quota for new customers was changed: {limits}",
        "quota.changed.project": "the quota of project {name} was changed: {limits}",
    },
)
