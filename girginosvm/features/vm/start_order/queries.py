"""The list of the start order, and the question with which a node asks another one about its guests."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, ListQuery, action
from girginosvm.core.fields import field
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

MAX_CHECKS: Final = 50  # of one question, which has to fit into a URL
_CHECK: Final = r"[^_,]{1,64}_(agent|running|off|tcp:[0-9]{1,5})_[0-9]{1,18}"
_LINKS: Final = """SELECT o.vm || ' ' || o.awaited AS id, vm.created_index, vm.name AS vm_name, vm.project,
  o.vm AS vm_id, o.awaited_name, o.awaited, o.ready, o.delay_s, o.timeout_s,
  NOT EXISTS (SELECT 1 FROM vm other WHERE other.id = o.awaited) AS is_missing
FROM start_order o CROSS JOIN vm ON vm.id = o.vm WHERE ? IN ('', o.vm, o.awaited)"""
_COLUMNS: Final = {name: name for name in ("id", "project", "vm_id", "ready", "delay_s", "timeout_s")} | {
    "vm": "vm_name",
    "after": "awaited_name",
    "after_id": "awaited",
    "missing": "is_missing",
}


class StartOrderLink(msgspec.Struct, frozen=True, kw_only=True):
    """``vm`` starts when ``after`` has been ready for ``delay_s``, or after ``timeout_s``. ``missing``: the cluster
    does not have the VM ``after``, as when that was lost with its host; it is not waited for until it is restored."""

    id: str
    vm: str
    after: str
    ready: str
    delay_s: int
    timeout_s: int
    missing: bool
    project: str
    vm_id: str
    after_id: str


class StartOrder(msgspec.Struct, frozen=True):
    """A page of the start order."""

    items: list[StartOrderLink]
    next: str
    applied_index: int


@action(
    "GET /v1/start-order",
    cli="vm start-order list",
    permission="vm.read",
    summary="List which VMs start after which",
    response=StartOrder,
    positionals=("vm",),
    examples=("girginosvm vm list --start-order", "girginosvm vm list --start-order db01"),
)
class ListStartOrder(ListQuery, frozen=True, kw_only=True):
    """With a VM, the list has the VMs that it starts after, and those that start after it."""

    vm: Annotated[str, field("VM, by name, project/name or ID; empty: all.", resource="vm", max_length=127)] = ""

    def fetch(self, reader: Reader) -> StartOrder:
        request = msgspec.structs.replace(self, sort=self.sort or "vm")
        rows, cursor = fetch_page(
            reader, _LINKS, _COLUMNS, request, indexed_fields=frozenset({"vm"}), sql_params=(self.vm,)
        )
        items = [
            msgspec.convert({name: row[column] for name, column in _COLUMNS.items()}, StartOrderLink, strict=False)
            for row in rows
        ]
        return StartOrder(items, cursor, reader.applied_index)


class CheckedGuests(msgspec.Struct, frozen=True, kw_only=True):
    """``met``: the checks that are true now. ``shuts_down``: the host is shutting its guests down.

    ``waiting``: the checks whose VMs wait for their own turn to start or reboot. Release 0.4.0 does not send it."""

    met: list[str]
    shuts_down: bool
    waiting: list[str] = []


@action(
    "GET /v1/start-order/checks",
    permission="vm.report",
    summary="Ask a node whether its guests are ready",
    audit="",
    response=CheckedGuests,
)
class CheckGuests(AgentRequest, frozen=True, kw_only=True):
    """The node probes its guests for as long as the question is repeated, and answers with what it has found so far.
    That needs no quorum."""

    checks: Annotated[
        str,
        field(
            "VM ID, condition and earliest boot, joined by _; several are separated by commas.",
            pattern=f"^{_CHECK}(,{_CHECK})*$",
            max_length=100 * MAX_CHECKS,
        ),
    ]
