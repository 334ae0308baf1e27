"""Forwarded ports with real packets, on nodes with firewalld and a strict reverse path filter."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.ha.failover.commands import PromoteReplica
from girginosvm.features.network.ipam.port_forward_commands import ChangeForward
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.conntrack.rules import INCOMING_FACTOR
from tests.support import forwarding_scenarios as scenarios
from tests.support.connection_scenarios import LIMIT, set_limit, tracked
from tests.support.forwarding_scenarios import assert_echo, assert_reaches, has_data, is_closed, udp_socket
from tests.support.network_lab import OUTSIDE, Guest, NetworkLab
from tests.support.replica_records import replicate, report_copy, report_vm

pytestmark = pytest.mark.host


@pytest.fixture(scope="module")
def lab():
    """The tests run in their order: one moves a guest, and the last one deletes them."""
    with ExitStack() as stack:
        yield NetworkLab(stack)


@pytest.fixture(scope="module")
def guests(lab):
    return scenarios.create_twins(lab)


def test_networks_with_the_same_range_are_reached_through_every_node(lab, guests):
    """Fails if TCP or UDP to a forwarded port of any node does not reach the right one of three guests with the same
    address, or arrives with a wrong source address."""
    scenarios.check_every_node_leads_to_the_right_guest(lab, guests)


def test_firewall_of_the_vm_applies_whatever_another_vpc_answers(lab, guests):
    """Fails if the VM's firewall blocks an allowed client of a forwarded port or lets a forbidden one in, also after a
    guest with the same address in another VPC has sent what looks like an answer."""
    scenarios.check_firewall_applies_and_twin_cannot_open_it(lab, guests)


def test_client_with_an_address_of_the_vpc_is_dropped(lab, guests):
    node = lab.nodes[0]
    lab.outside.ip("address add 10.9.0.77/32 dev switch")
    node.ip("route add 10.9.0.77 dev eth0")  # so the reverse path filter lets it pass
    with udp_socket(guests[2202], 22) as receiver:
        udp_socket(lab.outside, address="10.9.0.77").sendto(b"a neighbour", (node.address, 2202))
        assert not has_data(receiver)
    node.ip("route delete 10.9.0.77 dev eth0")


def test_program_of_a_host_keeps_its_port_and_its_firewall(lab, guests):
    node = lab.nodes[0]
    assert lab.outside.is_blocked(node, node.address, 2202)
    for each in lab.nodes:
        each.services.run("firewall-cmd", "--add-port=2202/tcp", "--add-port=5000/udp")
    assert lab.outside.seen_as(node, node.address, 2202) == OUTSIDE
    assert_reaches(lab.outside, node, 2202, guests[2202])
    assert guests[2201].seen_as(lab.outside, OUTSIDE, 2202) == node.address


def test_port_follows_a_migration(lab, guests):
    """Fails if a forwarded port of any node does not reach the guest after its migration, for new clients or for a UDP
    client that keeps its socket."""
    scenarios.check_port_follows_migration(lab, guests)


def test_changes_apply_to_open_connections(lab, guests):
    """Fails if a UDP client that keeps its socket does not follow a new or changed forward, if a restart of the agents
    breaks a TCP connection, or if data still arrives after the forwards are removed."""
    scenarios.check_changes_apply_to_open_connections(lab, guests)


def test_each_port_of_a_range_leads_to_its_own_and_follows_a_migration(lab, guests):
    guest = guests[2202]
    _, udp = scenarios.forward(lab, guest, 10000, 7000, count=1000)
    lab.reconcile()
    for has_moved in (False, True):
        if has_moved:
            lab.migrate(guest)
        for node in lab.nodes:
            for step in (0, 421, 999):
                assert_reaches(lab.outside, node, 10000 + step, guest, vm_port=7000 + step)
            assert is_closed(lab.outside, node, 11000, guest, vm_port=8000)
    sender, target = udp_socket(lab.outside), (lab.nodes[0].address, 10500)
    assert_echo(sender, receiver := udp_socket(guest, 7500), target)
    lab.run(ChangeForward(forward=udp, count=500))
    sender.sendto(b"late", target)
    assert not has_data(receiver)


def test_ports_of_a_range_share_one_limit_that_takes_nothing_from_a_twin(lab, guests):
    """The flooded guest in a VPC and the one in a NAT network have the same address on the same node."""
    twin = guests[2203]
    flooded = guests[2202]
    if flooded.node is not twin.node:
        lab.migrate(flooded)
    node = next(node for node in lab.nodes if node is not twin.node)
    scenarios.forward(lab, flooded, 12000, 7000, count=200)
    scenarios.forward(lab, twin, 13000, 8000, count=2)
    set_limit(lab, LIMIT)
    sender = udp_socket(lab.outside)
    for port in range(12000, 12200):
        sender.sendto(b"x", (node.address, port))
    assert_echo(sender, udp_socket(twin, 8001), (node.address, 13001))
    entries = tracked(node, f"dst={node.address} sport={sender.getsockname()[1]} dport=12")
    assert len(entries) == LIMIT * INCOMING_FACTOR


def test_nothing_is_left_when_the_vms_are_deleted(lab, guests):
    for guest in guests.values():
        lab.delete_guest(guest)
    for node in lab.nodes:
        assert "girginosvm_forwards" not in node.run("nft", "list", "tables")
        assert "vxlan" not in node.run("ip", "link")
        assert "fwmark" not in node.run("ip", "rule")


def test_port_follows_a_takeover(new_lab):
    lab = new_lab(2, has_services=False)
    failed, standby = lab.nodes
    guest = lab.create_guest(lab.engine.run(CreateVpc(name="one", cidr=scenarios.CIDR)))
    replicate(lab.engine, guest.id)
    scenarios.forward(lab, guest, 2222, 22)
    scenarios.forward(lab, guest, 10000, 7000, count=10)
    lab.reconcile()
    assert_reaches(lab.outside, standby, 2222, guest)
    failed.ip("link set eth0 down")
    lab.engine.run(ReportReachability(node=failed.id, away=True))
    report_copy(lab.engine, guest.id, standby.id, connection="connecting")
    lab.engine.run(PromoteReplica(vm=guest.id))
    report_vm(lab.engine, guest.id)
    standby.reconcile()
    moved = Guest(lab, standby, guest.id)
    assert_reaches(lab.outside, standby, 2222, moved)
    assert_reaches(lab.outside, standby, 10009, moved, vm_port=7009)


@pytest.mark.soak
@pytest.mark.parametrize("addresses", [("10.1.0.1", "10.1.0.2"), ("fd00:1::1", "fd00:1::2")], ids=["ipv4", "ipv6"])
def test_port_is_passed_on_over_the_second_card_of_a_cluster(new_lab, addresses):
    lab = new_lab(2, cluster_addresses=addresses)
    guest = lab.create_guest(lab.run(CreateVpc(name="one", cidr=scenarios.CIDR, mtu=1400)))
    scenarios.forward(lab, guest, 2222, 22)
    lab.reconcile()
    lab.nodes[1].services.reload_firewalld()
    for node in lab.nodes:
        assert_reaches(lab.outside, node, 2222, guest)
