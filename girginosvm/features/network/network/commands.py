"""Commands that create, change and delete networks, and the report of a node that cannot set one up."""

from ipaddress import IPv4Address
from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import InUse
from girginosvm.core.fields import NameOrId, ReportNumber, field
from girginosvm.core.host.networks import parse_network
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.service import project_for_stranger
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network import creation, legacy
from girginosvm.features.network.network.definition import (
    Addresses,
    NetworkFields,
    address_range,
    check_name_servers,
    define_network,
    expand_ranges,
    invalid,
    with_single_addresses,
)
from girginosvm.features.network.network.dhcp.setting import check_dhcp, set_dhcp
from girginosvm.features.network.network.overlaps import require_no_overlap
from girginosvm.features.network.network.projects import check_project
from girginosvm.features.network.network.records import Network, find_network, get_network
from girginosvm.state import removals
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_RangeLimit = Annotated[str, msgspec.Meta(max_length=15)]


@action(
    "POST /v1/networks",
    cli="net pool add",
    permission="network.create",
    summary="Create a network with an address range",
    audit="create network {name}",
    response=dict[str, str],
    status=201,
    levels=(1, 2, 3),
    positionals=("name",),
    examples=(
        "girginosvm net create pub-eu --cidr 49.12.158.176/29 --gateway 49.12.158.177 --bridge br-vsw",
        "girginosvm net create --name lab --kind nat --cidr 10.20.0.0/24 --gateway 10.20.0.1 --bridge br-lab",
        "girginosvm net create extra --address 203.0.113.7,198.51.100.9 --bridge br-extra",
    ),
)
class AddNetwork(NetworkFields, frozen=True, kw_only=True):
    """Every node creates the bridge, if it does not exist. VMs in the network get their addresses from the range.
    Without `--cidr`, guests get their addresses elsewhere, for example by DHCP. `--file` creates several networks from
    a file.
    """

    def validate(self) -> None:
        check_dhcp(define_network(self.without_ranges()), self.dhcp)

    @since(level=3, before=legacy.without_dhcp)
    def for_cluster(self, db: Database) -> AddNetwork:
        """Return the command with only those settings that the cluster knows."""
        return self

    def without_ranges(self) -> AddNetwork:
        """Return the command as it enters the log: with each of its single addresses."""
        return msgspec.structs.replace(self, addresses=expand_ranges("/addresses", self.addresses))

    def needs_version(self) -> int:
        return 2 if self.vlan or define_network(self).kind in ("routed", "vpc") else 1

    @since(version=2, before=legacy.add_network)
    def apply(self, tx: Tx) -> dict[str, str]:
        return self.create(tx)

    def create(self, tx: Tx) -> dict[str, str]:
        """Create the network as the newest version does. Other commands call this, since their versions differ."""
        network = define_network(self)
        check_project(tx, self.project)
        if tx.actor.is_node:  # a node that joins brings it along
            network = msgspec.structs.replace(network, project=project_for_stranger(tx, self.project))
        creation.require_free_names(tx, network)
        require_no_overlap(tx, network)
        columns = {**msgspec.structs.asdict(network), "number": creation.free_number(tx)}
        network_id = creation.insert_network(tx, **columns)
        set_dhcp(tx, network_id, bool(self.dhcp) if tx.actor.is_node else self.dhcp)  # a join applies no default
        return {"network": network_id, "kind": network.kind, "firewall": network.firewall}


@action(
    "POST /v1/networks/import",
    cli="net pool import",
    permission="network.create",
    summary="Create the networks that a file lists",
    audit="create networks from a file",
    response=dict[str, list[dict[str, str]]],
    status=201,
    levels=(2, 3),
    examples=("girginosvm net create --file pools.yaml",),
)
class ImportNetworks(Command, frozen=True, kw_only=True):
    """All of them are created, or none. The file is a list in YAML or JSON. Each entry has the options of
    `net create`, and `range` with `start` and `end`. Without `kind`, a network with addresses is routed, unless it
    has a VLAN or its bridge exists on the connected node."""

    document: Annotated[str, field("The list of networks.", max_length=128 * 1024, file="file")]

    def needs_version(self) -> int:
        return 2 if '"dhcp":' in self.document else 1  # in JSON, only a key can look like this

    def apply(self, tx: Tx) -> dict[str, list[dict[str, str]]]:
        commands = msgspec.json.decode(self.document, type=list[AddNetwork])  # the preflight check has written it
        return {"items": [{"name": command.name} | command.create(tx) for command in commands]}


