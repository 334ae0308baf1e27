"""The rows of customers and projects as records, and the functions that load them."""

from __future__ import annotations

from typing import Final

from girginosvm.state.records import Database, Record
from girginosvm.state.sqlite import Row

# A condition for rows with the column ``project``, which has the name of a project.
IS_OF_CUSTOMER: Final = "EXISTS (SELECT 1 FROM project p WHERE p.name = project AND p.customer IS NOT NULL)"
# The same for the projects in which tenants or teams choose the names of VMs. ``default`` is always the operator's.
IS_NAMED_BY_OTHERS: Final = f"""({IS_OF_CUSTOMER}
  OR project <> 'default' AND EXISTS (SELECT 1 FROM (SELECT project AS granted, role FROM access_grant)
    WHERE granted = project AND role <> 'viewer'))"""


def meant_by_name(vms: list[Row]) -> list[Row]:
    """Return those of the VMs with one name that this name means without a project. Several make it ambiguous.

    The operator's VM goes before that of a customer, and the VM in ``default`` before that of a team. No other project
    goes before a team's, which may be the operator's own with a token for a script.
    Each row has ``project``, ``is_own`` (not ``IS_NAMED_BY_OTHERS``) and ``is_sold`` (``IS_OF_CUSTOMER``).
    """
    own = [vm for vm in vms if vm["is_own"]]
    has_no_team = all(vm["is_own"] or vm["is_sold"] for vm in vms)
    return own if own and (has_no_team or any(vm["project"] == "default" for vm in own)) else vms


class Customer(Record, frozen=True, kw_only=True):
    """A company or person that owns projects."""

    id: str
    name: str
    email: str
    external_id: str  # its ID in a billing system, or empty
    notes: str
    self_service: bool  # its tenants may create and delete VMs
    require_second_factor: bool  # of its tenants
    suspended_at_ms: int  # 0 unless it is suspended
    suspension_reason: str
    created_at_ms: int

    @property
    def is_suspended(self) -> bool:
        """Whether its VMs are kept off, and its tenants can only read."""
        return self.suspended_at_ms > 0


class Project(Record, frozen=True, kw_only=True):
    """A group of VMs, networks, retained disks and backups. They belong to its customer, if it has one."""

    id: str
    name: str
    customer: str | None
    customer_since_index: int  # the log entry that gave it to this customer
    notes: str
    created_at_ms: int


def find_customer(db: Database, customer: str) -> Customer | None:
    """Return the customer with this ID, or None."""
    return db.load_one(Customer, "SELECT * FROM customer WHERE id = ?", (customer,))


def find_project(db: Database, project: str) -> Project | None:
    """Return the project with this ID, or None."""
    return db.load_one(Project, "SELECT * FROM project WHERE id = ?", (project,))


def project_named(db: Database, name: str) -> Project | None:
    """Return the project with exactly this name, or None."""
    return db.load_one(Project, "SELECT * FROM project WHERE name = ?", (name,))


def projects_of(db: Database, customer: str) -> list[Project]:
    """Return the projects of a customer, the oldest first."""
    return db.load(Project, "SELECT * FROM project WHERE customer = ? ORDER BY created_index, id", (customer,))


def resolve_customer(db: Database, text: str) -> str | None:
    """Return the ID of the customer that has this ID or name, or the external ID after ``external:``."""
    text = text.strip()
    if text.startswith("external:"):
        sql = "SELECT id FROM customer WHERE external_id = ? AND external_id <> ''"
        found: str | None = db.value(sql, (text.removeprefix("external:"),))
        return found
    by_id: str | None = db.value("SELECT id FROM customer WHERE id = ?", (text,))
    return by_id or db.value("SELECT id FROM customer WHERE name = ?", (text.lower(),))


def resolve_project(db: Database, text: str) -> str | None:
    """Return the ID of the project that has this ID or name. Names from earlier releases may have capital letters."""
    project = find_project(db, text) or project_named(db, text) or project_named(db, text.strip().lower())
    return project.id if project else None
