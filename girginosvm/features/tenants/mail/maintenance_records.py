"""The rows of planned maintenance, and whom it concerns.

That of a node concerns the VMs that are on it now. So a customer whose VM arrives later is notified, too.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.state.records import Database, Record

_CONCERNED: Final = """SELECT t.maintenance, vm.id, vm.name, p.customer FROM maintenance_node t
  JOIN vm ON vm.node = t.node JOIN project p ON p.name = vm.project WHERE vm.doomed = '' AND {0}
UNION SELECT t.maintenance, vm.id, vm.name, p.customer FROM maintenance_vm t
  JOIN vm ON vm.id = t.vm JOIN project p ON p.name = vm.project WHERE vm.doomed = '' AND {0}"""
_CUSTOMERS: Final = f"""SELECT DISTINCT customer FROM
  ({_CONCERNED.format("t.maintenance = ?1 AND p.customer IS NOT NULL")})"""


class StoredMaintenance(Record, frozen=True, kw_only=True):
    """A time window with the operator's text. Each change raises ``revision``."""

    id: str
    starts_at_ms: int
    ends_at_ms: int
    text: str
    text_tr: str
    is_cancelled: bool
    revision: int


def find_maintenance(db: Database, maintenance: str) -> StoredMaintenance | None:
    """Return the maintenance with this ID, or None."""
    return db.load_one(StoredMaintenance, "SELECT * FROM maintenance WHERE id = ?", (maintenance,))


def find_id(db: Database, text: str) -> str | None:
    """Return the ID of a maintenance if it exists."""
    return text if find_maintenance(db, text) else None


def get_maintenance(db: Database, maintenance: str) -> StoredMaintenance:
    """Return the maintenance with this ID. Raises NotFound ``maintenance-missing``."""
    row = find_maintenance(db, maintenance)
    if row is None:
        detail = phrase("{resource} {value} does not exist", resource="maintenance", value=repr(maintenance))
        raise NotFound("maintenance-missing", detail)
    return row


def not_ended(db: Database, now_ms: int) -> list[StoredMaintenance]:
    """Return all maintenance whose window has not ended, also if it was cancelled. The earliest comes first."""
    sql = "SELECT * FROM maintenance WHERE ends_at_ms > ? ORDER BY starts_at_ms, id"
    return db.load(StoredMaintenance, sql, (now_ms,))


def vms_of(db: Database, customer: str, maintenance: str) -> list[str]:
    """Return the names of a customer's VMs that a maintenance concerns."""
    concerned = _CONCERNED.format("p.customer = ?1 AND t.maintenance = ?2")
    return db.column(f"SELECT name FROM ({concerned}) ORDER BY name, id", (customer, maintenance))


def vms_by_maintenance(db: Database, customer: str, now_ms: int) -> dict[str, list[str]]:
    """Return the names of a customer's VMs for each maintenance that is planned or running."""
    is_open = "t.maintenance IN (SELECT id FROM maintenance WHERE ends_at_ms > ?2 AND NOT is_cancelled)"
    sql = f"SELECT * FROM ({_CONCERNED.format(f'p.customer = ?1 AND {is_open}')}) ORDER BY name, id, maintenance"
    names: dict[str, list[str]] = {}
    for row in db.all(sql, (customer, now_ms)):
        names.setdefault(row["maintenance"], []).append(row["name"])
    return names


def count_customers(db: Database, maintenance: str) -> int:
    """Return the number of customers whose VMs a maintenance concerns."""
    return int(db.value(f"SELECT count(*) FROM ({_CUSTOMERS})", (maintenance,)))


def customers_to_tell(db: Database, row: StoredMaintenance, limit: int) -> list[str]:
    """Return customers who do not know the present revision. Only those who know another learn of a cancellation."""
    told = "SELECT customer FROM maintenance_told WHERE maintenance = ?1"
    sql = f"SELECT customer FROM ({told if row.is_cancelled else _CUSTOMERS}) EXCEPT {told} AND revision = ?2"
    return db.column(f"{sql} ORDER BY 1 LIMIT ?3", (row.id, row.revision, limit))
