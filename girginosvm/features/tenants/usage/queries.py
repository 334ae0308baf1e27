"""Lists what customers have used in a period, and shows the traffic of a VM."""

from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import NotFound, field_error
from girginosvm.core.fields import VmRef, field
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_customer
from girginosvm.features.access.customer.service import get_project
from girginosvm.features.access.quota.queries import OptionalCustomer, OptionalProject
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.usage import traffic
from girginosvm.features.tenants.usage.intervals import DAY_MS
from girginosvm.features.tenants.usage.periods import Period, parse_period, present_time_ms
from girginosvm.features.tenants.usage.present import DEVICE_MAPPINGS, DEVICES, IS_BILLED
from girginosvm.features.tenants.usage.responses import (
    TrafficVolumes,
    UsageInterval,
    UsageIntervals,
    UsageTotal,
    UsageTotals,
)
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.pagination import fetch_page, load_page
from girginosvm.state.reader import Reader

_HOUR_MS: Final = 3_600_000
# For each field of a total: the amount that is multiplied by the time.
_HOURS: Final = {
    "hours": "1",
    "running_hours": "running",
    "vcpu_hours": "vcpu",
    "memory_gb_hours": f"memory_bytes / {GIB}.0",
    "disk_gb_hours": f"disk_bytes / {GIB}.0",
    "address_hours": "addresses",
    "snapshot_gb_hours": f"snapshot_bytes / {GIB}.0",
    "backup_gb_hours": f"backup_bytes / {GIB}.0",
    "device_hours": "devices",
}
_OBJECT_FIELDS: Final = ("kind", "object", "name", "external_id", "customer", "customer_id", "project", "plan")
_SIZE_FIELDS: Final = ("running", "vcpu", "memory_bytes", "disk_bytes", "addresses", "snapshots", "snapshot_bytes")
_TOTAL_COLUMNS: Final = {name: name for name in (*_OBJECT_FIELDS, *_HOURS, "received_bytes", "sent_bytes")}
_INTERVAL_COLUMNS: Final = {name: name for name in (*_OBJECT_FIELDS, *_SIZE_FIELDS, "backup_bytes", "devices")} | {
    "since": "since_ms",
    "until": "end_ms",
}
_CUSTOMER: Final = """u.customer AS customer_id,
  ifnull((SELECT name FROM customer WHERE id = u.customer), '') AS customer"""

# The parameters are the beginning and the end of the period, and the owner.
_INTERVALS: Final = f"""SELECT object || '/' || from_ms AS id, from_ms AS created_index, kind, object, name,
  external_id, project, plan, {_CUSTOMER}, {", ".join(_SIZE_FIELDS)}, backup_bytes, max(from_ms, ?1) AS since_ms,
  min(until_ms, ?2) AS end_ms, {DEVICES}, {DEVICE_MAPPINGS}
  FROM usage_interval u WHERE until_ms > ?1 AND from_ms < ?2 AND ?1 < ?2 AND {IS_BILLED} AND {{owner}}"""
_SUMS: Final = ", ".join(f"round(total({amount} * ms) / {_HOUR_MS}, 4) AS {name}" for name, amount in _HOURS.items())
_AMOUNTS: Final = "running, vcpu, memory_bytes, disk_bytes, addresses, snapshot_bytes, backup_bytes"
# Kind, name and external ID are the last ones that the object had with that customer.
_TOTALS: Final = f"""SELECT u.object || '/' || u.customer || '/' || u.project || '/' || u.plan AS id,
  first_ms AS created_index, u.object, u.project, u.plan, {_CUSTOMER}, last.kind, last.name, last.external_id,
  {", ".join(_HOURS)}, received_bytes, sent_bytes FROM (
  SELECT object, customer, project, plan, min(first_ms) AS first_ms, {_SUMS},
    sum(received_bytes) AS received_bytes, sum(sent_bytes) AS sent_bytes FROM (
    SELECT object, customer, project, plan, from_ms AS first_ms, min(until_ms, ?2) - max(from_ms, ?1) AS ms, {_AMOUNTS},
      {DEVICES}, 0 AS received_bytes, 0 AS sent_bytes
    FROM usage_interval u WHERE until_ms > ?1 AND from_ms < ?2 AND ?1 < ?2 AND {IS_BILLED} AND {{owner}}
    UNION ALL SELECT vm, customer, project, plan, from_ms + {DAY_MS}, 0, 0, 0, 0, 0, 0, 0, 0, 0, received_bytes,
      sent_bytes FROM traffic u WHERE is_month IN (0, 1) AND from_ms >= ?1 AND from_ms < ?2 AND {{owner}}
  ) GROUP BY object, customer, project, plan) u
  JOIN usage_interval last ON last.object = u.object AND last.until_ms =
    (SELECT max(until_ms) FROM usage_interval WHERE object = u.object AND +customer = u.customer AND {IS_BILLED})"""


def _known_customer(reader: Reader, customer: str) -> str:
    """Return the ID of a customer that exists, or of which usage is left. Raises NotFound ``customer-missing``."""
    sql = "SELECT 1 FROM usage_interval WHERE customer = ?1 UNION ALL SELECT 1 FROM traffic WHERE customer = ?1 LIMIT 1"
    if customer and (find_customer(reader, customer) or reader.one(sql, (customer,))):
        return customer
    detail = phrase("there is no customer {name}", name=customer)
    hint = phrase("for a deleted customer, give its ID: the usage of all customers has it in the field customer_id")
    raise NotFound("customer-missing", detail, hint=hint, errors=(field_error("/customer", detail),))


