"""Offers: the plans, images, networks, pools, devices and backup destinations that tenants and teams may use."""

from typing import Final

from girginosvm.core.holdings import Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.features.tenants.self_service import offer_commands, offer_queries, offer_schema

_WITH_OBJECT: Final = Delete(where="object = ?1")

MANIFEST: Final = Feature(
    name="offer",
    actions=(offer_queries.ListOffers, offer_commands.AddOffers, offer_commands.RemoveOffers),
    schema=offer_schema.CHANGES,
    admin_permissions=("offer.change",),
    holdings=(
        Holding(
            "offer",
            image=_WITH_OBJECT,
            network=_WITH_OBJECT,
            pool=_WITH_OBJECT,
            destination=_WITH_OBJECT,
            customer=Delete(),
        ),
        Holding(
            "project_offer",
            image=_WITH_OBJECT,
            network=_WITH_OBJECT,
            pool=_WITH_OBJECT,
            destination=_WITH_OBJECT,
            project=Delete(),
        ),
    ),
    event_messages={
        "offer.added": "{kind} {name} is offered to all customers",
        "offer.added.customer": "{kind} {name} is offered to customer {customer}",
        "offer.added.project": "{kind} {name} is offered to project {project}",
        "offer.removed": "{kind} {name} is no longer offered to all customers",
        "offer.removed.customer": "{kind} {name} is no longer offered to customer {customer}",
        "offer.removed.project": "{kind} {name} is no longer offered to project {project}",
    },
)
