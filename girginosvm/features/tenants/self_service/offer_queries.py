"""Lists the offers."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.fields import field
from girginosvm.features.tenants.self_service.offer_service import OfferKind
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_OFFERS: Final = """
SELECT offer.id, offer.created_index, offer.kind, ifnull(customer.name, '') AS customer,
  coalesce(image.name, network.name, destination.name, pool.name, object) AS name
FROM offer LEFT JOIN customer ON customer.id = offer.customer LEFT JOIN image ON image.id = object
  LEFT JOIN network ON network.id = object LEFT JOIN destination ON destination.id = object
  LEFT JOIN pool ON pool.id = object
WHERE ?1 = '' OR offer.customer IN ('', ?1)"""


class Offer(msgspec.Struct, frozen=True, kw_only=True):
    """A plan, image, network, backup destination, pool or service. ``customer`` is empty for all customers."""

    id: str
    kind: OfferKind
    name: str
    customer: str


class Offers(msgspec.Struct, frozen=True):
    """A page of offers."""

    items: list[Offer]
    next: str
    applied_index: int


@action(
    "GET /v1/offers",
    cli="offer list",
    permission="offer.read",
    summary="List what tenants may choose from",
    response=Offers,
)
class ListOffers(ListQuery, frozen=True, kw_only=True):
    """The portal shows no other plans, images and networks."""

    customer: Annotated[str, field("Only what this customer is offered.", resource="customer", max_length=63)] = ""

    def fetch(self, reader: Reader) -> Offers:
        columns = {name: name for name in Offer.__struct_fields__}
        rows, cursor = fetch_page(reader, _OFFERS, columns, self, sql_params=(self.customer,))
        return Offers(msgspec.convert(rows, list[Offer]), cursor, reader.applied_index)
