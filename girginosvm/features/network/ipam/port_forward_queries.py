"""Lists and shows port forwards."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.features.network.ipam.port_forward_commands import ForwardRef, get_forward
from girginosvm.features.network.network.records import IS_BEHIND_NAT
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_FORWARDS: Final = f"""
SELECT f.id, f.created_index, protocol || '-' || port AS name, protocol, port, vm.name AS vm, vm.id AS vm_id,
  vm.project, nic, ifnull(network.name, '') AS network, vm_nic.address, vm_port,
  CASE WHEN {IS_BEHIND_NAT} THEN 'active' ELSE 'inactive' END AS state
FROM port_forward f JOIN vm ON vm.id = f.vm JOIN vm_nic ON vm_nic.vm = f.vm AND n = f.nic
LEFT JOIN network ON network.id = vm_nic.network"""


class PortForward(msgspec.Struct, frozen=True, kw_only=True):
    """``port`` of all nodes leads to ``vm_port`` at ``address``, which the interface ``nic`` has at present.
    ``state``: `active`, or `inactive` while the interface is in a network without NAT."""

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


class PortForwards(msgspec.Struct, frozen=True):
    """A page of port forwards."""

    items: list[PortForward]
    next: str
    applied_index: int


def find_id(reader: Reader, text: str) -> str | None:
    """Find a port forward by ID or name."""
    sql = "SELECT id FROM port_forward WHERE ? IN (id, protocol || '-' || port) ORDER BY id"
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
    """It has the address that its interface has at present."""

    etag_rows = (("port_forward", "id"),)
    forward: ForwardRef

    def fetch(self, reader: Reader) -> PortForward:
        forward = get_forward(reader, self.forward)
        return msgspec.convert(reader.one(f"{_FORWARDS} WHERE f.id = ?", (forward.id,)), PortForward)
