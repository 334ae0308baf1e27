"""Secondary addresses and changed interfaces, from a user's command to real packets."""

from __future__ import annotations

import json

import pytest

from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.ipv6 import guest_address
from girginosvm.features.network.network.records import MAX_SECONDARY_ADDRESSES
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.vm.interface.commands import (
    AddVmAddress,
    ChangeInterface,
    RemoveVmAddress,
)
from girginosvm.features.vm.vm.on_host.cloud_init import network_config
from girginosvm.features.vm.vm.on_host.load_desired import desired_vm
from tests.support.network_lab import OUTSIDE, OUTSIDE6, Guest
from tests.support.network_scenarios import DUAL_STACK, add_routed_subnet, assert_carries, change

pytestmark = pytest.mark.host


def add_address(lab, guest, **fields):
    """The guest configures it as cloud-init would."""
    lease = change(lab, guest, AddVmAddress, **fields)["address"]
    config = json.loads(network_config(desired_vm(lab.engine.reader, guest.node.context, guest.id).nics))
    guest.ip(*(f"address replace {text} dev eth0" for text in config["ethernets"]["eth0"]["addresses"]))
    lab.reconcile()
    return guest_address(lease)


def test_bridge_lets_the_most_addresses_pass_and_no_removed_one(new_lab):
    lab = new_lab(has_services=False)
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", firewall="open", **DUAL_STACK))
    guest, other = lab.create_guest(network), lab.create_guest(network)
    for _ in range(MAX_SECONDARY_ADDRESSES - 1):
        change(lab, guest, AddVmAddress, ipv6=True)
    for is_ipv6 in (True, False):
        address = add_address(lab, guest, ipv6=is_ipv6)
        assert other.seen_as(guest, address) == (other.address6 if is_ipv6 else other.address)
        change(lab, guest, RemoveVmAddress, address=address)
        lab.reconcile()
        assert other.is_blocked(guest, address)
    assert other.seen_as(guest, guest.address) == other.address


def test_routed_secondary_addresses_have_the_firewall_and_follow_a_migration(new_lab):
    lab = new_lab(2, has_services=False)
    singles = {"addresses": ("198.51.100.77", "198.51.100.78"), "cidr6": "2001:db8:ffff::/64"}
    for network in (add_routed_subnet(lab), lab.run(AddNetwork(name="one", bridge="br-one", kind="routed", **singles))):
        guest = lab.create_guest(network, firewall="web")
        added = {add_address(lab, guest): OUTSIDE, add_address(lab, guest, ipv6=True): OUTSIDE6}
        assert {own: lab.outside.seen_as(guest, own) for own in added} == added
        assert guest.node.call(guest.node.context.host.routing.answered_addresses) >= added.keys()
        source = guest.node
        lab.migrate(guest)
        assert source.call(source.context.host.routing.answered_addresses).isdisjoint(added)
        for own in added:  # without an announcement, the router would keep the old node for longer
            assert lab.outside.connect(guest, own, 443, seconds=4)
            assert lab.outside.is_blocked(guest, own, 22)


@pytest.mark.parametrize(
    "command",
    [
        AddNetwork(name="nat", bridge="br-own", kind="nat", cidr="10.5.0.0/24", gateway="10.5.0.1"),
        CreateVpc(name="vpc", cidr="10.5.0.0/24"),
    ],
    ids=["nat", "vpc"],
)
def test_secondary_address_is_translated_and_leaves_other_connections_alone(new_lab, command):
    lab = new_lab(has_services=False)
    lab.run(command)
    network = lab.engine.reader.value("SELECT id FROM network WHERE name = ?", (command.name,))
    guest = lab.create_guest({"network": network}, firewall="web")
    client, server = guest.connect(lab.outside, OUTSIDE, 81)
    address = add_address(lab, guest)
    assert_carries(server, client)
    guest.ip(f"route add {OUTSIDE} via {guest.nic.gateway} src {address}")
    assert guest.seen_as(lab.outside, OUTSIDE) == guest.node.address
    change(lab, guest, RemoveVmAddress, address=address)
    lab.reconcile()
    assert guest.is_blocked(lab.outside, OUTSIDE)
    assert_carries(server, client)


def test_routed_guest_works_only_with_its_new_mac_address(new_lab):
    lab = new_lab(has_services=False)
    old = lab.create_guest(add_routed_subnet(lab))
    assert lab.outside.seen_as(old, old.address) == OUTSIDE
    change(lab, old, ChangeInterface, mac="0050.5600.0102")
    lab.reconcile()
    assert old.is_blocked(lab.outside, OUTSIDE)
    old.node.ip(f"link delete {old.nic.tap}")
    new = Guest(lab, old.node, old.id)
    lab.reconcile()
    assert [lab.outside.seen_as(new, own) for own in (old.address, old.address6)] == [OUTSIDE, OUTSIDE6]
