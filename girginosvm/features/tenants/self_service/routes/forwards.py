"""The routes with which tenants forward offered ports to their VMs."""

from __future__ import annotations

import zlib
from itertools import islice
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import Command
from girginosvm.core.errors import NotFound, ResourceExhausted
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.port_forward_commands import (
    AddForward,
    ChangeForward,
    NicNumber,
    Port,
    PortCount,
    Protocol,
    RemoveForward,
)
from girginosvm.features.network.ipam.port_forward_ports import StoredForward, find_forward, forwards_of
from girginosvm.features.network.ipam.port_forward_queries import find_id
from girginosvm.features.network.network.records import IS_BEHIND_NAT, interfaces
from girginosvm.features.tenants.port_offer.service import find_offer, free_ports, used_ports
from girginosvm.features.tenants.port_offer.tenant_checks import get_offer, require_allowance
from girginosvm.features.tenants.self_service.ownership import owns_vm
from girginosvm.features.tenants.self_service.routes.common import OwnVm
from girginosvm.state.reader import Reader

_Forward = Annotated[
    str, field("Port forward, by a name such as tcp-10022, or by ID.", resource="forward", min_length=1, max_length=63)
]
# A hash chooses among so many of the lowest free ports. Parallel requests then rarely meet, and long ranges stay free.
_CANDIDATES: Final = 200


class Forward(msgspec.Struct, frozen=True, kw_only=True):
    """``count`` ports from ``port`` on lead to those from ``vm_port`` on, at the interface with the number ``nic``.
    ``by_provider``: only the provider can change it. ``active`` is false while the interface is not behind NAT."""

    id: str
    name: str
    protocol: str
    port: int
    count: int
    vm_port: int
    nic: int
    by_provider: bool
    active: bool


class Forwards(msgspec.Struct, frozen=True, kw_only=True):
    """Clients connect to ``address``. The VM has ``used`` of its ``limit`` ports, which lie from ``first_port`` to
    ``last_port``; ``limit`` is 0 if none are offered. The interfaces in ``nics`` can have forwards."""

    items: list[Forward]
    address: str
    first_port: int
    last_port: int
    limit: int
    used: int
    nics: list[int]


def resolve(reader: Reader, tenant: Tenant, text: str) -> str | None:
    """Return the ID of the forward with this name or ID, if it leads to a VM of the tenant's customer."""
    forward = find_forward(reader, find_id(reader, text.lower()) or "")
    return forward.id if forward and owns_vm(reader, tenant.customer, forward.vm) else None


def _nics_behind_nat(reader: Reader, vm: str) -> list[int]:
    return sorted(nic.n for nic in interfaces(reader, f"vm.id = ? AND {IS_BEHIND_NAT}", vm))


def _describe(forward: StoredForward, nics: list[int]) -> Forward:
    return Forward(
        id=forward.id,
        name=forward.name,
        protocol=forward.protocol,
        port=forward.port,
        count=forward.count,
        vm_port=forward.vm_port,
        nic=forward.nic,
        by_provider=not forward.by_tenant,
        active=forward.nic in nics,
    )


def _changed_forward(reader: Reader, tenant: Tenant, value: Any) -> Forward:
    forward = find_forward(reader, value["forward"])
    if forward is None or not owns_vm(reader, tenant.customer, forward.vm):  # the request was repeated later
        raise NotFound("forward-missing", phrase("there is no such port forward"))
    return _describe(forward, _nics_behind_nat(reader, forward.vm))


@tenant_action(
    "GET /v1/vms/{vm}/port-forwards", role=TenantRole.READER, summary="List port forwards", response=Forwards
)
class ListOwnForwards(TenantQuery, frozen=True, kw_only=True):
    """Lists the port forwards of a VM, including those that the provider has made, and the offered ports."""

    vm: OwnVm

    def fetch(self, reader: Reader, tenant: Tenant) -> Forwards:
        offer, nics = find_offer(reader, tenant.customer), _nics_behind_nat(reader, self.vm)
        return Forwards(
            items=[_describe(forward, nics) for forward in forwards_of(reader, self.vm)],
            address=offer.address if offer else "",
            first_port=offer.first_port if offer else 0,
            last_port=offer.last_port if offer else 0,
            limit=offer.per_vm if offer else 0,
            used=used_ports(reader, self.vm),
            nics=nics,
        )


@tenant_action(
    "POST /v1/vms/{vm}/port-forwards", role=TenantRole.MEMBER, summary="Forward ports", response=Forward, status=201
)
class AddOwnForward(TenantCommand, frozen=True, kw_only=True):
    """The VM sees the addresses of the clients, and its firewall decides which of them get in."""

    vm: OwnVm
    port: Annotated[Port | None, field("The first public port; default: a free one of the offer.")] = None
    vm_port: Annotated[Port | None, field("The first port of the VM; default: the same.")] = None
    count: Annotated[PortCount, field("Number of consecutive ports.")] = 1
    protocol: Annotated[Protocol, field("Protocol.")] = "tcp"
    nic: Annotated[NicNumber | None, field("Number of the interface; default: the first one behind NAT.")] = None

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        port = self.port or self._free_port(reader, tenant)
        return AddForward(
            vm=self.vm, port=port, vm_port=self.vm_port, count=self.count, protocol=self.protocol, nic=self.nic
        )

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> Forward:
        return _changed_forward(reader, tenant, value)

    def _free_port(self, reader: Reader, tenant: Tenant) -> int:
        offer = get_offer(reader, tenant.customer)
        require_allowance(reader, offer, self.vm, self.count)
        if candidates := list(islice(free_ports(reader, offer, self.protocol, self.count), _CANDIDATES)):
            return candidates[zlib.crc32(f"{self.vm} {self.vm_port} {reader.applied_index}".encode()) % len(candidates)]
        raise ResourceExhausted("quota-exceeded", phrase("not enough of the offered ports are free; ask your provider"))


@tenant_action(
    "PATCH /v1/port-forwards/{forward}", role=TenantRole.MEMBER, summary="Change a port forward", response=Forward
)
class ChangeOwnForward(TenantCommand, frozen=True, kw_only=True):
    """Fields that you leave out do not change. If a port gets another target, its open connections are closed."""

    forward: _Forward
    port: Annotated[Port | None, field("The first public port.")] = None
    vm_port: Annotated[Port | None, field("The first port of the VM.")] = None
    count: Annotated[PortCount | None, field("Number of consecutive ports.")] = None
    protocol: Annotated[Protocol | None, field("Protocol.")] = None
    nic: Annotated[NicNumber | None, field("Number of the interface.")] = None

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return ChangeForward(**msgspec.structs.asdict(self))

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> Forward:
        return _changed_forward(reader, tenant, value)


@tenant_action(
    "DELETE /v1/port-forwards/{forward}", role=TenantRole.MEMBER, summary="Delete a port forward", status=204
)
class DeleteOwnForward(TenantCommand, frozen=True, kw_only=True):
    """Its open connections end, and another customer can get its ports."""

    forward: _Forward

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveForward(forward=self.forward)


ACTIONS: Final = (ListOwnForwards, AddOwnForward, ChangeOwnForward, DeleteOwnForward)
