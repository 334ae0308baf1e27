"""Adds customers with quotas to an engine, and checks quotas and usage against the tables of VMs."""

from __future__ import annotations

from collections import Counter
from typing import Any

from msgspec.structs import replace

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.access.quota.service import customer_quota
from girginosvm.features.tenants.usage import present
from girginosvm.features.tenants.usage.billed import as_billed
from girginosvm.features.tenants.usage.intervals import OPEN_MS
from girginosvm.features.tenants.usage.present import Use
from girginosvm.state.reader import Reader
from tests.support.feature_engine import Engine

# Stands in for the table of changed objects, so that the use of every object is derived anew.
_ALL_OBJECTS = """WITH usage_change (kind, object) AS (SELECT 'vm', id FROM vm UNION SELECT 'disk', id FROM disk_kept
  UNION SELECT 'backup', id FROM vm_backup UNION SELECT 'backup', id FROM backup_run
  UNION SELECT 'vpc', id FROM network)"""


def add_customer(engine: Engine, name: str, **limits: Any) -> str:
    """Create a customer with a project of the same name, and with these limits. Returns its ID."""
    customer = str(engine.run(CreateCustomer(name=name, email=f"ops@{name}.example"))["id"])
    if limits:
        engine.run(SetQuota(customer=customer, **limits))
    return customer


def used(engine: Engine, customer: str) -> dict[str, int]:
    """Return the resources that a customer uses."""
    return {line.resource: line.used for line in customer_quota(engine.reader, customer) if line.used}


def check_usage(reader: Reader) -> None:
    """Assert that the open intervals say what the tables say, and that they add up to the use of all quotas."""
    assert not reader.all("SELECT * FROM usage_change")
    intervals = reader.load(
        Use, f"SELECT *, {present.DEVICE_MAPPINGS} FROM usage_interval u WHERE until_ms = ?", (OPEN_MS,)
    )
    derived = [use for sql in present.QUERIES.values() for use in reader.load(Use, f"{_ALL_OBJECTS} {sql}")]
    derived = [as_billed(reader, use) for use in derived] if reader.level > 3 else derived
    if not reader.one("SELECT 1 FROM backfill WHERE step = 'usage.4' AND is_done"):  # it adds the devices of older VMs
        unfilled = {use.object for use in intervals if not use.device_mappings}
        derived = [replace(use, device_mappings="") if use.object in unfilled else use for use in derived]
    assert set(intervals) == set(derived), f"a change was not noticed: {set(intervals) ^ set(derived)}"
    sums: Counter[tuple[str, str, str]] = Counter()
    for use in intervals:
        for resource, amount in use.amounts().items():
            for owner in filter(any, ((use.customer, ""), ("", use.project))):
                sums[*owner, resource] += amount
    stored = reader.all("SELECT * FROM quota WHERE used <> 0 AND resource <> 'devices'")  # they have no intervals
    assert {(row["customer"], row["project"], row["resource"]): row["used"] for row in stored} == +sums


def billed_now(engine: Engine, customer: str) -> list[Use]:
    """Return the open intervals of a customer that the lists of usage have."""
    sql = "SELECT * FROM usage_interval WHERE customer = ? AND until_ms = ? ORDER BY object"
    return [use for use in engine.reader.load(Use, sql, (customer, OPEN_MS)) if use.is_billed]
