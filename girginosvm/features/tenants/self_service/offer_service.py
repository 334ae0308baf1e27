"""Says what the tenants of a customer may choose from. ``access/grant/offered.py`` says that for teams."""

from __future__ import annotations

from typing import Final, Literal, get_args

from girginosvm.features.access.grant.offered import name_of_shared, offered_to_customer
from girginosvm.features.access.portal.service import has_strict_contracts
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# The ID of a plan, a device mapping and a service is its name.
OfferKind = Literal["plan", "image", "network", "destination", "pool", "service", "device"]
Service = Literal["vpc-gateway"]
KINDS: Final[tuple[OfferKind, ...]] = get_args(OfferKind)


def offered(db: Database, kind: OfferKind, customer: str) -> list[str]:
    """Return the IDs of the objects that are offered to this customer: its own offers first, then the oldest."""
    return offered_to_customer(db, kind, customer)


def is_offered(db: Database, kind: OfferKind, object_id: str, customer: str) -> bool:
    """Return whether the tenants of this customer may choose an object."""
    sql = "SELECT 1 FROM offer WHERE kind = ? AND object = ? AND customer IN ('', ?) LIMIT 1"
    return db.one(sql, (kind, object_id, customer)) is not None


def name_of(db: Database, kind: OfferKind, object_id: str) -> str | None:
    """Return the name of an object that can be offered, or None if it does not exist."""
    return object_id if kind == "service" else name_of_shared(db, kind, object_id)


def offers_gateways(db: Reader | Tx, customer: str) -> bool:
    """Return whether the tenants of this customer may create VPCs with a way to the internet."""
    return not has_strict_contracts(db) or is_offered(db, "service", "vpc-gateway", customer)
