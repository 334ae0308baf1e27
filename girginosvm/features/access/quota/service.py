"""Reads quotas, adds to what their owners use, and refuses a request that would exceed one."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Final, Literal

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import ResourceExhausted
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import customer_of_project, get_customer
from girginosvm.features.access.quota.records import (
    RESOURCES,
    Owner,
    Resource,
    describe_resource,
    format_amount,
    unit_of,
)
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

# Commands with these permissions repair or protect what exists, so no quota may stand in their way.
_NEVER_REFUSED: Final = frozenset({"cluster", "ha", "membership", "node", "operation", "restore", "vm.migrate"})
_ADD_USE: Final = """INSERT INTO quota (customer, project, resource, used) VALUES (?, ?, ?, ?)
  ON CONFLICT DO UPDATE SET used = used + excluded.used"""


class QuotaLine(msgspec.Struct, frozen=True, kw_only=True):
    """The limit and the use of one resource. ``limit`` and ``free`` are null if there is no limit."""

    resource: Resource
    unit: Literal["count", "bytes"]
    limit: int | None
    used: int
    free: int | None


def to_line(resource: Resource, used: int, limit: int | None) -> QuotaLine:
    """Return the line for a resource. Nothing is free if the limit is below the use."""
    free = None if limit is None else max(0, limit - used)
    return QuotaLine(resource=resource, unit=unit_of(resource), limit=limit, used=used, free=free)


def quota_of(db: Database, owner: Owner) -> list[QuotaLine]:
    """Return a line for each resource, also for those without a limit."""
    rows = db.all("SELECT * FROM quota WHERE customer = ? AND project = ? ORDER BY resource", owner)
    stored = {row["resource"]: (row["used"], row["maximum"]) for row in rows}
    return shown_lines(to_line(resource, *stored.get(resource, (0, None))) for resource in RESOURCES)


def shown_lines(lines: Iterable[QuotaLine]) -> list[QuotaLine]:
    """Leave host devices out unless they are used or limited. Few owners have any, and old answers had no such line."""
    return [line for line in lines if line.resource != "devices" or line.used or line.limit is not None]


def customer_quota(db: Database, customer: str) -> list[QuotaLine]:
    """Return the limits of the customer with this ID, and what all of its projects use."""
    return quota_of(db, Owner(customer=customer))


def describe_owner(db: Database, owner: Owner) -> Message:
    """Return the words for an owner in a sentence: ``customer acme``."""
    if owner.customer:
        return phrase("customer {name}", name=get_customer(db, owner.customer).name)
    return phrase("project {name}", name=owner.project)


def change_use(tx: Tx, command: Command, changes: Mapping[tuple[Owner, Resource], int]) -> None:
    """Add what a command has added or freed. Raises ResourceExhausted ``quota-exceeded``.

    Only growth is refused, so an owner above its limit can still shrink, and change other resources.
    """
    for (owner, resource), added in sorted(changes.items(), key=_in_order_of_checks):
        if added:
            key = (*owner, resource)
            tx.execute(_ADD_USE, (*key, added))
            (row,) = tx.all("SELECT used, maximum FROM quota WHERE customer = ? AND project = ? AND resource = ?", key)
            used, limit = row["used"], row["maximum"]
            if added > 0 and limit is not None and used > limit and is_held_by_quotas(type(command)):
                raise _exceeded(tx, owner, to_line(resource, used - added, limit), added)


def require_room(db: Database, project: str, needs: Mapping[Resource, int]) -> None:
    """Raise the ``quota-exceeded`` that adding these amounts to a project would cause. Nothing is changed."""
    customer = customer_of_project(db, project)
    for owner in (Owner(project=project), *([Owner(customer=customer.id)] if customer else [])):
        for line in quota_of(db, owner):
            if line.free is not None and needs.get(line.resource, 0) > line.free:
                raise _exceeded(db, owner, line, needs[line.resource])


def _in_order_of_checks(change: tuple[tuple[Owner, Resource], int]) -> tuple[Owner, int]:
    (owner, resource), _ = change
    return owner, RESOURCES.index(resource)


def is_held_by_quotas(kind: type[Command]) -> bool:
    """Return whether quotas apply to a command. The report of a node only records what has happened already."""
    action = kind.action
    # An import is the request of a user, to which a node has added the description of its source.
    is_report = action.permission.endswith(".report") and action.resource != "import"
    return not is_report and _NEVER_REFUSED.isdisjoint((action.permission, action.resource))


def _exceeded(db: Database, owner: Owner, line: QuotaLine, added: int) -> ResourceExhausted:
    detail = phrase(
        "the quota of {owner} for {resource} is {limit}; {used} in use, and this request needs {added} more",
        owner=describe_owner(db, owner),
        resource=describe_resource(line.resource),
        limit=format_amount(line.resource, line.limit or 0),
        used=format_amount(line.resource, line.used),
        added=format_amount(line.resource, added),
    )
    hint = phrase("delete what is no longer needed, or have the quota raised")
    return ResourceExhausted("quota-exceeded", detail, hint=hint)
