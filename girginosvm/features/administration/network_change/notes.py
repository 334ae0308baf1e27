"""Says for the plan of a run what a change does to the addresses and VLANs of one host. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from girginosvm.core.host.network_types import NetworkDevice
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.hypervisor.host_network.interface import HostChange


def describe_change(change: HostChange, devices: Iterable[NetworkDevice], node_name: str) -> Iterator[Message]:
    """Yield a sentence for each address that moves or is removed, and for each VLAN that keeps a smaller MTU."""
    present = {device.name: device for device in devices}
    removed = {spec.removed_address for spec in change.devices}.union(change.dropped_leases)
    heirs = {spec.addresses_from: spec.name for spec in change.devices}
    mtus = {spec.name: spec.mtu for spec in change.devices}
    for device in present.values():
        for address in device.addresses:
            if address in change.dropped_leases:
                yield phrase(
                    "on {node}, {name} releases its DHCP lease of {address}",
                    node=node_name,
                    name=device.name,
                    address=address,
                )
            elif address in removed:
                yield phrase("on {node}, {name} loses {address}", node=node_name, name=device.name, address=address)
            elif (heir := heirs.get(device.name, device.name)) != device.name:
                yield phrase(
                    "on {node}, {address} moves from {name} to {target}",
                    node=node_name,
                    address=address,
                    name=device.name,
                    target=heir,
                )
        if mtus.get(device.name) == device.mtu < mtus.get(device.parent, 0):
            yield phrase(
                "on {node}, VLAN {name} keeps its MTU of {mtu}", node=node_name, name=device.name, mtu=device.mtu
            )
