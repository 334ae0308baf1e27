"""Real packets that show whether guests are kept apart from each other and from their nodes.

``python -m tests.support.isolation_scenarios NAME...`` runs scenarios without pytest, as in a host with its own kernel.
"""

from __future__ import annotations

import select
import socket
import sys
from contextlib import ExitStack
from ipaddress import IPv6Address

import msgspec

from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.access.customer.project_commands import ChangeProject
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.network.firewall.api_access import AllowApiAccess
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.libvirt.facts import _addresses
from girginosvm.hypervisor.net.frames import _icmpv6
from tests.support.feature_engine import FACTS
from tests.support.network_lab import OUTSIDE, NetworkLab

TCP_REPAIR = 19
SMALL_CONNTRACK_MAX = 200


def default_network(lab):
    return lab.engine.rows("SELECT id AS network FROM network WHERE kind = 'nat'")[0]


def add_routed_network(lab):
    lab.outside.ip(f"route add 203.0.113.8/29 via {lab.nodes[0].address}")
    return lab.run(AddNetwork(name="pub", bridge="br-pub", kind="routed", cidr="203.0.113.8/29", gateway="203.0.113.9"))


def add_vpc(lab, name="acme", **fields):
    return lab.run(CreateVpc(name=name, cidr="10.9.0.0/24", **fields))


def udp(namespace, port):
    opened = namespace.socket(socket.AF_INET, socket.SOCK_DGRAM)
    opened.bind(("", port))
    return opened


def received(opened, seconds=0.2):
    """All that has arrived. Packets between namespaces arrive before the call that sends them returns."""
    data = b""
    while select.select([opened], [], [], seconds)[0] and (chunk := opened.recv(65536)):
        data += chunk
    return data


def guest_behind_nat_gets_no_frames_of_a_vpc(lab):
    vpc = add_vpc(lab, isolated=True)
    near, far, other = lab.create_guest(vpc), lab.create_guest(vpc, 1), lab.create_guest(default_network(lab))
    far.seen_as(near, near.address)
    other.seen_as(far.node, far.node.address)
    far.node.set("ipv4/ip_local_port_range", "40000 40199")  # VXLAN takes its source ports from it
    listener = udp(other, 4789)
    for port in range(40000, 40200):
        listener.sendto(b"", (far.node.address, port))
    receiver = udp(near, 7000)
    for port in range(7001, 7004):
        udp(far, port).sendto(b"private", (near.address, 7000))
    assert b"private" not in received(listener), "a guest of the network default has got the frames of the VPC"
    assert b"private" in received(receiver)


def vpcs_without_firewall_keep_their_answers_apart(lab):
    lab.create_guest(default_network(lab), firewall="web")  # any firewall on the node switches tracking on
    one, two = (lab.create_guest(add_vpc(lab, name)) for name in ("one", "two"))
    server, first, second = udp(lab.outside, 53), udp(one, 5000), udp(two, 5000)
    first.sendto(b"question", (OUTSIDE, 53))
    asker = server.recvfrom(100)[1]
    second.sendto(b"question", (OUTSIDE, 53))
    server.recvfrom(100)
    server.sendto(b"answer for one", asker)
    assert not received(second), "the answer went to the other VPC"
    assert received(first) == b"answer for one"


def traffic_of_a_network_without_firewall_opens_no_firewall(lab):
    locked = lab.create_guest(add_routed_network(lab), firewall="locked")
    service, client = udp(locked, 53), udp(lab.outside, 5000)
    plain = lab.run(AddNetwork(name="plain", bridge="br-plain"))  # its guests choose their addresses
    left, right = lab.create_guest(plain), lab.create_guest(plain)
    left.ip(f"address add {OUTSIDE} peer {locked.address} dev eth0")
    right.ip(f"address add {locked.address} peer {OUTSIDE} dev eth0")
    asking, answering = udp(left, 5000), udp(right, 53)
    asking.sendto(b"question", (locked.address, 53))
    answering.sendto(b"answer", answering.recvfrom(100)[1])
    asking.recv(100)
    client.sendto(b"unasked", (locked.address, 53))
    assert not received(service), "a packet from outside has reached a locked VM"