class _UsageQuery(ListQuery, frozen=True, kw_only=True, rename={"start": "from", "end": "to"}):
    """The period and the owner that a list of usage is about."""

    customer: OptionalCustomer = ""
    project: OptionalProject = ""
    start: Annotated[
        str,
        field(
            "Beginning, such as 2027-01-01; UTC unless it has a zone. Empty: this month.",
            flag="since",
            former_flag="from",
            max_length=64,
        ),
    ] = ""
    end: Annotated[
        str, field("End, which is not included. Empty: now.", flag="until", former_flag="to", max_length=64)
    ] = ""

    @classmethod
    def find_deleted(cls, reader: Reader, resource: str, text: str) -> str | None:
        """The last invoice of a customer is written after its end."""
        return _known_customer(reader, text) if resource == "customer" else None

    def _select(self, reader: Reader, sql: str) -> tuple[str, tuple[str | int, ...], Period]:
        """Return a query with its condition for the owner, its parameters, and the period."""
        period = parse_period(reader, self.start, self.end)
        owner = {}
        if self.customer:
            owner["customer"] = _known_customer(reader, self.customer)
        if self.project:
            owner["project"] = get_project(reader, self.project).name
        conditions = [f"u.{column} = ?{number}" for number, column in enumerate(owner, 3)]
        if reader.role is Role.BILLING:  # it does not see the operator's own VMs
            conditions.append("u.customer <> ''")
        return sql.format(owner=" AND ".join(conditions) or "true"), (*period, *owner.values()), period


@action(
    "GET /v1/usage",
    cli="usage list",
    permission="usage.read",
    summary="List what VMs have used in a period",
    response=UsageTotals,
    examples=("girginosvm customer usage --customer acme --since 2027-01-01 --until 2027-02-01 --format csv",),
)
class ListUsage(_UsageQuery, frozen=True, kw_only=True):
    """Each VM, retained disk, backup and VPC has a row for each customer, project and plan that it had, even if it has
    been deleted. Traffic counts for the period in which its day begins. Usage is kept for 400 days.
    """

    computes_long = True

    def fetch(self, reader: Reader) -> UsageTotals:
        sql, params, period = self._select(reader, _TOTALS)
        rows, cursor = fetch_page(reader, sql, _TOTAL_COLUMNS, self, sql_params=params)
        items = [msgspec.convert(row, UsageTotal) for row in rows]
        return UsageTotals(items, cursor, reader.applied_index, rfc3339(period.from_ms), rfc3339(period.to_ms))


@action(
    "GET /v1/usage/intervals",
    cli="usage intervals",
    permission="usage.read",
    summary="List the intervals that usage is summed from",
    response=UsageIntervals,
    examples=("girginosvm customer usage --intervals --customer acme --filter name=web01",),
)
class ListUsageIntervals(_UsageQuery, frozen=True, kw_only=True):
    """A new interval begins when a VM starts or stops, or gets another size, plan, name, owner or host device."""

    def fetch(self, reader: Reader) -> UsageIntervals:
        sql, params, _ = self._select(reader, _INTERVALS)
        rows, cursor = fetch_page(reader, sql, _INTERVAL_COLUMNS, self, sql_params=params)
        return UsageIntervals([_to_interval(row) for row in rows], cursor, reader.applied_index)


def _to_interval(row: dict[str, Any]) -> UsageInterval:
    times = {"since": rfc3339(row["since_ms"]), "until": rfc3339(row["end_ms"])}
    return msgspec.convert(row | times, UsageInterval, strict=False)


@action(
    "GET /v1/vms/{vm}/traffic",
    cli="vm traffic",
    permission="usage.read",
    summary="Show the network traffic of a VM by day and month",
    response=traffic.VmTraffic,
    examples=("girginosvm vm show --traffic web01",),
)
class ShowTraffic(Query, frozen=True, kw_only=True):
    """Nodes report it every 15 minutes. Traffic inside a VPC does not count. Days and months are in UTC."""

    etag_rows = (("traffic", "vm"), ("vm_option", "vm"))

    vm: VmRef

    def fetch(self, reader: Reader) -> traffic.VmTraffic:
        return traffic.vm_traffic(reader, get_vm(reader, self.vm).id, now_ms=present_time_ms(reader))


@action(
    "GET /v1/traffic-volumes",
    cli="plan traffic list",
    permission="plan.read",
    summary="List the monthly traffic that plans include",
    response=TrafficVolumes,
)
class ListTrafficVolumes(ListQuery, frozen=True, kw_only=True):
    """Plans with unlimited traffic are left out."""

    def fetch(self, reader: Reader) -> TrafficVolumes:
        columns = {name: name for name in traffic.TrafficVolume.__struct_fields__ if name != "period"}
        rows, cursor = load_page(
            traffic.TrafficVolume, reader, "SELECT plan AS id, * FROM traffic_volume", columns, self
        )
        return TrafficVolumes(rows, cursor, reader.applied_index)
