"""Shows what the end of a customer deletes, and what it waits for."""

from typing import Final

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import Problem
from girginosvm.features.access.customer.fields import CustomerRef
from girginosvm.features.access.customer.service import get_customer
from girginosvm.features.tenants.customer_end import plan
from girginosvm.features.tenants.customer_end.commands import IncludeProtected, require_may_end
from girginosvm.features.tenants.customer_end.plan import OWN
from girginosvm.state.reader import Reader

_MAX_NAMES: Final = 100
_OF_OTHERS: Final = f"vm NOT IN (SELECT id FROM vm WHERE {OWN})"
_NODES: Final = f"SELECT node FROM vm WHERE {OWN} UNION SELECT node FROM disk_kept WHERE {OWN}"
_BY_HAND: Final = f"""SELECT name FROM image WHERE customer = ?1
  UNION SELECT name FROM network x WHERE {OWN} AND kind = 'vpc'
    AND EXISTS (SELECT 1 FROM vm_nic WHERE network = x.id AND {_OF_OTHERS})
  UNION SELECT path FROM disk_kept WHERE {OWN} AND pool = ''
  UNION SELECT path FROM vm_disk WHERE pool = '' AND NOT {_OF_OTHERS}"""


class CustomerEnd(msgspec.Struct, frozen=True, kw_only=True):
    """What a customer still has. Each list has at most 100 names; ``vms`` and ``vpcs`` are deleted.

    ``kept_networks`` are the provider's, and move to the project `default`. The end waits for ``protected_vms`` and
    ``protected_backups``, for ``unreachable_nodes``, and for ``needs_operator``: images, VPCs and disks that may not be
    the customer's alone. A policy's backup counts as protected if only an administrator may delete it with the
    customer. ``refused`` is the reason for which the request would be refused, with its error code.
    """

    id: str
    name: str
    is_ending: bool
    vm_count: int
    vms: list[str]
    snapshots: int
    retained_disks: int
    backups: int
    vpcs: list[str]
    users: int
    kept_networks: list[str]
    protected_vms: list[str]
    protected_backups: int
    unreachable_nodes: list[str]
    needs_operator: list[str]
    refused: str


@action(
    "GET /v1/customers/{customer}/end",
    permission="customer.read",
    summary="Show what is deleted with a customer, and what delays the deletion",
    response=CustomerEnd,
)
class PreviewCustomerEnd(Query, frozen=True, kw_only=True):
    """`customer delete --with-data --dry-run` shows this list, even while the deletion is in progress."""

    etag_rows = (("customer", "id"), ("project", "customer"))

    customer: CustomerRef
    include_protected: IncludeProtected = False

    def fetch(self, reader: Reader) -> CustomerEnd:
        row, ending = get_customer(reader, self.customer), plan.find_ending(reader, self.customer)
        spares = not (self.include_protected or (ending and ending.includes_protected))

        def names(sql: str) -> list[str]:
            return reader.column(f"{sql} ORDER BY 1 LIMIT {_MAX_NAMES}", (row.id,))

        def count(rows: str, *values: str) -> int:
            return int(reader.value(f"SELECT count(*) FROM {rows}", (row.id, *values)))

        nodes = {*reader.column(_NODES, (row.id,)), *plan.busy_nodes(reader, row.id)}
        away = reader.mapping("SELECT id, name FROM node WHERE id IN (SELECT node FROM node_away) ORDER BY name")
        by_hand, vms = names(_BY_HAND), f"SELECT project || '/' || name FROM vm WHERE {OWN}"
        undelayed = plan.undelayed_destinations(reader, row.id, reader.log_time_ms)
        return CustomerEnd(
            id=row.id,
            name=row.name,
            is_ending=ending is not None,
            vm_count=count(f"vm WHERE {OWN}"),
            vms=names(vms),
            snapshots=count(f"snapshot WHERE vm IN (SELECT id FROM vm WHERE {OWN})"),
            retained_disks=count(f"disk_kept WHERE {OWN}"),
            backups=count(f"vm_backup WHERE {OWN}"),
            vpcs=names(f"SELECT name FROM network WHERE {OWN} AND kind = 'vpc'"),
            users=count("tenant_user WHERE customer = ?1"),
            kept_networks=names(f"SELECT name FROM network WHERE {OWN} AND kind <> 'vpc'"),
            protected_vms=names(f"{vms} AND {plan.VM_IS_PROTECTED}") if spares else [],
            protected_backups=count(f"vm_backup x WHERE {OWN} AND {plan.BACKUP_IS_PROTECTED}", undelayed)
            if spares
            else 0,
            unreachable_nodes=[name for node, name in away.items() if node in nodes],
            needs_operator=by_hand,
            refused=self._refusal(reader),
        )

    def _refusal(self, reader: Reader) -> str:
        try:
            require_may_end(reader, reader.role, include_protected=self.include_protected)
        except Problem as problem:
            return f"{problem.detail} ({problem.code})"
        return ""
