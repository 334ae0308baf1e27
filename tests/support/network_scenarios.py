"""Real packets through each kind of network. They run on this machine, and in a host with Debian's kernel, which has
VLANs and tracks connections on bridges as AlmaLinux does: ``python -m tests.support.network_scenarios NAME...``.
With ``--without-services`` first, the nodes have neither firewalld nor NetworkManager."""

from __future__ import annotations

import select
import socket
import sys
from contextlib import ExitStack

from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.network.firewall.commands import SetFirewall, SetPreset
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.handlers import show_firewall
from girginosvm.features.network.firewall.queries import CheckPacket, ShowFirewall
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.vm.interface.commands import ChangeInterface, CommitInterfaceChange
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import ADMIN, OUTSIDE, OUTSIDE6, NetworkLab, prepare_labs

DUAL_STACK = {"cidr": "192.0.2.0/24", "cidr6": "2001:db8:1::/64"}


def assert_carries(sender, receiver):
    sender.sendall(b"x" * 5000)
    assert receiver.makefile("rb").read(5000) == b"x" * 5000


def assert_routed_web_server(lab, guest):
    """Connections open in both directions, over IPv4 and IPv6, as far as the preset ``web`` allows them."""
    for outside, own in ((OUTSIDE, guest.address), (OUTSIDE6, guest.address6)):
        assert (guest.seen_as(lab.outside, outside), lab.outside.seen_as(guest, own)) == (own, outside)
        assert lab.outside.is_blocked(guest, own, 22)


def change(lab, guest, kind, **fields):
    """Run a command with the reports of the guest's node."""
    engine, own = lab.engine, {"vm": guest.id, "node": guest.node.id}
    answer = engine.run(kind(vm=guest.id, **fields))
    task = engine.reader.value("SELECT created_index FROM vm_task")
    for report in (CommitInterfaceChange(task=task, **own), ReportTask(task=task, result={}, **own)):
        engine.run(report, node=guest.node.id)
    guest.generation = engine.reader.value("SELECT generation FROM vm WHERE id = ?", (guest.id,))
    engine.run(ReportVm(state="running", observed_generation=guest.generation, **own), node=guest.node.id)
    return answer


def add_routed_subnet(lab):
    """The provider delivers it to the first node."""
    for name in ("ipv4/conf/all", "ipv4/conf/switch", "ipv6/conf/switch"):
        lab.outside.set(f"{name}/accept_redirects", 0)  # as a router
    routes = (f"203.0.113.8/29 via {lab.nodes[0].address}", "2001:db8:2::/56 via 2001:db8:ffff::a1")
    lab.outside.ip(*(f"route add {route}" for route in routes))
    fields = {"cidr": "203.0.113.8/29", "gateway": "203.0.113.9", "cidr6": "2001:db8:2::/56"}
    return lab.run(AddNetwork(name="subnet", bridge="br-subnet", kind="routed", firewall="web", **fields))


def vlan_is_tagged_on_the_uplink_and_locked(lab):
    lab.outside.ip("link add link switch name vlan up type vlan id 4001", "address add 49.12.158.177/29 dev vlan")
    network = lab.run(
        AddNetwork(name="pub", bridge="br-vsw", cidr="49.12.158.176/29", gateway="49.12.158.177", vlan=4001)
    )
    guest = lab.create_guest(network)
    assert guest.seen_as(lab.outside, OUTSIDE) == "49.12.158.178"
    assert lab.outside.is_blocked(guest, guest.address)
    assert "ct state" in guest.node.run("nft", "list chain bridge girginosvm always")
    lab.run(SetPreset(vm=guest.id, name="web"))
    assert lab.outside.seen_as(guest, guest.address) == "49.12.158.177"
    assert lab.outside.is_blocked(guest, guest.address, 22)
    return guest


def running_guest_reaches_its_gateway_once_its_vlan_leaves_that_of_the_host(lab):
    node, gateway = lab.nodes[0], "49.12.158.177"
    lab.outside.ip("link add link switch name vlan up type vlan id 4001", f"address add {gateway}/29 dev vlan")
    node.ip(
        "address flush dev eth0 scope global",
        "link add link eth0 name eth0.10 up type vlan id 10",
        f"address add {node.address}/24 dev eth0.10",
        f"route add default via {OUTSIDE}",
    )
    lab.run(SetSafeguard(safeguard="vlan-trunk", enabled=False))
    network = lab.run(AddNetwork(name="pub", bridge="br-vsw", cidr="49.12.158.176/29", gateway=gateway, vlan=4001))
    guest = lab.create_guest(network)
    assert "gv-vlan4001@eth0.10:" in node.ip("link")
    assert guest.is_blocked(lab.outside, gateway)
    lab.run(SetSafeguard(safeguard="vlan-trunk", enabled=True))
    guest.ip("neighbour flush all")
    assert guest.seen_as(lab.outside, gateway) == guest.address


def network_manager_leaves_the_vlan_on_its_card_alone(lab):
    guest = vlan_is_tagged_on_the_uplink_and_locked(lab)
    guest.node.give_uplink_to_network_manager()
    assert guest.seen_as(lab.outside, OUTSIDE) == guest.address