def new_vm_inherits_no_connections_with_its_address(lab):
    network = add_routed_network(lab)
    lab.create_guest(network, firewall="web")  # so the node keeps the network's firewall
    old = lab.create_guest(network, firewall="ssh-only")
    client, _ = lab.outside.connect(old, old.address, 22, source_port=5000)
    client.setsockopt(socket.IPPROTO_TCP, TCP_REPAIR, 1)  # it ends without a packet, as after a power failure
    client.close()
    lab.delete_guest(old)
    new = lab.create_guest(network, firewall="locked", address=old.address)
    new.seen_as(lab.outside, OUTSIDE)
    assert lab.outside.is_blocked(new, new.address, 22)
    ends = lab.outside.connect(new, new.address, 22, source_port=5000, seconds=4)  # time for repeated SYNs
    assert ends is None, "a new connection has reached port 22 of a locked VM"


def busy_connection_of_locked_vm_survives_a_migration_and_the_way_back(lab):
    vpc = add_vpc(lab)
    moving = lab.create_guest(vpc, firewall="locked")
    lab.create_guest(vpc, firewall="locked")  # so the first node keeps the VPC
    staying = lab.create_guest(vpc, 1)
    client, server = moving.connect(staying, staying.address, 5432)

    def talk(rounds):
        for sender, receiver in [(client, server), (server, client)] * rounds:
            sender.sendall(b"x" * 50_000)
            assert len(receiver.makefile("rb").read(50_000)) == 50_000

    talk(1)
    lab.migrate(moving)
    talk(60)  # more than the window that the first node remembers
    lab.migrate(moving)
    talk(5)
    lab.engine.ahead_ms += 301_000
    lab.run(AddNetwork(name="later", bridge="br-later"))  # any command moves the log's time
    client.sendall(b"question")
    server.sendall(b"answer")
    assert received(client, 1) == b"answer", "the connection hangs five minutes after the migration"


def own_network_of_a_rule_does_not_include_guests_behind_nat(lab):
    database = lab.create_guest(add_routed_network(lab), firewall="db")
    others = {"default": lab.create_guest(default_network(lab)), "a VPC": lab.create_guest(add_vpc(lab))}
    assert lab.outside.is_blocked(database, database.address, 5432)
    admitted = [name for name, guest in others.items() if guest.connect(database, database.address, 5432, seconds=1)]
    assert not admitted, f"the preset db admits guests of {admitted}"


def dropped_packet_opens_no_connection_of_a_routed_vm(lab):
    guest = lab.create_guest(add_routed_network(lab))
    lab.run(SetFirewall(vm=guest.id, default_in="drop", default_out="drop"))
    inside, outside = udp(guest, 5000), udp(lab.outside, 6000)
    inside.sendto(b"first", (OUTSIDE, 6000))
    outside.sendto(b"dropped", (guest.address, 5000))
    assert (received(outside), received(inside)) == (b"", b"")
    inside.sendto(b"second", (OUTSIDE, 6000))
    assert not received(outside), "a packet has left a VM whose firewall drops everything"


