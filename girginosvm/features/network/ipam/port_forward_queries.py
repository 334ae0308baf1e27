"""Lists and shows port forwards."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.features.network.ipam.port_forward_commands import ForwardRef, get_forward
from girginosvm.features.network.network.records import ALL_FORWARDS, IS_BEHIND_NAT
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_NAME: Final = "protocol || '-' || port || iif(count > 1, '-' || (port + count - 1), '')"
NAMES: Final = f"SELECT id, {_NAME} AS name FROM {ALL_FORWARDS}"
_FORWARDS: Final = f"""
SELECT f.id, f.created_index, {_NAME} AS name, protocol, port, count, vm.name AS vm, vm.id AS vm_id,
  iif(by_tenant, 'tenant', 'operator') AS made_by, vm.project, nic, ifnull(network.name, '') AS network,
  vm_nic.address, vm_port, CASE WHEN {IS_BEHIND_NAT} THEN 'active' ELSE 'inactive' END AS state
FROM {ALL_FORWARDS} f JOIN vm ON vm.id = f.vm JOIN vm_nic ON vm_nic.vm = f.vm AND n = f.nic
LEFT JOIN network ON network.id = vm_nic.network"""


class PortForward(msgspec.Struct, frozen=True, kw_only=True):
    """``port`` of all nodes leads to ``vm_port`` at ``address``, which the interface ``nic`` has at present.
    ``state``: `active`, or `inactive` while the interface is in a network without NAT. A range has ``count``
    ports from these on. ``made_by``: `operator`, or `tenant` for one that the VM's customer manages in the portal."""

    id: str
    name: str
    protocol: str
    port: int
    vm: str
    vm_id: str
    project: str
    nic: int
    network: str
    address: str
    vm_port: int
    state: str
    count: int
    made_by: str


class PortForwards(msgspec.Struct, frozen=True):
    """A page of port forwards."""

    items: list[PortForward]
    next: str
    applied_index: int


def find_id(reader: Reader, text: str) -> str | None:
    """Find a port forward by ID or name. The name of a range may lack its last port."""
    sql = f"SELECT id FROM {ALL_FORWARDS} WHERE ? IN (id, protocol || '-' || port, {_NAME}) ORDER BY id"
    forward: str | None = reader.value(sql, (text,))
    return forward


@action(
    "GET /v1/port-forwards",
    cli="net forward list",
    permission="forward.read",
    summary="List port forwards",
    response=PortForwards,
    examples=("girginosvm net forward list --filter network=acme-net",),
)
class ListForwards(ListQuery, frozen=True, kw_only=True):
    """A forward is deleted with its VM or its interface."""

    def fetch(self, reader: Reader) -> PortForwards:
        rows, cursor = fetch_page(reader, _FORWARDS, {name: name for name in PortForward.__struct_fields__}, self)
        return PortForwards(msgspec.convert(rows, list[PortForward]), cursor, reader.applied_index)


@action(
    "GET /v1/port-forwards/{forward}",
    cli="net forward show",
    permission="forward.read",
    summary="Show a port forward",
    response=PortForward,
)
class ShowForward(Query, frozen=True, kw_only=True):
    """The answer includes the present address of the interface that the forward leads to."""

    etag_rows = (("port_forward", "id"), ("port_forward_range", "id"))
    forward: ForwardRef

    def fetch(self, reader: Reader) -> PortForward:
        forward = get_forward(reader, self.forward)
        return msgspec.convert(reader.one(f"{_FORWARDS} WHERE f.id = ?", (forward.id,)), PortForward)
