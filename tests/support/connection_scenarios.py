"""Real packets that show what guests can put into the tables of their host's kernel, and how long it stays there."""

from __future__ import annotations

import select
import socket
from ipaddress import IPv6Address
from pathlib import Path

import msgspec

from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.network.firewall.commands import ApplyFirewall, SetFirewall, SetPreset
from girginosvm.features.network.firewall.handlers import show_firewall
from girginosvm.features.network.firewall.queries import ShowFirewall
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.hypervisor.net import frames
from tests.support.isolation_scenarios import TCP_REPAIR, add_routed_network, add_vpc, default_network, received, udp
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import ADMIN, OUTSIDE, OUTSIDE6
from tests.support.network_scenarios import add_routed_subnet, assert_carries

LIMIT = 16


def tracked(node, text):
    """The entries of a node's table of connections that contain this text."""
    lines = node.call(Path("/proc/thread-self/net/nf_conntrack").read_text).splitlines()
    return [line for line in lines if text in line]


def set_limit(lab, limit):
    for node in lab.nodes:
        node.context.settings = msgspec.structs.replace(node.context.settings, max_connections=limit)
    lab.reconcile()


def promote(lab, port):
    lab.engine.run(PromoteCenter(node=lab.nodes[0].id, bind=f"0.0.0.0:{port}", public_url="https://panel.example"))
    lab.reconcile()


def add_bridged_network(lab, name="lan"):
    return lab.run(AddNetwork(name=name, bridge=f"br-{name}", cidr="10.8.0.0/24"))


def count_delivered(sender, receiver, address, port, attempts):
    """Send one datagram from each of many ports, and return how many arrive."""
    listener = udp(receiver, port)
    for _ in range(attempts):
        udp(sender, 0).sendto(b"x", (address, port))
    return len(received(listener))


def vanish(connection):
    """End it without a packet, as a power failure does."""
    connection.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)
    connection.close()


def put_uplink_into_a_bridge(node):
    node.ip(
        f"link add br0 up address {node.mac} type bridge",
        *("address flush dev eth0", "link set eth0 master br0", f"address add {node.address}/24 dev br0"),
        f"route replace default via {OUTSIDE}",
    )


def guests_behind_nat_take_no_port_of_their_node(lab):
    nat6 = lab.run(
        AddNetwork(name="six", bridge="br-six", kind="nat", cidr="10.6.0.0/24", gateway="10.6.0.1", cidr6="fd00:6::/64")
    )
    guests = {OUTSIDE: lab.create_guest(add_vpc(lab)), OUTSIDE6: lab.create_guest(nat6)}
    for address, guest in guests.items():
        for port in (22, 1995, 7789, 16509, 49152):
            _, server = guest.connect(lab.outside, address, 80, source_port=port)
            assert 17_000 <= server.getpeername()[1] < 49_152
    node, server = lab.nodes[0], udp(lab.outside, 53)
    node.context.settings = msgspec.structs.replace(node.context.settings, raft_port=20_000)
    promote(lab, 19_999)
    for port in (19_999, 20_000, 20_001):
        udp(guests[OUTSIDE], port).sendto(b"question", (OUTSIDE, 53))
    assert server.recvfrom(100)[1] == (node.address, 20_001)


def guests_reach_only_the_name_server_among_link_local_addresses(lab):
    lab.outside.ip("address add 169.254.7.7/32 dev switch")
    for network in (default_network(lab), add_routed_network(lab)):
        guest = lab.create_guest(network)
        assert guest.seen_as(lab.outside, "169.254.7.7", 53)
        assert guest.is_blocked(lab.outside, "169.254.7.7", 80)


