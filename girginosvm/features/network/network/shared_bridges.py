"""Decides whether a bridge may have a further network, such as the second subnet that a provider sends into a VLAN."""

from __future__ import annotations

import ipaddress
import itertools

from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.records import AddressSpace
from girginosvm.state.records import Database
from girginosvm.state.versions import since


def _refuse_sharing(db: Database, network: AddressSpace, other: AddressSpace) -> Message | str:
    """Refuse every second network on a bridge, as feature levels 1 and 2 do."""
    return phrase("a bridge can have several networks only after all nodes were upgraded")


@since(level=3, before=_refuse_sharing)
def find_sharing_obstacle(db: Database, network: AddressSpace, other: AddressSpace) -> Message | str:
    """Return why a network cannot be on the bridge of another one, or "" if it can."""
    if network.kind != "bridge" or other.kind != "bridge":
        return phrase("only networks of the kind bridge can share a bridge; choose a new bridge")
    if not all(each.cidr or each.cidr6 for each in (network, other)):
        # Guests without assigned addresses may use any, also those of the other network.
        return phrase("networks can share a bridge only if each of them assigns addresses (--cidr or --cidr6)")
    if (network.vlan, network.mtu) != (other.vlan, other.mtu):
        return phrase("a further subnet on it needs --vlan {vlan} --mtu {mtu}", vlan=other.vlan, mtu=other.mtu)
    for net, taken in itertools.product(*(map(ipaddress.ip_network, prefixes(each)) for each in (network, other))):
        if net.overlaps(taken):
            return phrase("{net} overlaps {taken} of network {name}", net=net, taken=taken, name=other.name)
    return ""
