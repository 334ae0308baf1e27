"""Other features use these functions to create projects and to find out whom an object belongs to."""

from __future__ import annotations

import itertools
from typing import Final

from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import Customer, Project, find_customer, find_project
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# VMs are in this project unless a request names another one. It never has a customer.
DEFAULT_PROJECT: Final = "default"
# An SQL condition for the rows whose column ``project`` names a project of one customer. Its parameter is the ID.
OF_CUSTOMER: Final = "project IN (SELECT name FROM project WHERE customer = ?)"


def get_customer(db: Database, customer: str) -> Customer:
    """Return the customer with this ID. Raises NotFound ``customer-missing``."""
    row = find_customer(db, customer)
    if row is None:
        raise NotFound("customer-missing", phrase("there is no customer {name}", name=customer))
    return row


def get_project(db: Database, project: str) -> Project:
    """Return the project with this ID. Raises NotFound ``project-missing``."""
    row = find_project(db, project)
    if row is None:
        raise NotFound("project-missing", phrase("there is no project {name}", name=project))
    return row


def customer_of_project(db: Database, name: str) -> Customer | None:
    """Return the customer that owns the project with this name, or None."""
    sql = "SELECT customer.* FROM project JOIN customer ON customer.id = project.customer WHERE project.name = ?"
    return db.load_one(Customer, sql, (name,))


def customer_of_vm(db: Database, vm: str) -> Customer | None:
    """Return the customer that owns the VM with this ID, or None."""
    project = db.value("SELECT project FROM vm WHERE id = ?", (vm,))
    return None if project is None else customer_of_project(db, project)


@since(level=3)
def ensure_project(tx: Tx, name: str) -> None:
    """Create a project without a customer, unless there is one of this name. An empty name means no project."""
    if name and not tx.one("SELECT 1 FROM project WHERE name = ?", (name,)):
        insert_project(tx, name)


def project_for_stranger(db: Database, name: str) -> str:
    """Return the project for an object from elsewhere, whose project only has the same name as one of this cluster.

    That is the name itself, unless a customer or the holder of a grant would get the object that way.
    """
    names = itertools.chain([name], (f"imported{n or ''}-{name}"[:63] for n in itertools.count()))
    return next(candidate for candidate in names if not _has_own_users(db, candidate))


def _has_own_users(db: Database, project: str) -> bool:
    """Return whether a project belongs to a customer, or somebody has a grant in it."""
    has_grant = db.one("SELECT 1 FROM access_grant WHERE project = ? LIMIT 1", (project,))
    return bool(has_grant or customer_of_project(db, project))


def insert_project(tx: Tx, name: str, *, customer: str | None = None, notes: str = "") -> str:
    """Insert a project whose name is free, and return its ID."""
    project = tx.new_id()
    tx.insert(
        "project",
        id=project,
        created_index=tx.index,
        name=name,
        customer=customer,
        customer_since_index=tx.index,
        notes=notes,
        created_at_ms=tx.log_time_ms,
    )
    return project


def set_suspension(tx: Tx, customer: str, *, at_ms: int, reason: str) -> None:
    """Record since when and why a customer is suspended. ``at_ms`` is 0 to end the suspension."""
    tx.execute("UPDATE customer SET suspended_at_ms = ?, suspension_reason = ? WHERE id = ?", (at_ms, reason, customer))


def had_other_customer(db: Database, vm: str, customer: str | None, until_ms: int) -> bool:
    """Return whether the usage records show that a VM had a customer other than this one at or before a time."""
    sql = "SELECT 1 FROM usage_interval WHERE object = ? AND from_ms <= ? AND customer NOT IN ('', ?) LIMIT 1"
    return db.one(sql, (vm, until_ms, customer or "")) is not None