def bridges_without_firewall_are_not_tracked(lab):
    guarded, plain = add_bridged_network(lab), add_bridged_network(lab, "plain")
    locked = lab.create_guest(guarded, firewall="locked")
    left, right = lab.create_guest(plain), lab.create_guest(plain)
    left.seen_as(right, right.address, 8080)
    assert not tracked(locked.node, "dport=8080")
    announcer = udp(locked, 5000)
    announcer.setsockopt(socket.SOL_SOCKET, socket.SO_BROADCAST, 1)
    lab.create_guest(guarded)
    announcer.sendto(b"to all", ("10.8.0.255", 8081))
    assert ["zone=" in line for line in tracked(locked.node, "dport=8081")] == [True]


def address_that_changes_its_owner_while_no_agent_runs_keeps_no_connection(lab):
    network, (node,) = add_routed_subnet(lab), lab.nodes
    staying, old = lab.create_guest(network), lab.create_guest(network)
    kept = staying.connect(lab.outside, OUTSIDE, 81)
    old.ip(f"address add {old.address6}234/64 dev eth0")
    for address in (old.address, f"{old.address6}234"):
        vanish(lab.outside.connect(old, address, 443)[0])
    assert len(tracked(node, "dport=443 ")) == 2
    node.reconcilers = []
    lab.delete_guest(old)
    node.restart_agent()
    new = lab.create_guest(network, address=old.address, address6=old.address6)
    assert not tracked(node, "dport=443 ")
    assert old.nic.mac not in node.ip("neighbour")
    assert lab.outside.seen_as(new, new.address) == OUTSIDE
    assert_carries(*reversed(kept))


def new_owner_of_an_address_inherits_no_connection_on_another_node(lab):
    vpc, other = add_vpc(lab), add_vpc(lab, "other")
    server, old = lab.create_guest(vpc, 1), lab.create_guest(vpc)
    lab.run(SetFirewall(vm=server.id, document=f"[{{protocol: udp, source: {old.address}}}]"))
    _, twin = lab.create_guest(other, 1), lab.create_guest(other, 1)
    assert twin.address == old.address
    kept = twin.connect(lab.outside, OUTSIDE, 81)
    service = udp(server, 53)
    udp(old, 5000).sendto(b"question", (server.address, 53))
    service.sendto(b"answer", service.recvfrom(100)[1])
    lab.run(SetFirewall(vm=server.id, rules=()))
    lab.delete_guest(old)
    new = lab.create_guest(vpc, address=old.address)
    server.seen_as(new, new.address)
    udp(new, 5000).sendto(b"unasked", (server.address, 53))
    assert not received(service), "a new VM continues the connection of the last owner of its address"
    assert_carries(*reversed(kept))


def vm_that_moves_leaves_only_its_connections_to_vms_that_stay(lab):
    vpc = add_vpc(lab)
    moving, staying = lab.create_guest(vpc), lab.create_guest(vpc, firewall="locked")
    source, (client, server) = moving.node, staying.connect(moving, moving.address, 5432)
    moving.connect(lab.outside, OUTSIDE, 8080)
    assert tracked(source, "dport=8080")
    for _ in ("away", "back"):
        lab.migrate(moving)
        assert not tracked(source, "dport=8080")
        assert_carries(server, client)


def packets_that_a_routed_vm_refuses_are_counted_and_not_tracked(lab):
    network, (node,) = add_routed_subnet(lab), lab.nodes
    small, large = lab.create_guest(network), lab.create_guest(network)
    refused = [{"action": "drop", "protocol": "udp", "ports": port} for port in ("53", "54")]
    for guest, ports in ((small, [80]), (large, range(80, 100))):  # many rules get chains of their own
        accepted = [{"protocol": "tcp", "ports": str(port)} for port in ports]
        lab.run(SetFirewall(vm=guest.id, document=msgspec.json.encode(accepted + refused).decode()))

    def counters(guest):
        shown = node.call(show_firewall, node.context, ShowFirewall(vm=guest.id), ADMIN)
        # The defaults also count what the bridge sends by itself.
        return [rule.packets for rule in shown.rules if rule.packets and rule.origin == "vm"]

    for guest in (small, large):
        assert lab.outside.seen_as(guest, guest.address) == OUTSIDE
        for port in (53, 54):
            assert count_delivered(lab.outside, guest, guest.address, port, 2) == 0
        lab.outside.socket(socket.AF_INET6, socket.SOCK_DGRAM).sendto(b"x", (guest.address6, 53))
    wait_until(lambda: (counters(small), counters(large)) == ([1, 3, 2], [1, 3, 2]), 20, "the counters")
    assert not tracked(node, "dport=53 ") + tracked(node, "dport=54 ")
    lab.run(ApplyFirewall(vm=large.id))
    assert (counters(small), counters(large)) == ([1, 3, 2], [])
    for guest in (small, large):
        lab.run(SetPreset(vm=guest.id, name="open"))
        assert lab.outside.seen_as(guest, guest.address, 22) == OUTSIDE
    assert "girginosvm_routed" not in node.run("nft", "list tables")


