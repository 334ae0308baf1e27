"""Says which ports the tenants of a customer may forward, and finds free ones among them."""

from __future__ import annotations

from collections.abc import Iterator

from girginosvm.features.network.ipam.port_forward_ports import forwards_of, overlapping, ports_of_nodes
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record


class StoredOffer(Record, frozen=True, kw_only=True):
    """Tenants may forward ``per_vm`` of these ports to each VM. Their clients connect to ``address``."""

    first_port: int
    last_port: int
    per_vm: int
    address: str


def find_offer(db: Database, customer: str) -> StoredOffer | None:
    """Return the offer to this customer, or else that to all customers."""
    sql = "SELECT * FROM port_offer WHERE customer IN ('', ?) ORDER BY customer DESC LIMIT 1"
    return db.load_one(StoredOffer, sql, (customer,))


def used_ports(db: Database, vm: str) -> int:
    """Return how many ports tenants have forwarded to a VM. Those that an operator has forwarded do not count."""
    return sum(forward.count for forward in forwards_of(db, vm) if forward.by_tenant)


def free_ports(reader: Reader, offer: StoredOffer, protocol: str, count: int) -> Iterator[int]:
    """Yield each port of an offer at which ``count`` free ports begin, the lowest first."""
    forwards = overlapping(reader, protocol, offer.first_port, offer.last_port)
    end = offer.last_port + 1
    start = offer.first_port
    for first, last in sorted(
        [*ports_of_nodes(reader), *((each.port, each.last_port) for each in forwards), (end, end)]
    ):
        yield from range(start, min(first, end) - count + 1)
        start = max(start, last + 1)
