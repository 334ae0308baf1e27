"""The routes for the VPCs of a customer, and for the reverse DNS names of its addresses."""

from __future__ import annotations

import ipaddress
from typing import Annotated, Any, Final

from girginosvm.core.action import Command
from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.fields import Name, field
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.ipam.reverse_dns_service import names_of
from girginosvm.features.network.network.records import Network, get_network
from girginosvm.features.network.network.vpc import CreateVpc, RemoveVpc
from girginosvm.features.tenants.self_service import limits, ownership, responses
from girginosvm.features.tenants.self_service.offer_service import offers_gateways
from girginosvm.features.tenants.self_service.routes.common import OwnProject, OwnVm, first_project, vm_change
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.vm.records import nics_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

_Vpc = Annotated[str, field("VPC, by name or ID.", resource="vpc", min_length=1, max_length=63)]
_PRIVATE: Final = tuple(map(ipaddress.IPv4Network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")))


def require_same_project(network: Network, project: str, pointer: str) -> None:
    """Raise Invalid, about the field at ``pointer``, unless the VMs of a project may use a network."""
    if network.project not in ("", project):
        detail = phrase("this network belongs to another of your projects")
        raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))


def _checked_cidr(text: str) -> str:
    try:
        network = ipaddress.IPv4Network(text.strip())
    except ValueError:
        network = None
    if network is None or not 16 <= network.prefixlen <= 29 or not any(map(network.subnet_of, _PRIVATE)):
        detail = phrase("expected a private network from /16 to /29, such as 10.0.0.0/24")
        raise Invalid("body-invalid", detail, errors=(field_error("/cidr", detail),))
    return str(network)


def _describe(reader: Reader, vpc: Network, customer: str) -> responses.Vpc:
    sql = "SELECT DISTINCT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE network = ? ORDER BY name"
    return responses.Vpc(
        id=vpc.id,
        name=ownership.shown_name(vpc, customer),
        project=vpc.project,
        cidr=vpc.cidr,
        isolated=not vpc.gateway,
        vms=reader.column(sql, (vpc.id,)),
    )


@tenant_action("GET /v1/vpcs", role=TenantRole.READER, summary="List VPCs", response=responses.Vpcs)
class ListOwnVpcs(TenantQuery, frozen=True, kw_only=True):
    """The private networks of the customer, with their VMs."""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Vpcs:
        items = [_describe(reader, vpc, tenant.customer) for vpc in ownership.vpcs_of(reader, tenant.customer)]
        limit, has_offer = limits.vpc_limit(reader, tenant.customer), offers_gateways(reader, tenant.customer)
        return responses.Vpcs(sorted(items, key=lambda vpc: vpc.name), limit, has_offer)


@tenant_action("POST /v1/vpcs", role=TenantRole.MEMBER, summary="Create a VPC", response=responses.Vpc, status=201)
class CreateOwnVpc(TenantCommand, frozen=True, kw_only=True):
    """Only the VMs of its project can be connected to it."""

    name: Annotated[Name, field("Name of the VPC, of at most 54 characters.")]
    cidr: Annotated[str, field("Private IPv4 network, such as 10.0.0.0/24.", max_length=31)]
    isolated: Annotated[
        bool, field("Create the VPC without a gateway. Otherwise its first address is a gateway with NAT.")
    ] = False
    project: OwnProject = ""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        if len(self.name) > ownership.MAX_VPC_NAME_LENGTH:
            detail = phrase("the name can have at most {limit} characters", limit=ownership.MAX_VPC_NAME_LENGTH)
            raise Invalid("body-invalid", detail, errors=(field_error("/name", detail),))
        known = ownership.usable_networks(reader, tenant.customer)
        if self.name in (ownership.shown_name(network, tenant.customer) for network in known):
            raise Conflict("network-exists", phrase("you already have a network with this name"))
        return CreateVpc(
            name=ownership.stored_vpc_name(self.name, tenant.customer),
            cidr=_checked_cidr(self.cidr),
            isolated=self.isolated,
            project=self.project or first_project(reader, tenant.customer),
        )

    def answer(self, reader: Reader, tenant: Tenant, value: Any) -> responses.Vpc:
        for vpc in ownership.vpcs_of(reader, tenant.customer):
            if vpc.id == value["network"]:
                return _describe(reader, vpc, tenant.customer)
        raise NotFound("vpc-missing", phrase("there is no such VPC"))  # the request was repeated after its deletion


@tenant_action("DELETE /v1/vpcs/{vpc}", role=TenantRole.MEMBER, summary="Delete a VPC", status=204)
class DeleteOwnVpc(TenantCommand, frozen=True, kw_only=True):
    """No VM may be connected to it."""

    vpc: _Vpc

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveVpc(vpc=self.vpc)


@vm_change("POST /v1/vms/{vm}/vpcs", "Connect a VM to a VPC")
class ConnectOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The VM gets another interface at once. Configure its address in the guest."""

    vm: OwnVm
    vpc: _Vpc

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        require_same_project(get_network(reader, self.vpc), get_vm(reader, self.vm).project, "/vpc")
        if any(nic.network == self.vpc for nic in nics_of(reader, self.vm)):
            detail = phrase("the VM is already connected to this VPC")
            raise Invalid("body-invalid", detail, errors=(field_error("/vpc", detail),))
        return AddInterface(vm=self.vm, network=self.vpc)


@vm_change("DELETE /v1/vms/{vm}/vpcs/{vpc}", "Disconnect a VM from a VPC")
class DisconnectOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The VM loses that interface and its address."""

    vm: OwnVm
    vpc: _Vpc

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        for nic in nics_of(reader, self.vm):
            if nic.network == self.vpc:
                return RemoveInterface(vm=self.vm, number=nic.n)
        raise Invalid("body-invalid", phrase("the VM is not connected to this VPC"))


@tenant_action(
    "GET /v1/vms/{vm}/reverse-dns",
    role=TenantRole.READER,
    summary="List reverse DNS names",
    response=responses.ReverseNames,
)
class ListOwnReverseNames(TenantQuery, frozen=True, kw_only=True):
    """The public addresses of a VM, each with its name."""

    vm: OwnVm

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.ReverseNames:
        return responses.ReverseNames([responses.ReverseName(*pair) for pair in names_of(reader, self.vm).items()])


@vm_change("POST /v1/vms/{vm}/reverse-dns", "Set or delete a reverse DNS name")
class SetOwnReverseName(TenantCommand, frozen=True, kw_only=True):
    """The provider's name servers publish it."""

    vm: OwnVm
    address: Annotated[str, field("A public address of the VM; empty: its only IPv4 address.", max_length=64)] = ""
    name: Annotated[str, field("The host name; empty deletes it.", max_length=300)]

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return SetReverseName(vm=self.vm, address=self.address, name=self.name)


ACTIONS: Final = (
    ListOwnVpcs,
    CreateOwnVpc,
    DeleteOwnVpc,
    ConnectOwnVm,
    DisconnectOwnVm,
    ListOwnReverseNames,
    SetOwnReverseName,
)