def routed_addresses_follow_their_vm_and_show_only_the_macs_of_nodes(lab):
    subnet = add_routed_subnet(lab)
    single = lab.run(AddNetwork(name="single", bridge="br-single", cidr="198.51.100.77/32", cidr6="2001:db8:ffff::/64"))
    near, far, alone = lab.create_guest(subnet), lab.create_guest(subnet, 1), lab.create_guest(single, firewall="web")
    assert (near.address6, far.address6, alone.address6) == ("2001:db8:2:1::1", "2001:db8:2:2::1", "2001:db8:ffff::10")
    for guest in (near, far, alone):
        assert_routed_web_server(lab, guest)
    assert near.seen_as(far, far.address) == near.address
    client, server = alone.connect(lab.outside, OUTSIDE, 81)
    lab.migrate(alone)
    assert lab.nodes[1].mac in lab.outside.ip(f"neighbour show {alone.address}")
    assert_carries(server, client)
    assert "52:54:00" not in lab.outside.run("bridge", "fdb")


def node_answers_for_a_routed_address_only_while_it_has_the_guest(lab):
    network = lab.run(AddNetwork(name="one", bridge="br-one", cidr="198.51.100.77/32", cidr6="2001:db8:ffff::/64"))
    guest = lab.create_guest(network, firewall="web")

    def answers():
        lab.outside.ip("neighbour flush dev switch")
        for address in (guest.address, guest.address6):
            lab.outside.is_blocked(guest, address, 22)  # asks for the address
        return [guest.node.mac in lab.outside.ip(f"neighbour show {own}") for own in (guest.address, guest.address6)]

    wait_until(lambda: answers() == [True, True], 60, "the answers of the node")
    guest.node.ip(f"link delete {guest.nic.tap}")  # as after a boot: the database still has the VM running here
    guest.node.restart_agent()
    lab.reconcile()
    assert guest.node.ip("neighbour show proxy") == ""
    assert answers() == [False, False]


def vpcs_with_the_same_addresses_are_separate(lab):
    # They are also those of a NAT network of the hosts.
    lab.run(AddNetwork(name="nat", bridge="br-nine", kind="nat", cidr="10.9.0.0/24", gateway="10.9.0.254"))
    vpcs = [lab.run(CreateVpc(name=name, cidr="10.9.0.0/24")) for name in ("one", "two")]
    one, two = (lab.create_guest(vpc, firewall="web") for vpc in vpcs)
    peer = lab.create_guest(vpcs[0], len(lab.nodes) - 1)
    assert (one.address, two.address, peer.address) == ("10.9.0.2", "10.9.0.2", "10.9.0.3")
    assert_carries(*one.connect(peer, peer.address, 22))
    assert two.is_blocked(peer, peer.address)
    for client, server in [guest.connect(lab.outside, OUTSIDE, 80, source_port=5000) for guest in (one, two)]:
        assert server.getpeername()[0] == one.node.address
        assert_carries(server, client)
    two.run("ping", "-c1", "-W10", "10.9.0.1")
    assert all(one.is_blocked(one.node, address) for address in ("10.9.0.1", one.node.address))


def vpc_follows_its_vm_and_accepts_tunnels_of_nodes_only(lab):
    vpc = lab.run(CreateVpc(name="one", cidr="10.9.0.0/24", cidr6="fd00:9::/64", isolated=True))
    moving, staying = lab.create_guest(vpc, firewall="locked"), lab.create_guest(vpc)
    client, server = moving.connect(staying, staying.address, 22)
    lab.migrate(moving)
    assert_carries(server, client)
    assert moving.seen_as(staying, staying.address6) == moving.address6
    assert staying.is_blocked(moving, moving.address)
    frames, nat = (
        staying.frames("eth0", 0x88B5),
        lab.engine.rows("SELECT id AS network FROM network WHERE kind = 'nat'"),
    )
    number = lab.engine.rows("SELECT number FROM network WHERE kind = 'vpc'")[0]["number"]
    packet = b"\x08\0\0\0" + (number << 8).to_bytes(4) + b"\xff" * 6 + b"\2\0\0\0\0\x99\x88\xb5"
    for name, sender in {b"stranger": lab.outside, b"guest": lab.create_guest(nat[0], 1), b"node": moving.node}.items():
        sender.seen_as(staying.node, staying.node.address)
        sender.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(packet + name, (staying.node.address, 4789))
    assert frames.recv(100).endswith(b"node")


def connections_of_one_network_open_no_firewall_in_another(lab):
    networks = [lab.run(AddNetwork(name=name, bridge=f"br-{name}", cidr="10.8.0.0/24")) for name in ("one", "two")]
    ends = []
    for network in networks:
        for preset in ("locked", "open"):
            ends.append(lab.create_guest(network, firewall=preset).socket(socket.AF_INET, socket.SOCK_DGRAM))
            ends[-1].bind(("", 53))
    locked, server, other_locked, other_server = ends
    locked.sendto(b"question", ("10.8.0.2", 53))
    assert server.recv(100) == b"question"
    other_server.sendto(b"unasked", ("10.8.0.1", 53))
    server.sendto(b"a" * 4000, ("10.8.0.1", 53))
    assert locked.recv(5000) == b"a" * 4000
    assert not select.select([other_locked], [], [], 0.2)[0]


