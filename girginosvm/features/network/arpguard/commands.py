"""Commands that pin and unpin a gateway, and the report of a node about the devices that have claimed its address."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Invalid, NotFound, field_error
from girginosvm.core.fields import NameOrId, ReportNumber, field
from girginosvm.core.host.network_types import PinViolation
from girginosvm.core.host.networks import parse_address
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.arpguard.queries import describe_port
from girginosvm.features.network.arpguard.records import find_pin, reported_violations
from girginosvm.features.network.network.records import Network, get_network
from girginosvm.state.tx import Tx

MAX_VIOLATIONS: Final = 500
Bridge = Annotated[NameOrId, field("Bridge or name of a network.", resource="network")]
Gateway = Annotated[
    str,
    field(
        "IPv4 or IPv6 address of the gateway; empty: that of the network.",
        flag="address",
        former_flag="ip",
        max_length=45,
    ),
]


def gateway_address(network: Network, text: str) -> str:
    """Return the address that a user has typed, or else that of the network's gateway. Raises Invalid."""
    try:
        return str(parse_address(text or network.gateway or network.gateway6))
    except ValueError as error:
        detail = (
            phrase("{value} is not an IP address", value=repr(text))
            if text
            else phrase("network {network} has no gateway; use --address", network=network.name)
        )
        raise Invalid("address-invalid", detail, errors=(field_error("/ip", detail),)) from error


@action(
    "POST /v1/arpguard/pins",
    cli="arpguard pin",
    permission="arpguard.change",
    summary="Bind the address of a gateway to its MAC address",
    audit="pin {ip} in network {bridge}",
    response=dict[str, str],
    status=201,
    levels=(2,),
    examples=("girginosvm net gateway pin --bridge br-vsw --address 49.12.158.177 --mac aa:bb:cc:dd:ee:ff",),
)
class PinGateway(Command, frozen=True, kw_only=True):
    """All nodes then drop and report ARP and neighbour discovery in which another device claims the address. An IPv6
    pin also blocks other routers' advertisements. A wrong pin disconnects the VMs on the bridge, so the node first asks
    the gateway for its MAC address.
    """

    bridge: Bridge
    ip: Gateway = ""
    macs: Annotated[
        tuple[Annotated[str, msgspec.Meta(max_length=32)], ...],
        field(
            "Its MAC address, several for redundant gateways; empty: the one that answers.",
            flag="mac",
            max_length=8,
            separated=True,
        ),
    ] = ()
    force: Annotated[bool, field("Pin the address even if the gateway does not answer with this MAC address.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        bridge, macs, pin = get_network(tx, self.bridge).bridge, ", ".join(self.macs), tx.new_id()
        tx.execute("DELETE FROM pin WHERE network = ? AND address = ?", (self.bridge, self.ip))
        tx.insert("pin", id=pin, created_index=tx.index, network=self.bridge, address=self.ip, macs=" ".join(self.macs))
        tx.event(
            "network.pinned",
            "network",
            self.bridge,
            event_text("network.pinned", address=self.ip, bridge=bridge, mac=macs),
        )
        return {"pin": pin, "bridge": bridge, "ip": self.ip, "mac": macs}


@action(
    "POST /v1/arpguard/unpin",
    cli="arpguard unpin",
    permission="arpguard.change",
    summary="Remove the pin of a gateway",
    audit="unpin {ip} in network {bridge}",
    response=dict[str, str],
    levels=(2,),
    examples=("girginosvm net gateway pin --undo --bridge br-vsw --address 49.12.158.177",),
)
class UnpinGateway(Command, frozen=True, kw_only=True):
    """Do this before the gateway is replaced by another device."""

    bridge: Bridge
    ip: Gateway = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        network = get_network(tx, self.bridge)
        address, bridge = gateway_address(network, self.ip), network.bridge
        if not tx.execute("DELETE FROM pin WHERE network = ? AND address = ?", (self.bridge, address)):
            raise NotFound(
                "pin-missing",
                phrase("{address} is not pinned on {bridge}", address=address, bridge=bridge),
                hint="girginosvm net list --gateways",
            )
        tx.event(
            "network.unpinned", "network", self.bridge, event_text("network.unpinned", address=address, bridge=bridge)
        )
        return {"bridge": bridge, "ip": address, "state": "unpinned"}


@action(
    "POST /v1/arpguard/report",
    permission="arpguard.report",
    summary="Report who has claimed a pinned address",
    audit="report the violated pins of node {node}",
    response=dict[str, str],
    levels=(2,),
)
class ReportViolations(Command, frozen=True, kw_only=True):
    """Replaces the node's list. Each new sender becomes an event."""

    node: Annotated[str, field("ID of the reporting node.", max_length=64)]
    violations: Annotated[
        tuple[PinViolation, ...], field("The violations of the last hour.", max_length=MAX_VIOLATIONS)
    ]
    sequence: ReportNumber = 0

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        nodes.reject_stale_report(tx, self.node, "pins", self.sequence)
        known = reported_violations(tx, self.node)
        tx.execute("DELETE FROM pin_violation WHERE node = ?", (self.node,))
        for violation in self.violations:
            pin = find_pin(tx, violation.pin)
            if pin is None:
                continue
            tx.insert("pin_violation", node=self.node, **msgspec.structs.asdict(violation))
            if violation not in known:
                values = {"address": pin.address, "mac": violation.mac, "port": describe_port(tx, violation.port)}
                text = event_text("network.pin-violated", node=nodes.node_name(tx, self.node), **values)
                tx.event("network.pin-violated", "network", pin.network, text)
        return {"node": self.node}