def open_connections_end_on_request(lab):
    lan, routed = add_bridged_network(lab), add_routed_network(lab)
    for network, peer in ((routed, lab.outside), (lan, lab.create_guest(lan))):
        guest, other = (lab.create_guest(network, firewall="ssh-only") for _ in range(2))
        (client, server), kept = (peer.connect(each, each.address, 22) for each in (guest, other))
        lab.run(SetPreset(vm=guest.id, name="web"))
        assert_carries(client, server)
        lab.run(ApplyFirewall(vm=guest.id, end_connections=True))
        for end in (server, client):  # the guest first: its packet must not count as a new connection
            end.sendall(b"late")
        assert (received(client), received(server)) == (b"", b"")
        assert_carries(*kept)
        later = peer.connect(guest, guest.address, 80)
        guest.node.restart_agent()
        lab.run(ApplyFirewall(vm=guest.id))
        assert_carries(*later)


def each_guest_has_its_own_limit_of_connections(lab):
    set_limit(lab, LIMIT)
    routed, lan = add_routed_network(lab), add_bridged_network(lab)
    for port, network in enumerate((routed, routed), 81):
        guest = lab.create_guest(network, firewall="open")
        guest.seen_as(lab.outside, OUTSIDE)
        assert LIMIT // 2 < count_delivered(guest, lab.outside, OUTSIDE, port, 3 * LIMIT) <= LIMIT
        assert 3 * LIMIT < count_delivered(lab.outside, guest, guest.address, 53, 6 * LIMIT) <= 4 * LIMIT
    for port, network in enumerate((default_network(lab), add_vpc(lab), add_vpc(lab, "other")), 91):
        guest = lab.create_guest(network)
        guest.seen_as(lab.outside, OUTSIDE)
        assert 0 < count_delivered(guest, lab.outside, OUTSIDE, port, LIMIT) <= LIMIT // 4
    sender, receiver = lab.create_guest(lan, firewall="locked"), lab.create_guest(lan)
    sender.seen_as(receiver, receiver.address)
    assert LIMIT // 2 < count_delivered(sender, receiver, receiver.address, 53, 3 * LIMIT) <= LIMIT
    lab.nodes[0].restart_agent()
    lab.reconcile()
    assert count_delivered(sender, receiver, receiver.address, 54, LIMIT) <= 1
    set_limit(lab, 0)
    assert count_delivered(sender, receiver, receiver.address, 55, 3 * LIMIT) == 3 * LIMIT


def ports_of_a_node_take_no_entries_and_can_be_redirected_to(lab):
    first, second = lab.nodes
    put_uplink_into_a_bridge(first)
    promote(lab, 1997)
    vpc = add_vpc(lab)
    near, far = lab.create_guest(vpc, firewall="locked"), lab.create_guest(vpc, 1)
    assert_carries(*near.connect(far, far.address, 22))
    assert not tracked(first, "port=4789 ")
    for port in (1995, 1996, 1997, 7789):
        assert_carries(*second.connect(first, first.address, port))
        assert not tracked(first, f"port={port} ")
    assert_carries(*first.connect(first, first.address, 1996))
    redirect = "type nat hook prerouting priority -100; tcp dport 443 redirect to :1997;"
    first.run("nft", f"table ip host {{ chain panel {{ {redirect} }}; }}")
    listener, client = first.socket(), lab.outside.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("", 1997))
    listener.listen()
    client.connect((first.address, 443))
    assert select.select([listener], [], [], 20)[0]


