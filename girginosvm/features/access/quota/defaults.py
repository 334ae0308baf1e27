"""The quota that each new customer gets."""

from __future__ import annotations

from girginosvm.features.access.quota.records import Resource
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def default_limits(db: Database) -> dict[Resource, int]:
    """Return the limits of a new customer. A resource that is missing has none."""
    return db.mapping("SELECT resource, maximum FROM default_quota ORDER BY resource")


def give_default_quota(tx: Tx, customer: str) -> None:
    """Give a customer that was just created the default limits."""
    for resource, maximum in default_limits(tx).items():
        tx.insert("quota", customer=customer, project="", resource=resource, used=0, maximum=maximum)