def management_ports_are_closed_at_every_address_of_another_node(lab):
    first, second = lab.nodes
    lab.create_guest(add_vpc(lab), 1)  # its gateway gives the node the address 169.254.0.1
    fields = {"cidr": "198.51.100.0/24", "range_start": "198.51.100.100", "cidr6": "2001:db8:ffff::/64"}
    guest = lab.create_guest(lab.run(AddNetwork(name="lan", bridge="br-lan", firewall="open", **fields)))
    first.ip(f"link add card up master br-lan type veth peer name lan netns {lab.outside.pid}")
    lab.outside.ip("link set lan up master switch", "link show lan")
    for number, node in enumerate(lab.nodes, 1):
        facts = msgspec.structs.replace(FACTS, addresses=node.call(_addresses))
        lab.engine.run(ReportNode(node=node.id, name=f"n{number}", facts=facts), node=node.id)
    lab.reconcile()
    guest.ip(*(f"route add {address} via {second.address}" for address in ("169.254.0.1", "192.168.196.1")))
    guest.seen_as(second, second.address)
    addresses = (second.address, "192.168.196.1", "169.254.0.1", second.address6)
    reached = [address for address in addresses if guest.connect(second, address, 1995, seconds=1)]
    assert not reached, f"port 1995 of the other node is open at {reached}"


def guest_cannot_probe_for_the_ipv6_address_of_another(lab):
    """A guest that gets such a probe while it boots gives up its address (RFC 4862, 5.4.3)."""
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", cidr6="2001:db8:1::/64", firewall="locked"))
    owner, other = lab.create_guest(network), lab.create_guest(network)
    target = IPv6Address(owner.address6)
    group = IPv6Address("ff02::1:ff00:0") + (int(target) & 0xFFFFFF)
    probe, wire = _icmpv6(other.nic.mac, IPv6Address("::"), group, 135, bytes(4) + target.packed), owner.frames("eth0")
    other.frames("eth0").send(probe)
    assert probe not in received(wire), "the probe has reached the owner of the address"


def guest_behind_nat_reaches_no_link_local_address(lab):
    lab.outside.ip("address add 169.254.7.7/32 dev switch")
    guests = {"default": lab.create_guest(default_network(lab)), "a VPC": lab.create_guest(add_vpc(lab))}
    reaching = [name for name, guest in guests.items() if guest.connect(lab.outside, "169.254.7.7", 80, seconds=1)]
    assert not reaching, f"guests of {reaching} reach link-local addresses"


def vpc_of_a_customer_reaches_neither_nodes_nor_private_networks(lab):
    second, witness = lab.nodes[1], "198.51.100.30"
    private = ("10.1.1.1", "172.31.1.1", "192.168.1.1", "100.64.1.1")
    lab.outside.ip(*(f"address add {address}/32 dev switch" for address in (witness, *private)))
    member = "0190aaaa-0000-7000-8000-00000000000f"
    fields = {"name": "w", "address": f"{witness}:1995", "api": f"{witness}:1996", "witness": True}
    lab.engine.run(ReportMember(member=member, **fields), node=member)
    lab.run(CreateCustomer(name="shop", email="shop@example.net"))
    vpc = add_vpc(lab, "shop", project="shop")
    guest, neighbour = (lab.create_guest(vpc, node, project="shop") for node in (0, 1))
    of_operator = lab.create_guest(add_vpc(lab))
    targets = {second.address: second, **dict.fromkeys((witness, *private), lab.outside)}
    for address, server in targets.items():
        of_operator.seen_as(server, address, 22)
    assert [address for address, server in targets.items() if not guest.is_blocked(server, address, 22)] == []
    ipmi, name_server = udp(lab.outside, 623), udp(lab.outside, 53)
    for port in (623, 53):
        udp(guest, 0).sendto(b"question", (private[0], port))
    assert (name_server.recv(100), received(ipmi)) == (b"question", b"")
    assert guest.seen_as(lab.outside, OUTSIDE, 22) == guest.node.address
    assert guest.seen_as(neighbour, neighbour.address, 22) == guest.address
    guest.seen_as(second, second.address, 1998)
    assert guest.is_blocked(lab.outside, private[0], 1998)
    assert guest.is_blocked(second, second.address, 1996)
    lab.run(AllowApiAccess(vm=guest.id))
    guest.seen_as(second, second.address, 1996)
    lab.run(ChangeProject(project=lab.engine.rows("SELECT id FROM project WHERE name = 'shop'")[0]["id"], customer=""))
    guest.seen_as(second, second.address, 22)


