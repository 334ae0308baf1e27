"""The meters at the gateways of VPCs, with real packets."""

from __future__ import annotations

import time
from contextlib import ExitStack, suppress

import pytest

from girginosvm.core.host.network_types import MeterSpec, SharedSpeed
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.tenants.usage.interfaces import load_metering
from tests.support.forwarding_scenarios import CIDR, assert_echo, forward, has_data, udp_socket
from tests.support.network_lab import OUTSIDE, NetworkLab

pytestmark = pytest.mark.host

SIZE = 1000
PACKET = SIZE + 28  # with the headers of IP and UDP


@pytest.fixture(scope="module")
def lab():
    with ExitStack() as stack:
        yield NetworkLab(stack, has_services=False)


@pytest.fixture(scope="module")
def guests(lab):
    """Two guests of a VPC on the first node, and one on the second; then the twin of the first in another VPC."""
    one, two = (lab.engine.run(CreateVpc(name=name, cidr=CIDR)) for name in ("one", "two"))
    return [lab.create_guest(one, node) for node in (0, 0, 1)] + [lab.create_guest(two)]


def read(lab, guest):
    node = guest.node
    spec = load_metering(lab.engine.reader, node.id, lab.engine.now_ms).spec
    return node.call(node.context.host.filter.meter, spec)[guest.nic.tap]


def counted(lab, guests, action):
    """Return the packets that each guest has received and sent through its gateway during an action."""
    before = [read(lab, guest) for guest in guests]
    action()
    pairs = zip(before, (read(lab, guest) for guest in guests), strict=True)
    return [tuple((new - old) / PACKET for old, new in zip(*pair, strict=True)) for pair in pairs]


def test_only_what_passes_the_gateway_is_counted(lab, guests):
    guest, neighbour, remote, _ = guests

    def send():
        for peer in (neighbour, remote):
            assert_echo(udp_socket(guest), udp_socket(peer, 7000), (peer.address, 7000), guest.address, SIZE)
        assert_echo(udp_socket(guest), udp_socket(lab.outside, 7000), (OUTSIDE, 7000), guest.node.address, SIZE)
        udp_socket(guest).sendto(b"q" * SIZE, (OUTSIDE, 7000))

    assert counted(lab, guests, send) == [(1, 2), (0, 0), (0, 0), (0, 0)]


def test_forwarded_port_is_counted_once_through_any_node_unless_the_firewall_drops_it(lab, guests):
    guest, receiver = guests[0], udp_socket(guests[0], 22)
    forward(lab, guest, 2201, 22)
    lab.reconcile()

    def knock():
        for node in lab.nodes:
            assert_echo(udp_socket(lab.outside), receiver, (node.address, 2201), size=SIZE)

    def knock_in_vain():
        udp_socket(lab.outside).sendto(b"q" * SIZE, (guest.node.address, 2201))
        assert not has_data(receiver)

    assert counted(lab, guests, knock) == [(2, 2), (0, 0), (0, 0), (0, 0)]
    lab.run(SetFirewall(vm=guest.id, document="[{source: 192.0.2.1}]"))
    assert counted(lab, [guest], knock_in_vain) == [(0, 0)]


def test_counters_outlast_the_agent_and_other_meters_and_return_after_a_flush(lab, guests):
    guest, node, receiver = guests[1], guests[1].node, udp_socket(lab.outside, 7001)

    def send():
        assert_echo(udp_socket(guest), receiver, (OUTSIDE, 7001), node.address, SIZE)

    def send_and_restart():
        send()
        node.restart_agent()
        node.call(node.context.host.filter.meter, MeterSpec((guests[0].nic.tap,)))
        node.run("nft", "flush table bridge girginosvm_meters")

    assert counted(lab, [guest], send_and_restart) == [(1, 1)]
    node.run("nft", "delete table bridge girginosvm_meters")
    assert (read(lab, guest), counted(lab, [guest], send)) == ((0, 0), [(1, 1)])


@pytest.mark.parametrize("direction", ["sent", "received"])
def test_taps_have_their_speed_together(lab, guests, direction):
    """Two guests stand for two interfaces of one VM. The bucket of 1 Mbit/s holds 125,000 bytes."""
    pair, node = (guests[1], guests[3]), guests[1].node
    ends = []
    for guest in pair:
        inside, outside = udp_socket(guest), udp_socket(lab.outside)
        inside.sendto(b"hello", (OUTSIDE, outside.getsockname()[1]))
        outside.connect(outside.recvfrom(9)[1])
        inside.connect((OUTSIDE, outside.getsockname()[1]))
        ends.append((inside, outside) if direction == "sent" else (outside, inside))
    began_s, arrived = time.monotonic(), 0
    node.call(node.context.host.filter.meter, MeterSpec(speeds=(SharedSpeed(tuple(each.nic.tap for each in pair), 1),)))
    for sender, receiver in ends * 1000:
        sender.send(b"q" * SIZE)
        receiver.setblocking(False)
        with suppress(BlockingIOError):
            arrived += len(receiver.recv(SIZE))
    assert 100_000 < arrived <= 125_000 * (1 + time.monotonic() - began_s)
    node.call(node.context.host.filter.meter, MeterSpec())
    assert "girginosvm_meters" not in node.run("nft", "list", "tables")