@action(
    "POST /v1/networks/{network}/settings",
    cli="net pool set",
    permission="network.create",
    summary="Change the range, DNS servers, DHCP, preset or node of a network",
    audit="change network {network}",
    response=dict[str, str],
    levels=(2, 3),
    examples=(
        "girginosvm net set extra --add-address 203.0.113.8 --firewall ssh-only",
        "girginosvm net set lab --dns 9.9.9.9,1.1.1.1 --range-end 10.20.0.200",
        "girginosvm net set default --dhcp",
    ),
)
class ChangeNetwork(Command, frozen=True, kw_only=True):
    """VMs that exist keep their addresses and their firewall. So a range that leaves out the address of a VM is
    refused. An existing guest gets new DNS servers with `vm network-reset`."""

    network: Annotated[NameOrId, field("Network, by name, bridge or ID.", resource="network")]
    firewall: Annotated[Literal["open", "web", "db", "ssh-only", "locked"] | None, field("Preset for new VMs.")] = None
    add_addresses: Annotated[
        Addresses, field("Single addresses to add.", flag="add-address", max_length=1024, separated=True)
    ] = ()
    all_nodes: Annotated[bool, field("Make a network that was limited to one node available on all nodes.")] = False
    dns: Annotated[
        Annotated[Addresses, msgspec.Meta(max_length=4)] | None,
        field('DNS servers, instead of the present ones; "": those of the node.', separated=True, unique=True, since=2),
    ] = None
    range_start: Annotated[
        _RangeLimit | None, field('First address to assign; "": the first of the network.', since=2)
    ] = None
    range_end: Annotated[_RangeLimit | None, field('Last address to assign; "": the last of the network.', since=2)] = (
        None
    )
    dhcp: Annotated[bool | None, field("The nodes tell VMs their addresses by DHCP.", since=2)] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        network = get_network(tx, self.network)
        tx.execute(
            "UPDATE network SET firewall = ?, node = ? WHERE id = ?",
            (self.firewall or network.firewall, "" if self.all_nodes else network.node, network.id),
        )
        if self.add_addresses:
            self._add_addresses(tx, network)
        if self.dns is not None:
            check_name_servers(AddNetwork(name=network.name, bridge=network.bridge, cidr6=network.cidr6, dns=self.dns))
            tx.execute("UPDATE network SET dns = ? WHERE id = ?", (msgspec.json.encode(self.dns).decode(), network.id))
        if self.range_start is not None or self.range_end is not None:
            self._set_range(tx, network)
        if self.dhcp is not None:
            set_dhcp(tx, network.id, self.dhcp)
        tx.event("network.changed", "network", self.network, event_text("network.changed", name=network.name))
        return {"network": self.network}

    def _set_range(self, tx: Tx, network: Network) -> None:
        """Check the range as that of a new network is checked, and store it."""
        if network.addresses or not network.cidr:
            detail = phrase(
                "network {network} has no range: it was created without an IPv4 subnet", network=network.name
            )
            raise invalid("/range_start", detail)
        as_new = AddNetwork(
            name=network.name,
            bridge=network.bridge,
            kind=network.kind,
            gateway=network.gateway,
            range_start=str(IPv4Address(network.range_start)) if self.range_start is None else self.range_start,
            range_end=str(IPv4Address(network.range_end)) if self.range_end is None else self.range_end,
        )
        start, end = address_range(as_new, parse_network(network.cidr))
        _require_leases_inside(tx, network, start, end)
        tx.execute("UPDATE network SET range_start = ?, range_end = ? WHERE id = ?", (start, end, network.id))

    def _add_addresses(self, tx: Tx, network: Network) -> None:
        if not network.addresses:
            raise invalid(
                "/add_addresses", phrase("network {network} does not consist of single addresses", network=network.name)
            )
        larger = with_single_addresses(network, (*network.addresses.split(), *self.add_addresses))
        require_no_overlap(tx, larger, replaces=network.id)
        tx.execute(
            "UPDATE network SET cidr = ?, addresses = ?, range_start = ?, range_end = ? WHERE id = ?",
            (larger.cidr, larger.addresses, larger.range_start, larger.range_end, network.id),
        )


def _require_leases_inside(tx: Tx, network: Network, start: int, end: int) -> None:
    """Raise InUse if a new range leaves out a lease of the present one. A join may have brought others."""
    address = tx.value(
        "SELECT text FROM lease WHERE network = ? AND address BETWEEN ? AND ? AND address NOT BETWEEN ? AND ? "
        "ORDER BY address, mac LIMIT 1",
        (network.id, network.range_start, network.range_end, start, end),
    )
    if address:
        detail = phrase(
            "cannot change the range of network {network}: a VM has {address}, which would be outside it",
            network=network.name,
            address=address,
        )
        hint = phrase("choose a wider range, or change that address; girginosvm net address list shows its VM")
        raise InUse("network-in-use", detail, hint=hint)


@action(
    "DELETE /v1/networks/{network}",
    cli="net pool rm",
    permission="network.delete",
    summary="Delete an unused network",
    audit="delete network {network}",
    response=dict[str, str],
)
class RemoveNetwork(Command, frozen=True, kw_only=True):
    """No VM may have an interface in the network. Bridges that girginosvm has created are removed from all nodes."""

    network: Annotated[NameOrId, field("Network, by name, bridge or ID.", resource="network")]

    def apply(self, tx: Tx) -> dict[str, str]:
        network = get_network(tx, self.network)
        if obstacle := removals.find_obstacle(tx, tx.holdings, "network", self.network):
            detail = phrase("cannot delete network {name}: {reason}", name=network.name, reason=obstacle.reason)
            raise InUse("network-in-use", detail, hint=obstacle.hint)
        removals.delete(tx, "network", self.network)
        tx.event("network.removed", "network", self.network, event_text("network.removed", name=network.name))
        return {"network": self.network}


@action(
    "POST /v1/networks/{network}/report",
    permission="network.report",
    summary="Report whether a node can set up a network",
    audit="report network {network}",
    response=dict[str, str],
    levels=(2,),
)
class ReportNetwork(Command, frozen=True, kw_only=True):
    """Sent when the result has changed."""

    network: Annotated[str, field("ID of the network.", max_length=64)]
    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    problem: Annotated[str, field("Why the node cannot set it up; empty: it can.", max_length=500)] = ""
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        network = find_network(tx, self.network)
        if network is None:
            return {"network": self.network}
        nodes.reject_stale_report(tx, self.node, f"network {self.network}", self.sequence)
        tx.execute("DELETE FROM network_problem WHERE network = ? AND node = ?", (self.network, self.node))
        if self.problem:
            tx.insert(
                "network_problem", network=self.network, node=self.node, problem=self.problem, at_ms=tx.log_time_ms
            )
            node = nodes.node_name(tx, self.node)
            text = event_text("network.problem", name=network.name, node=node, why=self.problem)
            tx.event("network.problem", "network", self.network, text)
        return {"network": self.network}