def trunk_gets_replies_in_its_vlan_and_opens_no_firewall_of_a_neighbour(lab):
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", cidr="10.8.0.0/24"))
    router, peer, neighbour = (lab.create_guest(network, firewall=preset) for preset in ("locked", "open", "locked"))
    for number, guest in enumerate((router, peer), 1):
        change(lab, guest, ChangeInterface, vlans="10")
        guest.ip("link add link eth0 name vlan up type vlan id 10", f"address add 10.10.0.{number}/24 dev vlan")
    lab.reconcile()
    assert router.seen_as(peer, "10.10.0.2") == "10.10.0.1"
    assert peer.is_blocked(router, "10.10.0.1")
    # In its VLAN the router has the address of the neighbour, and sends a question to the peer.
    router.ip(f"address add {neighbour.address} dev vlan", f"route add {peer.address} via 10.10.0.2")
    peer.set("ipv4/conf/all/rp_filter", 2)
    ends = {guest: guest.socket(socket.AF_INET, socket.SOCK_DGRAM) for guest in (router, peer, neighbour)}
    for guest, end in ends.items():
        end.bind(((peer if guest is peer else neighbour).address, 53))
    ends[router].sendto(b"question", (peer.address, 53))
    assert ends[peer].recv(100) == b"question"
    peer.ip(f"neighbour replace {neighbour.address} lladdr {neighbour.nic.mac} dev eth0")
    ends[peer].sendto(b"unasked", (neighbour.address, 53))
    assert not select.select([ends[neighbour]], [], [], 0.5)[0]


def firewall_does_what_its_test_says(lab):
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", firewall="open", **DUAL_STACK))
    guest, friend, stranger = (lab.create_guest(network) for _ in range(3))
    lab.run(SetGroup(name="team", document='[{protocol: tcp, ports: 22, source: "group:team"}]'))
    lab.run(SetFirewall(vm=friend.id, groups=("team",), default_in="accept"))
    rules = f"""
    - {{action: drop, protocol: tcp, ports: 8001, source: {stranger.address}}}
    - {{protocol: tcp, ports: "1,3,5,7,8000-8002", source: network}}
    - {{protocol: icmp, source: "192.0.2.0/25, 192.0.2.7, 2001:db8::/32"}}
    - {{direction: out, action: drop, protocol: tcp, ports: 25}}"""
    lab.run(SetFirewall(vm=guest.id, document=rules, groups=("team",)))
    verdicts = ""
    for other, family in ((friend, "address"), (friend, "address6"), (stranger, "address"), (stranger, "address6")):
        for direction, port in (("out", 80), ("out", 25), ("in", 22), ("in", 8001), ("in", 8003)):
            check = CheckPacket(vm=guest.id, remote=getattr(other, family), port=port, direction=direction)
            passes = check.fetch(lab.engine.reader).passes
            client, server = (other, guest) if direction == "in" else (guest, other)
            assert (client.seen_as if passes else client.is_blocked)(server, getattr(server, family), port), check
            verdicts += "+" if passes else "-"
    assert verdicts == "+-++-+-++-+----+--+-"
    shown = guest.node.call(show_firewall, guest.node.context, ShowFirewall(vm=guest.id), ADMIN)
    assert (shown.state, [rule.packets for rule in shown.rules[:5]]) == ("active", [1, 3, 0, 4, 2])


def deleted_networks_leave_nothing(lab):
    (node, *_), listings = lab.nodes, ("route show table all", "rule", "neighbour show proxy")
    lab.reconcile()
    before = set(node.ip(*listings).splitlines())
    network = lab.run(
        AddNetwork(name="pub", bridge="br-pub", kind="routed", cidr="203.0.113.8/29", cidr6="2001:db8:2::/56")
    )
    node.restart_agent()
    lab.run(RemoveNetwork(network=network["network"]))
    assert not [line for line in set(node.ip(*listings).splitlines()) - before if "196" in line or "br-pub" in line]


# By the number of nodes that they need.
SCENARIOS = {
    routed_addresses_follow_their_vm_and_show_only_the_macs_of_nodes: 2,
    node_answers_for_a_routed_address_only_while_it_has_the_guest: 1,
    vpcs_with_the_same_addresses_are_separate: 2,
    vpc_follows_its_vm_and_accepts_tunnels_of_nodes_only: 2,
    connections_of_one_network_open_no_firewall_in_another: 1,
    firewall_does_what_its_test_says: 1,
    deleted_networks_leave_nothing: 1,
}
prepare_forks = prepare_labs  # see fork_server.py

if __name__ == "__main__":
    has_services = sys.argv[1] != "--without-services"
    for scenario in map(globals().get, sys.argv[1 if has_services else 2 :]):
        with ExitStack() as stack:
            scenario(NetworkLab(stack, SCENARIOS.get(scenario, 1), has_services=has_services))
        print(scenario.__name__)
