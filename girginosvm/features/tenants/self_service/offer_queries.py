"""Lists the offers."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.fields import field
from girginosvm.features.tenants.self_service.offer_service import OfferKind
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_OFFERS: Final = """
SELECT offer.id, offer.created_index, offer.kind, ifnull(customer.name, '') AS customer, offer.project,
  coalesce(image.name, network.name, destination.name, pool.name, object) AS name
FROM (SELECT id, created_index, kind, object, customer, '' AS project FROM offer
  UNION ALL SELECT id, created_index, kind, object, '', project FROM project_offer) offer
  LEFT JOIN customer ON customer.id = offer.customer LEFT JOIN image ON image.id = object
  LEFT JOIN network ON network.id = object LEFT JOIN destination ON destination.id = object
  LEFT JOIN pool ON pool.id = object
WHERE (?1 = '' OR offer.project = '' AND offer.customer IN ('', ?1))
  AND (?2 = '' OR EXISTS (SELECT 1 FROM project p WHERE p.id = ?2
    AND offer.project IN ('', p.name) AND offer.customer IN ('', p.customer)))"""


class Offer(msgspec.Struct, frozen=True, kw_only=True):
    """A plan, image, network, backup destination, pool, device or service. Without ``customer`` and ``project`` it is
    offered to all customers and projects."""

    id: str
    kind: OfferKind
    name: str
    customer: str
    project: str = ""


class Offers(msgspec.Struct, frozen=True):
    """A page of offers."""

    items: list[Offer]
    next: str
    applied_index: int


@action(
    "GET /v1/offers",
    cli="offer list",
    permission="offer.read",
    summary="List what tenants and teams may use",
    response=Offers,
)
class ListOffers(ListQuery, frozen=True, kw_only=True):
    """The portal shows no other plans, images and networks. Teams are limited to the offers only if the safeguard
    `team-offers` is on.
    """

    customer: Annotated[str, field("Only what this customer is offered.", resource="customer", max_length=63)] = ""
    project: Annotated[str, field("Only what this project is offered.", resource="project", max_length=63)] = ""

    def fetch(self, reader: Reader) -> Offers:
        columns = {name: name for name in Offer.__struct_fields__}
        rows, cursor = fetch_page(reader, _OFFERS, columns, self, sql_params=(self.customer, self.project))
        return Offers(msgspec.convert(rows, list[Offer]), cursor, reader.applied_index)
