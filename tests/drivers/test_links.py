"""Disconnected interfaces and trunks, from a user's command to real frames."""

from __future__ import annotations

import select
import socket
import struct

import pytest

from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.vm.interface.commands import ChangeInterface
from tests.support.network_lab import Namespace
from tests.support.network_scenarios import DUAL_STACK, change

pytestmark = pytest.mark.host
STRANGER = "02:00:00:00:00:99"


def plug_in(lab, **fields):
    """Return a guest, and sockets for frames in it and at the switch behind its bridge."""
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", firewall="open", **DUAL_STACK))
    guest, switch = lab.create_guest(network, **fields), Namespace(lab.stack)
    guest.node.ip(f"link add card up master br-lan type veth peer name eth0 netns {switch.pid}")
    switch.ip("link set eth0 up", "link show eth0")
    guest.node.ip("link show card")
    return guest, guest.frames("eth0"), switch.frames("eth0")


def set_link(lab, guest, **fields):
    change(lab, guest, ChangeInterface, **fields)
    lab.reconcile()


def syn(mac, *vlans, port=443, source="10.99.0.1", target="10.99.0.2", tag=0x8100):
    header = struct.pack("!BxH4xBB2x4s4s", 0x45, 40, 64, 6, socket.inet_aton(source), socket.inet_aton(target))
    checksum = -int.from_bytes(header) % 0xFFFF
    packet = header[:10] + checksum.to_bytes(2) + header[12:] + struct.pack("!HH8xBBH4x", 40000, port, 0x50, 2, 1000)
    tags = b"".join(struct.pack("!HH", tag, vlan) for vlan in vlans)
    return b"\xff" * 6 + bytes.fromhex(mac.replace(":", "")) + tags + b"\x08\x00" + packet


def received(end, seconds=0.2):
    while select.select([end], [], [], seconds)[0]:
        yield end.recv(2000)


def passes(sender, receiver, frame):
    list(received(receiver, 0))
    sender.send(frame)
    return any(frame[-40:] in each for each in received(receiver))


def test_trunk_passes_only_its_vlans_with_its_mac_and_never_to_management_ports(new_lab):
    lab = new_lab(has_services=False)
    guest, inside, switch = plug_in(lab)
    mac = guest.nic.mac
    assert (passes(inside, switch, syn(mac, 10)), passes(switch, inside, syn(STRANGER, 10))) == (False, False)
    set_link(lab, guest, vlans="10;20-21")
    vlans = (9, 10, 20, 21, 22)
    assert [vlan for vlan in (0, *vlans) if passes(inside, switch, syn(mac, vlan))] == [10, 20, 21]
    assert [vlan for vlan in vlans if passes(switch, inside, syn(STRANGER, vlan))] == [10, 20, 21]
    frames = {
        "its own address": syn(mac, source=guest.address),
        "another address without a tag": syn(mac),
        "another MAC address": syn(STRANGER, 10),
        "two tags": syn(mac, 10, 30),
        "a provider's tag": syn(mac, 10, tag=0x88A8),
        "a node's web server": syn(mac, 10, target=guest.node.address),
        "a node's API": syn(mac, 10, target=guest.node.address, port=1996),
    }
    passed = [name for name, frame in frames.items() if passes(inside, switch, frame)]
    assert passed == ["its own address", "a node's web server"]
    set_link(lab, guest, vlans="")
    assert not passes(inside, switch, syn(mac, 10))


def test_firewall_applies_inside_of_vlans(new_lab):
    lab = new_lab(has_services=False)
    guest, inside, switch = plug_in(lab, firewall="web")
    set_link(lab, guest, vlans="10")
    assert [port for port in (443, 3306) if passes(switch, inside, syn(STRANGER, 10, port=port))] == [443]
    assert passes(inside, switch, syn(guest.nic.mac, 10))


def test_disconnected_interface_passes_nothing_and_is_announced_only_when_it_is_connected(new_lab):
    lab = new_lab(has_services=False)
    guest, inside, switch = plug_in(lab)
    own = syn(guest.nic.mac, source=guest.address)
    for is_connected in (False, True):
        list(received(switch))
        set_link(lab, guest, connected=is_connected)
        assert any(frame[6:14] == own[6:12] + b"\x08\x06" for frame in received(switch)) == is_connected
        assert (passes(inside, switch, own), passes(switch, inside, syn(STRANGER))) == (is_connected, is_connected)
