"""Lists the offers of ports."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_OFFERS: Final = """
SELECT o.id, o.created_index, ifnull(customer.name, '') AS customer, first_port, last_port, per_vm, address
FROM port_offer o LEFT JOIN customer ON customer.id = o.customer"""


class PortOffer(msgspec.Struct, frozen=True, kw_only=True):
    """Tenants may forward ``per_vm`` of these ports to each VM. ``customer`` is empty for all customers."""

    id: str
    customer: str
    first_port: int
    last_port: int
    per_vm: int
    address: str


class PortOffers(msgspec.Struct, frozen=True):
    """A page of offers of ports."""

    items: list[PortOffer]
    next: str
    applied_index: int


@action(
    "GET /v1/port-offers",
    cli="offer ports list",
    permission="offer.read",
    summary="List the ports that tenants may forward",
    response=PortOffers,
)
class ListPortOffers(ListQuery, frozen=True, kw_only=True):
    """`net forward list` shows which of them are in use."""

    def fetch(self, reader: Reader) -> PortOffers:
        rows, cursor = fetch_page(reader, _OFFERS, {name: name for name in PortOffer.__struct_fields__}, self)
        return PortOffers(msgspec.convert(rows, list[PortOffer]), cursor, reader.applied_index)
