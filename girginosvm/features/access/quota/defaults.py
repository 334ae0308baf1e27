"""The quota that each new customer gets."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB, MIB
from girginosvm.features.access.quota.records import Resource, format_amount
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


def default_limits(db: Database) -> dict[Resource, int]:
    """Return the limits of a new customer. A resource that is missing has none."""
    return db.mapping("SELECT resource, maximum FROM default_quota ORDER BY resource")


def default_warnings(db: Database) -> tuple[str, ...]:
    """Return a warning if the default quota has room for no plan. A limit of 0 is meant to allow nothing."""
    sized = ("vcpu", "memory", "disk")
    limits = {resource: limit for resource, limit in default_limits(db).items() if resource in sized and limit}
    plans = db.all(f"SELECT vcpu, memory_mb * {MIB} AS memory, disk_gb * {GIB} AS disk FROM plan ORDER BY name")
    if not plans or any(all(plan[resource] <= limit for resource, limit in limits.items()) for plan in plans):
        return ()
    sizes = ", ".join(f"{resource} {format_amount(resource, limit)}" for resource, limit in limits.items())
    return (f"No plan fits into this quota ({sizes}), so a new customer cannot get a VM of any plan.",)


def give_default_quota(tx: Tx, customer: str) -> None:
    """Give a customer that was just created the default limits."""
    for resource, maximum in default_limits(tx).items():
        tx.insert("quota", customer=customer, project="", resource=resource, used=0, maximum=maximum)
