"""Lists the plans."""

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.features.vm_plan.service import Plan, to_plan
from girginosvm.state.reader import Reader


class Plans(msgspec.Struct, frozen=True):
    """The smallest first."""

    items: list[Plan]


def find_id(reader: Reader, text: str) -> str | None:
    """The id of a plan is its name."""
    name = text.strip().lower()
    return name if reader.level > 1 and reader.one("SELECT 1 FROM plan WHERE name = ?", (name,)) else None


@action("GET /v1/plans", cli="plan list", permission="plan.read", summary="List plans", response=Plans)
class ListPlans(Query, frozen=True, kw_only=True):
    """A plan is a named size for `vm create --plan`. VMs of plans named vds-* have dedicated cores."""

    def fetch(self, reader: Reader) -> Plans:
        rows = reader.all("SELECT * FROM plan ORDER BY vcpu, memory_mb, name") if reader.level > 1 else []
        return Plans([to_plan(row) for row in rows])
