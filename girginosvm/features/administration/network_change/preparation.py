"""Plans the change of this host, and refuses one that would break a network of VMs or a setting of the node."""

from __future__ import annotations

from collections.abc import Sequence

from girginosvm.core.host.network_types import NetworkDevice
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.network_change.device_layout import ChangeOptions, plan_change, refusal
from girginosvm.features.network.host_network.tester import tunnel_bytes
from girginosvm.features.network.network.load_desired import empty_routing
from girginosvm.features.network.network.records import Network, all_networks
from girginosvm.features.shared.context import NodeContext
from girginosvm.hypervisor.host_network.interface import HostChange
from girginosvm.hypervisor.host_network.trunk import default_route_device, find_trunk


async def prepare_change(context: NodeContext, options: ChangeOptions) -> HostChange | None:
    """Return the change that this host needs now, if any. Raises Conflict, or HostError ``interface-unmanaged``."""
    devices = await context.host.routing.devices()
    networks = [each for each in await context.read(all_networks) if each.node in ("", context.node)]
    _require_not_ours(options, networks, devices)
    routing, settings = await context.read(lambda reader: empty_routing(reader, context)), context.settings
    needed = (routing.address, settings.address, settings.bind, settings.portal_bind, settings.replication_address)
    change = plan_change(options, context.node, devices, context.host.networking.replication_address(), needed)
    _require_settings_hold(context, options, change)
    if change == HostChange():
        return None
    trunk = find_trunk(devices, default_route_device(devices), routing)
    if (change.replication_address or "").startswith(f"{routing.address}/"):  # `none` would take it from the host
        raise refusal(phrase("{address} is the cluster address of this node", address=routing.address))
    for network in networks:
        if network.kind == "vpc":
            carriers = [
                each for each in devices if any(text.startswith(f"{routing.address}/") for text in each.addresses)
            ]
            _require_mtu(change, carriers, network, tunnel_bytes(network, routing.address))
        elif network.kind == "bridge":
            host_vlan = trunk.host_vlans.get(network.vlan)
            is_on_trunk = network.vlan and not (host_vlan and host_vlan.bridge == network.bridge)
            carriers = [each for each in devices if each.name == (trunk.name if is_on_trunk else network.bridge)]
            _require_mtu(change, carriers, network, network.mtu)
    if change.deleted or any(each.name == options.device and each.managed for each in devices):
        await _require_no_foreign_tap(context, options.device)
    await context.host.networking.check(change)
    return change


def _require_not_ours(options: ChangeOptions, networks: Sequence[Network], devices: Sequence[NetworkDevice]) -> None:
    """Of the devices that girginosvm has created, only the bridge of a network of the kind `bridge` can be given a
    port: a card if the network is untagged, or else the host's own device of its VLAN."""
    port_vlan = next((each.vlan for each in devices if each.name == options.bridge), 0)
    is_ours = any(each.name == options.device and each.managed for each in devices)
    for network in (each for each in networks if each.bridge == options.device):
        takes_card = options.bridge and network.kind == "bridge" and network.vlan in (0, port_vlan)
        if options.deletes or (is_ours and not takes_card):
            detail = phrase("{name} is the bridge of network {network}", name=options.device, network=network.name)
            raise refusal(detail, f"girginosvm net show {network.name}")


def _require_settings_hold(context: NodeContext, options: ChangeOptions, change: HostChange) -> None:
    uplink = context.settings.uplink
    new_ports = (*options.bond, options.bridge) if change.devices else ()
    if uplink and uplink in (*change.deleted, *new_ports):
        setting = "uplink"
    elif options.addresses and context.settings.replication_address:
        setting = "replication_address"
    else:
        return
    raise refusal(
        phrase("the node's setting {setting} contradicts this change", setting=setting),
        phrase("remove it from /etc/girginosvm/girginosvm.toml, and restart girginosvm there"),
    )


def _require_mtu(change: HostChange, carriers: Sequence[NetworkDevice], network: Network, needed: int) -> None:
    for spec in change.devices:
        if any(each.name == spec.name and spec.mtu < min(needed, each.mtu) for each in carriers):
            raise refusal(
                phrase(
                    "network {network} needs an MTU of {mtu} on {name}",
                    network=network.name,
                    mtu=needed,
                    name=spec.name,
                ),
                f"girginosvm net show {network.name}",
            )


async def _require_no_foreign_tap(context: NodeContext, bridge: str) -> None:
    """A bridge loses its taps when it is deleted or handed to NetworkManager, and the node repairs only its own."""
    for domain in await context.host.domains.observe():
        if any(nic.bridge == bridge and not nic.tap.startswith("gvm") for nic in domain.nics):
            raise refusal(phrase("VM {vm} has an interface on {name}", vm=domain.name, name=bridge))
