"""Lists and shows customers and projects."""

from typing import Annotated, Final

from girginosvm.core.access import Role
from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import field
from girginosvm.features.access.customer.fields import CustomerRef, ProjectRef
from girginosvm.features.access.customer.records import Customer, Project, projects_of
from girginosvm.features.access.customer.responses import CustomerInfo, Customers, ProjectInfo, Projects
from girginosvm.features.access.customer.service import OF_CUSTOMER, get_customer, get_project
from girginosvm.features.access.vm_defaults.records import shown_defaults
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

_CUSTOMERS: Final = """SELECT *, iif(id IN (SELECT customer FROM customer_end), 'ending',
  iif(suspended_at_ms, 'suspended', 'active')) AS state,
  (SELECT count(*) FROM project p JOIN vm ON vm.project = p.name WHERE p.customer = customer.id) AS vms FROM customer"""
_CUSTOMER_COLUMNS: Final = {
    **{name: name for name in ("id", "name", "email", "state", "vms", "external_id", "self_service", "notes")},
    "created_at": "created_at_ms",
}
_PROJECTS: Final = """SELECT p.*, ifnull(c.name, '') AS customer_name,
  (SELECT count(*) FROM vm WHERE vm.project = p.name) AS vms FROM project p LEFT JOIN customer c ON c.id = p.customer"""
_PROJECT_COLUMNS: Final = {
    **{name: name for name in ("id", "name", "vms", "notes")},
    "customer": "customer_name",
    "created_at": "created_at_ms",
}


def describe_customer(db: Database, row: Customer) -> CustomerInfo:
    """Return a customer as the API shows it."""
    is_ending = db.one("SELECT 1 FROM customer_end WHERE customer = ?", (row.id,))
    return CustomerInfo(
        id=row.id,
        name=row.name,
        email=row.email,
        state="ending" if is_ending else "suspended" if row.is_suspended else "active",
        projects=tuple(project.name for project in projects_of(db, row.id)),
        vms=db.value(f"SELECT count(*) FROM vm WHERE {OF_CUSTOMER}", (row.id,)),
        external_id=row.external_id,
        self_service=row.self_service,
        require_second_factor=row.require_second_factor,
        suspended_at=rfc3339(row.suspended_at_ms) if row.is_suspended else None,
        suspension_reason=row.suspension_reason,
        notes=row.notes,
        created_at=rfc3339(row.created_at_ms),
    )


def describe_project(db: Database, row: Project) -> ProjectInfo:
    """Return a project as the API shows it."""

    def count(table: str) -> int:
        return int(db.value(f"SELECT count(*) FROM {table} WHERE project = ?", (row.name,)))

    return ProjectInfo(
        id=row.id,
        name=row.name,
        customer=get_customer(db, row.customer).name if row.customer else "",
        customer_id=row.customer or "",
        vms=count("vm"),
        networks=count("network"),
        retained_disks=count("disk_kept"),
        backups=count("vm_backup"),
        defaults=shown_defaults(db, "project", row.id),
        notes=row.notes,
        created_at=rfc3339(row.created_at_ms),
    )


@action(
    "GET /v1/customers",
    cli="customer list",
    permission="customer.read",
    summary="List customers",
    response=Customers,
    examples=("girginosvm customer list --filter state=suspended",),
)
class ListCustomers(ListQuery, frozen=True, kw_only=True):
    """A customer owns projects, and with them their VMs, networks, retained disks and backups."""

    def fetch(self, reader: Reader) -> Customers:
        rows, cursor = load_page(Customer, reader, _CUSTOMERS, _CUSTOMER_COLUMNS, self)
        return Customers([describe_customer(reader, row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/customers/{customer}",
    cli="customer show",
    permission="customer.read",
    summary="Show a customer",
    response=CustomerInfo,
    examples=("girginosvm customer show acme", "girginosvm customer show external:1042"),
)
class ShowCustomer(Query, frozen=True, kw_only=True):
    """For its VMs: `vm list --customer`."""

    etag_rows = (("customer", "id"),)
    customer: CustomerRef

    def fetch(self, reader: Reader) -> CustomerInfo:
        return describe_customer(reader, get_customer(reader, self.customer))


@action(
    "GET /v1/projects",
    cli="project list",
    permission="project.read",
    summary="List projects",
    response=Projects,
    examples=("girginosvm project list --customer acme",),
)
class ListProjects(ListQuery, frozen=True, kw_only=True):
    """A project is a group of VMs, networks, retained disks and backups. It has one customer, or none."""

    customer: Annotated[str, field("Only the projects of this customer.", resource="customer", max_length=127)] = ""

    def fetch(self, reader: Reader) -> Projects:
        sql, params = (f"{_PROJECTS} WHERE p.customer = ?", (self.customer,)) if self.customer else (_PROJECTS, ())
        if reader.role is Role.BILLING and not self.customer:
            sql += " WHERE p.customer IS NOT NULL"
        rows, cursor = load_page(Project, reader, sql, _PROJECT_COLUMNS, self, sql_params=params)
        return Projects([describe_project(reader, row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/projects/{project}",
    cli="project show",
    permission="project.read",
    summary="Show a project",
    response=ProjectInfo,
)
class ShowProject(Query, frozen=True, kw_only=True):
    """For its VMs: `vm list --filter project=NAME`."""

    etag_rows = (("project", "id"),)
    project: ProjectRef

    def fetch(self, reader: Reader) -> ProjectInfo:
        return describe_project(reader, get_project(reader, self.project))
