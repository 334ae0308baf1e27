"""Shows the quota of a customer or project, and lists all limits."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import Invalid, field_error
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer, get_project
from girginosvm.features.access.quota.defaults import default_limits
from girginosvm.features.access.quota.records import RESOURCES, Owner, Resource, unit_of
from girginosvm.features.access.quota.service import QuotaLine, quota_of, shown_lines, to_line
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database

OptionalCustomer = Annotated[str, field("Customer, by name, ID or external:ID.", resource="customer", max_length=127)]
OptionalProject = Annotated[str, field("Project, by name or ID.", resource="project", max_length=63)]

_LIMITS: Final = """SELECT q.customer || q.project || '/' || resource AS id, ifnull(c.created_index, p.created_index)
  AS created_index, ifnull(c.name, '') AS customer, q.project, resource, maximum, used, max(0, maximum - used) AS free,
  iif(maximum, used * 100 / maximum, 100) AS used_percent
  FROM quota q LEFT JOIN project p ON p.name = q.project
  LEFT JOIN customer c ON c.id = ifnull(p.customer, q.customer) WHERE maximum IS NOT NULL"""
_COLUMNS: Final = {
    **{name: name for name in ("customer", "project", "resource", "used", "free", "used_percent")},
    "limit": "maximum",
}


class Quota(msgspec.Struct, frozen=True):
    """The limits and the use of a customer or of a project, with an item for each resource."""

    items: list[QuotaLine]


class QuotaLimit(msgspec.Struct, frozen=True, kw_only=True):
    """One limit. ``project`` is empty if it is for all projects of the customer."""

    customer: str
    project: str
    resource: Resource
    unit: Literal["count", "bytes"]
    limit: int
    used: int
    free: int
    used_percent: int


class QuotaLimits(msgspec.Struct, frozen=True):
    """A page of limits."""

    items: list[QuotaLimit]
    next: str
    applied_index: int


def find_owner(db: Database, customer: str, project: str) -> Owner:
    """Return the project if a request names one, otherwise its customer. Raises Invalid if it names neither."""
    if project:
        row = get_project(db, project)
        if customer not in ("", row.customer):
            name = get_customer(db, customer).name
            detail = phrase("project {project} does not belong to customer {name}", project=row.name, name=name)
            raise Invalid("body-invalid", detail, errors=(field_error("/project", detail),))
        return Owner(project=row.name)
    if not customer:
        detail = phrase("a quota belongs to a customer or a project: use either --customer or --project")
        raise Invalid("body-invalid", detail, errors=(field_error("/customer", detail),))
    return Owner(customer=get_customer(db, customer).id)


@action(
    "GET /v1/quota",
    cli="quota show",
    permission="quota.read",
    summary="Show the limits and the use of a customer or project",
    response=Quota,
    examples=("girginosvm quota show --customer acme", "girginosvm quota show --project acme-test"),
)
class ShowQuota(Query, frozen=True, kw_only=True):
    """The use includes stopped VMs. The disk space includes snapshots and retained disks."""

    customer: OptionalCustomer = ""
    project: OptionalProject = ""

    def fetch(self, reader: Reader) -> Quota:
        return Quota(quota_of(reader, find_owner(reader, self.customer, self.project)))


@action(
    "GET /v1/customers/{customer}/quota",
    permission="quota.read",
    summary="Show the limits and the use of a customer",
    response=Quota,
)
class ShowCustomerQuota(Query, frozen=True, kw_only=True):
    """The use is the total of all the customer's projects."""

    etag_rows = (("quota", "customer"),)

    customer: CustomerRef

    def fetch(self, reader: Reader) -> Quota:
        return ShowQuota(customer=self.customer).fetch(reader)


@action(
    "GET /v1/quotas",
    cli="quota list",
    permission="quota.read",
    summary="List the limits of all customers and projects",
    response=QuotaLimits,
    examples=('girginosvm quota show --all --filter "used_percent>=80"',),
)
class ListQuotas(ListQuery, frozen=True, kw_only=True):
    """Resources without a limit are left out."""

    def fetch(self, reader: Reader) -> QuotaLimits:
        sql = f"{_LIMITS} AND c.id IS NOT NULL" if reader.role is Role.BILLING else _LIMITS
        rows, cursor = fetch_page(reader, sql, _COLUMNS, self)
        items = [
            msgspec.convert(row | {"limit": row["maximum"], "unit": unit_of(row["resource"])}, QuotaLimit)
            for row in rows
        ]
        return QuotaLimits(items, cursor, reader.applied_index)


def default_quota(db: Database) -> Quota:
    """Return the limits of a new customer, who uses nothing yet."""
    limits = default_limits(db)
    return Quota(shown_lines(to_line(resource, 0, limits.get(resource)) for resource in RESOURCES))


@action(
    "GET /v1/portal/default-quota",
    cli="quota default show",
    permission="quota.read",
    summary="Show the quota that new customers get",
    response=Quota,
)
class ShowDefaultQuota(Query, frozen=True, kw_only=True):
    """A new cluster has a default quota. A cluster that was upgraded from 0.3.0 has none, until you set it."""

    etag_rows = (("default_quota", "one"),)

    def fetch(self, reader: Reader) -> Quota:
        return default_quota(reader)
