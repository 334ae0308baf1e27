"""VPCs: private networks of a project across all nodes. They are networks of the kind ``vpc``."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Command, ListQuery, action
from girginosvm.core.fields import Name, NameOrId, field
from girginosvm.core.host.networks import parse_network
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.definition import Addresses
from girginosvm.features.network.network.queries import list_networks
from girginosvm.features.network.network.responses import Networks
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx


@action(
    "POST /v1/vpcs",
    cli="vpc create",
    permission="network.create",
    summary="Create a private network across all nodes",
    audit="create VPC {name}",
    response=dict[str, str],
    status=201,
    levels=(2, 3),
    positionals=("name",),
    examples=("girginosvm net vpc create acme-net --cidr 10.0.0.0/24 --project acme",),
)
class CreateVpc(Command, frozen=True, kw_only=True):
    """VMs join it with `vm create --network NAME`. Other networks may have the same addresses. The nodes exchange its
    frames by VXLAN (UDP port 4789), in clear text unless `cluster encryption` is on."""

    name: Annotated[Name, field("Name of the VPC.")]
    cidr: Annotated[str, field("IPv4 network, such as 10.0.0.0/24.", max_length=31)]
    project: Annotated[str, field("Project whose VMs may use it.", min_length=1, max_length=63)] = "default"
    isolated: Annotated[
        bool, field("Create the VPC without a gateway. Otherwise its first address is a gateway with NAT.")
    ] = False
    cidr6: Annotated[str, field("IPv6 network, for use inside the VPC.", max_length=49)] = ""
    dns: Annotated[
        Addresses, field("DNS servers; empty: those of the VM's node.", max_length=4, separated=True, unique=True)
    ] = ()
    mtu: Annotated[int, field("MTU in bytes; at least 50 less than the MTU between the nodes.", ge=576, le=9166)] = 1450
    dhcp: Annotated[bool | None, field("The nodes tell VMs their addresses by DHCP. Default: on.", since=2)] = None

    def as_network(self, bridge: str = "vpc-new") -> AddNetwork:
        """Return the command that creates the network of this VPC. Raises Invalid."""
        fields = {name: getattr(self, name) for name in ("name", "cidr", "project", "cidr6", "dns", "mtu", "dhcp")}
        command = AddNetwork(kind="vpc", bridge=bridge, **fields)
        command.validate()
        return command if self.isolated else msgspec.structs.replace(command, gateway=str(parse_network(self.cidr)[1]))

    def apply(self, tx: Tx) -> dict[str, str]:
        return self.as_network(f"vpc-{tx.new_id()[-11:]}").create(tx)


@action("GET /v1/vpcs", cli="vpc list", permission="network.read", summary="List VPCs", response=Networks)
class ListVpcs(ListQuery, frozen=True, kw_only=True):
    """`net show` shows the details of a VPC."""

    def fetch(self, reader: Reader) -> Networks:
        return list_networks(reader, self, "WHERE kind = 'vpc'")


@action(
    "DELETE /v1/vpcs/{vpc}",
    cli="vpc rm",
    permission="network.delete",
    summary="Delete an unused VPC",
    audit="delete VPC {vpc}",
    response=dict[str, str],
    levels=(2,),
)
class RemoveVpc(Command, frozen=True, kw_only=True):
    """No VM may have an interface in the VPC."""

    vpc: Annotated[NameOrId, field("VPC, by name or ID.", resource="vpc")]

    def apply(self, tx: Tx) -> dict[str, str]:
        return {"vpc": RemoveNetwork(network=self.vpc).apply(tx)["network"]}


def find_id(reader: Reader, text: str) -> str | None:
    """Find a VPC by id or name."""
    vpc: str | None = reader.value("SELECT id FROM network WHERE kind = 'vpc' AND ? IN (id, name) ORDER BY id", (text,))
    return vpc
