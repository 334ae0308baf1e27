"""The actions of the walk that change interfaces, orders and networks."""

from __future__ import annotations

import ipaddress

from tests.simulation.walk.choices import has_changeable_disks, is_own


def _of_interface(c):
    vm = c.suitable_vm(is_own)
    return {"vm": vm.name, "number": c.one(*vm.nics).number, "reset_network": c.chance(0.2)}


def _change_interface(c):
    network, mac = {"network": c.network()}, {"mac": c.one("auto", f"0200.0000.{c.number():04x}")}
    return _of_interface(c) | c.one({"address": "auto"}, network, mac, network | mac) | {"connected": c.chance(0.6)}


def _remove_address(c):
    vm = c.vm(lambda vm: any(nic.secondary_addresses for nic in vm.nics))
    number, address = c.one(*((nic.number, text) for nic in vm.nics for text in nic.secondary_addresses))
    return {"vm": vm.name, "number": number, "address": address}


def _set_order(c):
    """The disk of the VM may be in any pool, also in a volume group, and may be replicated."""
    vm = c.suitable_vm(is_own, has_changeable_disks)
    addresses, space = {"extra_addresses": c.one(0, 1, 2)}, {"extra_disk_gb": c.one(1, 2, 5)}
    return {"vm": vm.name} | c.one(addresses, space, addresses | space)


def change_network(c):
    """Some of the ranges are soon exhausted, and some leave an assigned address out."""
    network = c.item("ListNetworks", lambda network: network.cidr)
    net = ipaddress.ip_network(network.cidr)
    return {"network": network.name} | c.one(
        {"firewall": c.one("open", "web")},
        {"dns": c.one([], ["192.0.2.53"]), "dhcp": not network.dhcp},
        {"range_start": c.one("", str(net[0] + 4)), "range_end": c.one("", str(net[0] + 12))},
    )


INTERFACE_COMMANDS = {
    "ChangeInterface": (3, _change_interface),
    "AddVmAddress": (2, _of_interface),
    "RemoveVmAddress": (2, _remove_address),
    "SetOrder": (2, _set_order),
    "RemoveOrder": (1, lambda c: {"vm": c.item("ListOrders").name}),
}