def invalid_packet_does_not_leave_with_a_private_address(lab):
    guests = {"default": lab.create_guest(default_network(lab)), "a VPC": lab.create_guest(add_vpc(lab))}
    late_fin = bytes.fromhex("13880050 00000001 00000001 5011ffff 00000000")
    wire = lab.outside.frames("switch", 0x0800)
    for name, guest in guests.items():
        guest.seen_as(lab.outside, OUTSIDE)
        guest.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_TCP).sendto(late_fin, (OUTSIDE, 0))
        addresses = socket.inet_aton(guest.address) + socket.inet_aton(OUTSIDE)
        assert addresses not in received(wire), f"a packet of {name} has left with its private address"


def routed_vm_on_another_node_is_reached_although_hosts_drop_invalid_packets(lab):
    """firewalld has such a rule, and the first node sees only one direction of each connection."""
    guest = lab.create_guest(add_routed_network(lab), 1, firewall="web")
    rules = "table inet host { chain forward { type filter hook forward priority 10; ct state invalid drop; }; }"
    for node in lab.nodes:
        for device in ("all", "eth0"):
            node.set(f"ipv4/conf/{device}/send_redirects", 0)  # routers of providers ignore them
        node.run("nft", rules)
    assert lab.outside.seen_as(guest, guest.address) == OUTSIDE


def large_packets_pass_locked_firewalls(lab):
    """They need fragments and path MTU discovery."""
    guests = [lab.create_guest(network, firewall="locked") for network in (add_vpc(lab), add_routed_network(lab))]
    for guest in guests:
        inside, outside = udp(guest, 5000), udp(lab.outside, 0)
        inside.sendto(b"q" * 6000, (OUTSIDE, outside.getsockname()[1]))
        asker = outside.recvfrom(9000)[1]
        for _ in range(2):  # the first one may only teach the sender the MTU
            outside.sendto(b"a" * 6000, asker)
        assert inside.recv(9000) == b"a" * 6000
    lab.nodes[0].ip(f"route add {OUTSIDE}/32 dev eth0 mtu lock 1300")
    client, server = guests[1].connect(lab.outside, OUTSIDE, 80)
    client.sendall(b"x" * 50_000)
    assert len(server.makefile("rb").read(50_000)) == 50_000


def node_accepts_connections_when_a_guest_has_filled_the_table(lab):
    """It needs a kernel whose nf_conntrack_max is ``SMALL_CONNTRACK_MAX``."""
    node, guest = lab.nodes[0], lab.create_guest(default_network(lab))
    lab.outside.seen_as(node, node.address, 1996)
    guest.seen_as(lab.outside, OUTSIDE)
    listener = lab.outside.socket()
    listener.bind(("", 81))
    listener.listen(1000)
    for _ in range(SMALL_CONNTRACK_MAX + 30):
        client = guest.socket()
        client.setblocking(False)
        client.connect_ex((OUTSIDE, 81))
    assert lab.outside.connect(node, node.address, 1996, seconds=5), "the node accepts no connection to its API"


WITH_TWO_NODES = (
    vpc_of_a_customer_reaches_neither_nodes_nor_private_networks,
    guest_behind_nat_gets_no_frames_of_a_vpc,
    busy_connection_of_locked_vm_survives_a_migration_and_the_way_back,
    management_ports_are_closed_at_every_address_of_another_node,
    routed_vm_on_another_node_is_reached_although_hosts_drop_invalid_packets,
    large_packets_pass_locked_firewalls,
)


def run_scenario(scenario):
    """Run it on nodes without firewalld and NetworkManager, whose start costs more than the scenario."""
    with ExitStack() as stack:
        scenario(NetworkLab(stack, 2 if scenario in WITH_TWO_NODES else 1, has_services=False))


if __name__ == "__main__":
    for name in sys.argv[1:]:
        run_scenario(globals()[name])
        print(name)