def node_whose_uplink_is_a_bridge_relays_without_tracking(lab):
    first, _ = lab.nodes
    put_uplink_into_a_bridge(first)
    first.run(
        "nft", "table inet host { chain forward { type filter hook forward priority 10; ct state invalid drop; }; }"
    )
    lab.outside.set("ipv4/conf/all/accept_redirects", 0)
    lab.outside.set("ipv4/conf/switch/accept_redirects", 0)
    network = add_routed_network(lab)
    lab.create_guest(network, firewall="web")
    far = lab.create_guest(network, 1, firewall="web")
    assert lab.outside.seen_as(far, far.address) == OUTSIDE
    assert not tracked(first, "dport=80 ")


def unused_addresses_of_a_prefix_take_no_neighbour_entries(lab):
    network = add_routed_subnet(lab)
    near, far, bystander = lab.create_guest(network), lab.create_guest(network, 1), lab.create_guest(network)
    scanner, wire = lab.outside.socket(socket.AF_INET6, socket.SOCK_DGRAM), bystander.frames("eth0", frames.IPV6)
    lab.run(SetFirewall(vm=bystander.id, default_in="accept"))
    for guest in (near, far):
        guest.ip(f"address add {guest.address6}234/64 dev eth0")
        assert lab.outside.seen_as(guest, f"{guest.address6}234") == OUTSIDE6
    near.node.ip(f"link set {near.nic.tap} down")  # the bridge forgets where it is
    for guest in (near, far):
        for number in range(50):
            scanner.sendto(b"scan", (f"{guest.address6}:bad:{number}", 9))
    assert [node.ip("neighbour show nud all").count(":bad:") for node in lab.nodes] == [0, 0]
    assert b"scan" not in received(wire), "another guest has got the packets"


def guest_with_a_prefix_cannot_fill_the_table_of_neighbours(lab):
    guest = lab.create_guest(add_routed_subnet(lab))
    wire, gateway, own = guest.frames("eth0", 0), IPv6Address("fe80::1"), IPv6Address(guest.address6)
    body = bytes(4) + gateway.packed + b"\1\1" + bytes.fromhex(guest.nic.mac.replace(":", ""))
    sent = [frames._icmpv6(guest.nic.mac, own + n, IPv6Address("ff02::1:ff00:1"), 135, body) for n in range(800)]
    for frame in sent:
        wire.send(frame)
    assert 100 < guest.node.ip("neighbour").count(guest.nic.mac) < len(sent)


# By the number of nodes that they need.
SCENARIOS = {
    guests_behind_nat_take_no_port_of_their_node: 1,
    guests_reach_only_the_name_server_among_link_local_addresses: 1,
    bridges_without_firewall_are_not_tracked: 1,
    address_that_changes_its_owner_while_no_agent_runs_keeps_no_connection: 1,
    new_owner_of_an_address_inherits_no_connection_on_another_node: 2,
    vm_that_moves_leaves_only_its_connections_to_vms_that_stay: 2,
    packets_that_a_routed_vm_refuses_are_counted_and_not_tracked: 1,
    open_connections_end_on_request: 1,
    each_guest_has_its_own_limit_of_connections: 1,
    ports_of_a_node_take_no_entries_and_can_be_redirected_to: 2,
    node_whose_uplink_is_a_bridge_relays_without_tracking: 2,
    unused_addresses_of_a_prefix_take_no_neighbour_entries: 2,
    guest_with_a_prefix_cannot_fill_the_table_of_neighbours: 1,
}
