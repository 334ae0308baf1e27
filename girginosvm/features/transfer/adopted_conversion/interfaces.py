"""Puts the interfaces of a converted VM into networks, with the MAC addresses that they have."""

from __future__ import annotations

import ipaddress
import itertools

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.host.host_types import ObservedNic
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.network.network import reservations
from girginosvm.features.network.network import service as networks
from girginosvm.features.network.network.definition import prefixes
from girginosvm.features.network.network.records import Network, get_network, networks_on_bridge
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.desired_state import tap_name
from girginosvm.features.vm.vm.records import Nic, Vm, nics_of
from girginosvm.state.tx import Tx


def parse_address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Return an address, or the first one of an IPv6 prefix. Raises Invalid ``address-invalid``."""
    try:
        return ipaddress.IPv6Interface(text).ip if ":" in text else ipaddress.IPv4Address(text)
    except ValueError as error:
        detail = phrase("{address} is not an IP address", address=repr(text))
        raise Invalid("address-invalid", detail, errors=(field_error("/addresses", detail),)) from error


def connect(tx: Tx, vm: Vm, nics: tuple[ObservedNic, ...], chosen: tuple[str, ...], addresses: tuple[str, ...]) -> None:
    """Replace the interfaces of a VM by ``nics``. Those that girginosvm has created stay as they are.

    ``chosen`` has the networks of the others. Each address goes to the first of them whose network has it.
    """
    macs = {nic.mac for nic in nics}
    for old in nics_of(tx, vm.id):
        if not old.network or old.mac not in macs:
            networks.release(tx, vm.id, mac=old.mac)
            rows.delete_nic(tx, old.mac)
    kept = {nic.mac: nic.n for nic in nics_of(tx, vm.id)}
    foreign, unused = [nic for nic in nics if nic.mac not in kept], list(addresses)
    if chosen and len(chosen) != len(foreign):
        detail = phrase("name one network for each interface; VM {name} has {count}", name=vm.name, count=len(foreign))
        raise Invalid("network-invalid", detail)
    numbers = (number for number in itertools.count() if number not in kept.values())
    for position, nic in enumerate(foreign):
        network = get_network(tx, chosen[position]) if chosen else _network_of_bridge(tx, nic, unused)
        address, address6 = _take(unused, network, 4), _take(unused, network, 6)
        if network.cidr and not (address or chosen):  # with another address, the filter would cut the guest off
            detail = phrase(
                "name the address of interface {mac} with --address, or let it get a new one with --network {network}",
                mac=nic.mac,
                network=network.name,
            )
            raise Invalid("address-invalid", detail)
        _insert(tx, vm, next(numbers), nic.mac, network, address, address6)
    if unused:
        detail = phrase("no interface of VM {name} can have the address {address}", name=vm.name, address=unused[0])
        raise Invalid("address-outside", detail)


def _inside(addresses: list[str], network: Network) -> list[str]:
    ranges = [ipaddress.ip_network(prefix) for prefix in prefixes(network)]
    return [text for text in addresses if any(parse_address(text) in each for each in ranges)]


def _take(addresses: list[str], network: Network, version: int) -> str:
    found = next((text for text in _inside(addresses, network) if (":" in text) == (version == 6)), "")
    if found:
        addresses.remove(found)
    return found


def _network_of_bridge(tx: Tx, nic: ObservedNic, addresses: list[str]) -> Network:
    candidates = networks_on_bridge(tx, nic.bridge)
    if not candidates:
        detail = phrase(
            "interface {mac} is connected to {bridge}, which no network uses; add one, or choose one with --network",
            mac=nic.mac,
            bridge=nic.bridge,
        )
        raise Conflict("bridge-unknown", detail)
    return max(candidates, key=lambda network: bool(_inside(addresses, network)))


def _insert(tx: Tx, vm: Vm, number: int, mac: str, network: Network, address: str, address6: str) -> None:
    if vm.node in networks.nodes_without(tx, [network.id]):
        node = nodes.node_name(tx, vm.node)
        detail = phrase("node {node} does not have network {name}", node=node, name=network.name)
        raise Conflict("network-unavailable", detail)
    if taken := tx.value("SELECT name FROM vm_nic JOIN vm ON vm.id = vm_nic.vm WHERE mac = ?", (mac,)):
        raise Conflict("mac-taken", phrase("VM {taken} already has the MAC address {mac}", taken=taken, mac=mac))
    reservations.release_device(
        tx, network.id, mac
    )  # `net address sync` may have reserved the address for this very VM
    lease = networks.lease(
        tx, network.id, vm=vm.id, nic=number, project=vm.project, address=address, address6=address6, mac=mac
    )
    tap = tap_name(vm.id, number)
    rows.insert_nic(tx, Nic(vm=vm.id, n=number, network=network.id, mac=mac, address=lease.address, tap=tap))
