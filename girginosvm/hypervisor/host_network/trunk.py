"""Finds the trunk of a host, which is the device on which the VLANs of VMs are made. Pure."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from girginosvm.core.host.network_types import NetworkDevice, NetworkSpec, RoutingSpec


class HostVlan(NamedTuple):
    """A VLAN ``device`` that girginosvm has not created, and the ``bridge`` whose port it is, if any."""

    device: str
    bridge: str


class Trunk(NamedTuple):
    """The name of the trunk, and the host's own VLANs on it by their numbers."""

    name: str
    host_vlans: Mapping[int, HostVlan]

    def conflict_with(self, network: NetworkSpec) -> str:
        """Return why a network cannot have its VLAN here, or an empty text. Only one device gets a VLAN's frames."""
        own = self.host_vlans.get(network.vlan) if network.vlan else None
        if own is None or own.bridge == network.bridge:
            return ""
        vlan, device = network.vlan, own.device
        if own.bridge:
            return f"the host itself uses VLAN {vlan}, as {device}; create the network with --bridge {own.bridge}"
        command = f"girginosvm node interface set {network.bridge} --bridge-port {device} --all"
        return (
            f"the host itself uses VLAN {vlan}, as {device}; to share it with VMs, put it into their bridge: {command}"
        )


def find_trunk(devices: Iterable[NetworkDevice], uplink: str, routing: RoutingSpec) -> Trunk:
    """Return the device that the setting ``uplink`` names, or else the one that carries the tags of ``uplink``."""
    by_name = {device.name: device for device in devices}
    name = routing.uplink or (uplink if routing.nests_vlans else tag_carrier(by_name, uplink))
    bridges = {port: device.name for device in by_name.values() for port in device.ports}
    carriers = {name, *(by_name[name].ports if name in by_name else ())} - {""}
    vlans = (device for device in by_name.values() if device.parent in carriers and not device.managed)
    return Trunk(name, {vlan.vlan: HostVlan(vlan.name, bridges.get(vlan.name, "")) for vlan in vlans})


def tag_carrier(devices: Mapping[str, NetworkDevice], name: str) -> str:
    """Return the parent of a VLAN, or of the VLAN in a bridge. Any other device carries tags itself."""
    ports = devices[name].ports if name in devices and devices[name].kind == "bridge" else ()
    parents = {devices[each].parent for each in ports or (name,) if each in devices}
    return (parents.pop() if len(parents) == 1 else "") or name


def default_route_device(devices: Iterable[NetworkDevice]) -> str:
    """Return the name of the device that has the default gateway, or an empty text."""
    return next((device.name for device in devices if device.gateway), "")
