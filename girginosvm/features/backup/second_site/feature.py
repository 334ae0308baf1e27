"""The manifest of the feature ``second_site``."""

from typing import Any, Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.backup.second_site import commands, queries, schema, steps


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.second_site.handlers import HANDLERS  # only the agent needs them

    return HANDLERS


MANIFEST: Final = Feature(
    name="second_site",
    actions=(
        queries.ListSecondSites,
        queries.ListSiteVms,
        queries.ListOriginals,
        commands.SetSecondSite,
        commands.RemoveSecondSite,
        steps.ContinueSecondSite,
    ),
    schema=schema.CHANGES,
    holdings=(Holding("second_site", destination=Delete()),),
    admin_permissions=("secondsite.change",),
    reconcilers=steps.SITE_STEPS.reconcilers,
    handlers=_handlers,
    event_messages={
        "backup.site-set": "this cluster is a second site for destination {name}; its settings were stored",
        "backup.site-removed": "this cluster is no longer a second site for destination {name}",
    },
)
