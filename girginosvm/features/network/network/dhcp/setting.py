"""Stores whether the nodes answer DHCP in a network."""

from __future__ import annotations

from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.definition import invalid
from girginosvm.features.network.network.records import AddressSpace, get_network
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def check_dhcp(network: AddressSpace, dhcp: bool | None) -> None:
    """Raise Invalid if DHCP is chosen for a network that assigns no addresses."""
    if dhcp and not (network.cidr or network.cidr6):
        detail = phrase(
            "network {network} assigns no addresses, so its nodes cannot answer DHCP; that needs --cidr or --cidr6",
            network=network.name,
        )
        raise invalid("/dhcp", detail)


@since(level=3)
def set_dhcp(tx: Tx, network_id: str, dhcp: bool | None) -> None:
    """Store the choice. Without one, DHCP is on except on a bridge, whose physical network may have a server."""
    network = get_network(tx, network_id)
    check_dhcp(network, dhcp)
    is_on = network.kind != "bridge" if dhcp is None else dhcp
    tx.execute("UPDATE network SET dhcp = ? WHERE id = ?", (int(is_on), network_id))
