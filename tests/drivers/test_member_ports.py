"""The ports between nodes accept members only, and guests reach no management port. With real packets."""

from __future__ import annotations

import json
import socket

import msgspec
import pytest

from girginosvm.features.access.center.commands import PromoteCenter
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.hypervisor.libvirt.facts import _addresses
from tests.support.feature_engine import FACTS
from tests.support.isolation_scenarios import default_network, received, udp
from tests.support.member_records import add_member
from tests.support.network_lab import OUTSIDE

pytestmark = pytest.mark.host
RAFT, API, DRBD, MIGRATION = 1995, 1996, 7789, 49152
THIRD = "33333333-3333-7333-8333-333333333333"


@pytest.fixture
def lab(new_lab):
    lab = new_lab(2, has_services=False)
    lab.reconcile()
    return lab


def open_ports(client, server, address, ports=(RAFT, API, DRBD, MIGRATION)):
    return [port for port in ports if not client.is_blocked(server, address, port)]


def gets_lease_request(client, server):
    with udp(server, RAFT) as listener:
        client.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"lease", (server.address, RAFT))
        return bool(received(listener, 0.1))


def report_addresses(lab):
    for number, node in enumerate(lab.nodes, 1):
        facts = msgspec.structs.replace(FACTS, addresses=node.call(_addresses))
        lab.engine.run(ReportNode(node=node.id, name=f"n{number}", facts=facts), node=node.id)
    lab.reconcile()


def test_stranger_reaches_only_the_api_until_it_is_a_member(lab):
    first, second = lab.nodes
    assert open_ports(second, first, first.address) == [RAFT, API, DRBD, MIGRATION]
    assert open_ports(lab.outside, first, first.address) == [API]
    assert lab.outside.is_blocked(first, first.address6, RAFT)
    assert (gets_lease_request(second, first), gets_lease_request(lab.outside, first)) == (True, False)
    add_member(lab.engine, THIRD, "n3", OUTSIDE)
    lab.reconcile()
    assert open_ports(lab.outside, first, first.address) == [RAFT, API, DRBD, MIGRATION]
    assert gets_lease_request(lab.outside, first)


def test_member_is_accepted_from_each_address_that_it_has_reported(lab):
    first, second = lab.nodes
    second.ip("address add 198.51.100.77/24 dev eth0", f"route add {first.address} dev eth0 src 198.51.100.77")
    assert second.is_blocked(first, first.address, MIGRATION)
    report_addresses(lab)
    assert second.seen_as(first, first.address, MIGRATION) == "198.51.100.77"
    assert second.seen_as(first, first.address6, MIGRATION) == second.address6


def test_raft_is_open_while_a_member_is_missing_and_is_never_closed_for_long(lab):
    """The member may have a new address. A stopped agent would not learn of a new member."""
    first, answers = lab.nodes[0], [False, True]

    async def is_fully_connected():
        return answers.pop(0)

    first.context.is_fully_connected = is_fully_connected
    first.notice_guests()
    assert open_ports(lab.outside, first, first.address) == [RAFT, API]
    first.notice_guests()
    assert lab.outside.is_blocked(first, first.address, RAFT)
    listing = json.loads(first.run("nft", "-j", "list set inet girginosvm_nodes closed_raft"))["nftables"]
    assert [entry["elem"]["timeout"] for entry in listing[-1]["set"]["elem"]] == [60]


def test_setting_opens_the_ports_again(lab):
    first = lab.nodes[0]
    first.context.settings = msgspec.structs.replace(first.context.settings, members_only=False)
    lab.reconcile()
    assert open_ports(lab.outside, first, first.address) == [RAFT, API, DRBD, MIGRATION]


def test_single_node_leaves_the_ports_to_other_programs(new_lab):
    lab = new_lab(has_services=False)
    lab.reconcile()
    assert open_ports(lab.outside, lab.nodes[0], lab.nodes[0].address) == [RAFT, API, DRBD, MIGRATION]


def test_guest_behind_nat_reaches_neither_a_center_nor_a_new_address_of_a_node(lab):
    first, second = lab.nodes
    guest = lab.create_guest(default_network(lab))
    lab.engine.run(PromoteCenter(node=second.id, bind="0.0.0.0:8443", public_url="https://center.example.net:8443"))
    lab.reconcile()
    for node, address in ((first, "198.51.100.71"), (second, "198.51.100.72")):
        node.ip(f"address add {address}/24 dev eth0")
    assert open_ports(guest, second, second.address, (80, 8443)) == [80]
    assert open_ports(guest, first, "198.51.100.71", (80, 8443)) == [80]
    assert open_ports(guest, second, "198.51.100.72", (80, RAFT, DRBD)) == [80]
    report_addresses(lab)
    assert guest.is_blocked(second, "198.51.100.72", API)
