"""Lists the plans."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.features.access.vm_defaults.records import stored_defaults
from girginosvm.features.vm.hardware.plan_service import Plan, to_plan
from girginosvm.features.vm.order.service import contents_of, policies_of
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

COLUMNS: Final = {
    name: name for name in ("name", "vcpu", "memory_mb", "disk_gb", "disk_iops", "disk_mib_s", "network_mbit_s")
} | {"nested": "nested"}


class Plans(msgspec.Struct, frozen=True):
    """A page of plans."""

    items: list[Plan]
    next: str
    applied_index: int


def find_id(reader: Reader, text: str) -> str | None:
    """Return the ID of the plan with this name, or None. The ID of a plan is its name."""
    name = text.strip().lower()
    return name if reader.one("SELECT 1 FROM plan WHERE name = ?", (name,)) else None


def _describe(reader: Reader, plan: Plan) -> Plan:
    contents = msgspec.structs.asdict(contents_of(reader, plan.name))
    return msgspec.structs.replace(
        plan,
        **contents,
        nested=plan.nesting,
        backup_policies=policies_of(reader, plan.name),
        defaults=stored_defaults(reader, "plan", plan.name),
    )


@action("GET /v1/plans", cli="plan list", permission="plan.read", summary="List plans", response=Plans)
class ListPlans(ListQuery, frozen=True, kw_only=True):
    """A plan is a named size for `vm create --plan`. VMs of plans named vds-* have dedicated cores."""

    def fetch(self, reader: Reader) -> Plans:
        # Below feature level 5 the table has no column ``nested``. Of two columns with one name, the first counts.
        rows, cursor = fetch_page(reader, "SELECT name AS id, *, NULL AS nested FROM plan", COLUMNS, self)
        return Plans([_describe(reader, to_plan(row)) for row in rows], cursor, reader.applied_index)
