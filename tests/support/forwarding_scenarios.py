"""Scenarios with forwarded ports, for a ``NetworkLab`` of two nodes."""

from __future__ import annotations

import select
import socket

from girginosvm.features.network.firewall.commands import ApplyFirewall, SetFirewall
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from tests.support.network_lab import OUTSIDE
from tests.support.network_scenarios import assert_carries

CIDR = "10.9.0.0/24"


def forward(lab, guest, port, vm_port, count=1):
    """Forward ports for TCP and UDP, and return the two IDs. The nodes set it up in their next round."""
    commands = (
        AddForward(vm=guest.id, port=port, vm_port=vm_port, count=count, protocol=name) for name in ("tcp", "udp")
    )
    return [lab.engine.run(command)["forward"] for command in commands]


def udp_socket(namespace, port=0, address=""):
    opened = namespace.socket(socket.AF_INET, socket.SOCK_DGRAM)
    opened.bind((address, port))
    return opened


def has_data(receiver):
    return bool(select.select([receiver], [], [], 0.2)[0])


def assert_echo(sender, receiver, target, seen_as=OUTSIDE, size=100):
    sender.sendto(b"q" * size, target)
    data, client = receiver.recvfrom(9000)
    assert (data, client[0]) == (b"q" * size, seen_as)
    receiver.sendto(b"a" * size, client)
    assert sender.recvfrom(9000) == (b"a" * size, target)


def assert_reaches(client, node, port, guest, vm_port=22, seen_as=OUTSIDE):
    """TCP and UDP carry more than fits into a packet, in both directions."""
    ends = client.connect(guest, node.address, port, server_port=vm_port)
    assert ends, f"no connection to {node.address}, port {port}"
    assert ends[1].getpeername()[0] == seen_as
    assert_carries(*ends)
    assert_carries(*reversed(ends))
    with udp_socket(guest, vm_port) as receiver:
        assert_echo(udp_socket(client), receiver, (node.address, port), seen_as, size=4000)


def is_closed(client, node, port, guest, vm_port=22):
    return client.connect(guest, node.address, port, server_port=vm_port, seconds=0.2) is None


def create_twins(lab):
    """Return guests of the first node in two VPCs and a NAT network, all with one address, by their forwarded port."""
    networks = [CreateVpc(name=name, cidr=CIDR) for name in ("one", "two")]
    networks.append(AddNetwork(name="three", kind="nat", bridge="br-three", cidr=CIDR, gateway="10.9.0.1"))
    guests = {port: lab.create_guest(lab.engine.run(network)) for port, network in enumerate(networks, 2201)}
    assert len({guest.address for guest in guests.values()}) == 1
    for port, guest in guests.items():
        forward(lab, guest, port, 22)
    lab.reconcile()
    return guests


def check_every_node_leads_to_the_right_guest(lab, guests):
    for node in lab.nodes:
        for port, guest in guests.items():
            assert_reaches(lab.outside, node, port, guest)
            for other in set(guests.values()) - {guest}:
                assert_reaches(other, node, port, guest, seen_as=other.node.address)


def check_firewall_applies_and_twin_cannot_open_it(lab, guests):
    guest, twin = guests[2201], guests[2202]
    lab.run(SetFirewall(vm=guest.id, document=f"[{{source: {OUTSIDE}}}]"))
    for node in lab.nodes:
        assert_reaches(lab.outside, node, 2201, guest)
    assert is_closed(twin, guest.node, 2201, guest)
    client, server = lab.outside.connect(guest, lab.nodes[1].address, 2201, server_port=22)
    lab.run(SetFirewall(vm=guest.id, document=f"[{{source: {CIDR}}}]"))
    lab.run(ApplyFirewall(vm=guest.id, end_connections=True))
    client.send(b"ended")
    assert not has_data(server)
    with udp_socket(guest, 22) as receiver, udp_socket(twin, 22) as other:
        for node in lab.nodes:
            assert is_closed(lab.outside, node, 2201, guest)
            sender = udp_socket(lab.outside, address=OUTSIDE)
            sender.sendto(b"first", (node.address, 2201))
            other.sendto(b"looks like the answer", sender.getsockname())
            assert not has_data(sender)
            sender.sendto(b"second", (node.address, 2201))
            assert not has_data(receiver)
    lab.run(SetFirewall(vm=guest.id, document="[{protocol: tcp, ports: '22'}, {protocol: udp, ports: '22'}]"))


def check_port_follows_migration(lab, guests):
    """A UDP client keeps its socket, and so would keep the entries that lead to the old node."""
    senders = {(node.address, 2201): udp_socket(lab.outside) for node in lab.nodes}
    with udp_socket(guests[2201], 22) as receiver:
        for target, sender in senders.items():
            assert_echo(sender, receiver, target)
        lab.migrate(guests[2201])
        for target, sender in senders.items():
            assert_echo(sender, receiver, target)
    check_every_node_leads_to_the_right_guest(lab, guests)


def check_changes_apply_to_open_connections(lab, guests):
    old, new, node = guests[2202], guests[2203], lab.nodes[1]
    sender, target = udp_socket(lab.outside), (node.address, 5000)
    sender.sendto(b"before the forward", target)
    tcp, udp = forward(lab, old, 5000, 53)
    lab.reconcile()
    assert_echo(sender, udp_socket(old, 53), target)
    client, server = lab.outside.connect(old, node.address, 5000, server_port=53)
    for each in lab.nodes:
        each.restart_agent()
    lab.run(ChangeForward(forward=udp, vm=new.id))
    assert_echo(sender, receiver := udp_socket(new, 53), target)
    assert_carries(client, server)
    lab.engine.run(RemoveForward(forward=tcp))
    lab.run(RemoveForward(forward=udp))
    client.send(b"late")
    sender.sendto(b"late", target)
    assert (has_data(server), has_data(receiver)) == (False, False)


def forwarded_ports_reach_their_guests_only(lab):
    guests = create_twins(lab)
    check_firewall_applies_and_twin_cannot_open_it(lab, guests)
    check_every_node_leads_to_the_right_guest(lab, guests)
    check_port_follows_migration(lab, guests)
