"""Says which of the objects that all projects share a team may use.

The offers themselves are made in ``tenants/self_service``. A project has the offers to itself, those to its customer,
and those to everybody.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal, get_args

from girginosvm.features.cluster.safeguard.catalogue import SAFEGUARDS
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.visibility.row_filter import quote

SharedKind = Literal["plan", "image", "network", "destination", "pool", "device"]
SHARED_KINDS: Final[tuple[SharedKind, ...]] = get_args(SharedKind)
# The ID of a plan and of a device mapping is its name.
_OBJECTS: Final[dict[SharedKind, str]] = {
    "plan": "SELECT name AS id, name FROM main.plan",
    "image": "SELECT id, name, customer, origin FROM main.image",
    "network": "SELECT id, name, project FROM main.network",
    "destination": "SELECT id, name FROM main.destination",
    "pool": "SELECT id, name FROM main.pool",
    "device": "SELECT name AS id, name FROM device_mapping",
}
_MAX_NAMES: Final = 10
_CUSTOMERS: Final = "SELECT customer FROM main.project WHERE name IN ({projects})"
# Tables of feature level 5 are named without "main.", so that they read as empty below it.
_OFFERED: Final = f"""{{id}} IN (
  SELECT object FROM main.offer WHERE kind = '{{kind}}' AND (customer = '' OR customer IN ({_CUSTOMERS}))
  UNION ALL SELECT object FROM project_offer WHERE kind = '{{kind}}' AND project IN ({{projects}}))"""
_NEEDS_OFFERS: Final = f"""coalesce((SELECT is_on FROM safeguard WHERE name = 'team-offers'),
  (SELECT is_on FROM safeguard_default WHERE level = {SAFEGUARDS["team-offers"].level}), 0)"""


def needs_offers(db: Database) -> bool:
    """Return whether teams get only what is offered. Otherwise they get all objects without an owner."""
    return is_safeguard_on(db, "team-offers")


def usable(db: Database, kind: SharedKind, *projects: str) -> dict[str, str]:
    """Return the name by the ID of each object that a team may use in one of these projects, ordered by name."""
    condition = usable_condition(kind, ", ".join(map(quote, projects)))
    return db.mapping(f"SELECT id, name FROM ({_OBJECTS[kind]}) stored WHERE {condition} ORDER BY name, id")


def offered_to_customer(db: Database, kind: str, customer: str) -> list[str]:
    """Return the IDs of the objects that are offered to a customer: its own offers first, then the oldest."""
    sql = "SELECT object FROM offer WHERE customer IN ('', ?) AND kind = ? ORDER BY customer DESC, created_index, id"
    return list(dict.fromkeys(db.column(sql, (customer, kind))))


def short_list(names: Iterable[str]) -> str:
    """Return the first of these names as a text for a hint."""
    listed = list(names)
    return ", ".join([*listed[:_MAX_NAMES], *(["..."] if len(listed) > _MAX_NAMES else [])])


def listed_rows(reader: Reader, kind: SharedKind, sql: str) -> str:
    """Return a query for the rows of ``sql`` that the user of a reader may use."""
    if reader.row_filter is None:
        return sql
    condition = usable_condition(kind, ", ".join(map(quote, reader.row_filter.projects)))
    return f"SELECT * FROM ({sql}) stored WHERE {condition}"


def name_of_shared(db: Database, kind: SharedKind, object_id: str) -> str | None:
    """Return the name of an object, or None if it does not exist."""
    name: str | None = db.value(f"SELECT name FROM ({_OBJECTS[kind]}) WHERE id = ?", (object_id,))
    return name


def usable_condition(kind: SharedKind, projects: str, *, or_else: str = "false") -> str:
    """Return the SQL condition that the row ``stored`` is usable in one of ``projects``, a list of SQL literals.

    ``or_else`` takes the place of an offer, except for the objects of others and for the images of VMs.
    """
    offered = _OFFERED.format(
        id="stored.name" if kind in ("plan", "device") else "stored.id", kind=kind, projects=projects
    )
    is_open = f"(NOT {_NEEDS_OFFERS} OR {offered} OR {or_else})"
    if kind == "network":
        return f"(stored.project IN ({projects}) OR stored.project = '' AND {is_open})"
    if kind == "image":  # the image of a VM has that VM's data, so it always needs an offer
        return f"""(stored.customer = '' OR stored.customer IN ({_CUSTOMERS.format(projects=projects)}))
          AND iif(stored.origin GLOB 'vm:*', {offered}, {is_open})"""
    return is_open
