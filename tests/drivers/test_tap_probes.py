"""Probes in a real tap. The guest is a namespace with a second tap, and the test carries frames as QEMU does."""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address
from unittest import mock

import pytest

from girginosvm.core.host.probe_types import ProbedInterface
from girginosvm.hypervisor.guest_probe import probe_frames
from girginosvm.hypervisor.guest_probe.tap_probes import MAX_FRAMES, TapProbes
from tests.support.network_lab import Namespace

pytestmark = pytest.mark.host
TAP, MAC = "gvmtest", "52:54:00:12:34:56"
_TUNSETIFF, _TAP_WITHOUT_HEADER = 0x400454CA, 0x1002
CLOSED = """table bridge closed {
  chain from_vm { type filter hook prerouting priority -310; policy drop; }
  chain to_vm { type filter hook postrouting priority -310; policy drop; }
}"""
# The guest's configuration, the addresses that the cluster knows, and the gateway.
GATEWAY = "neighbour add {0} lladdr 02:67:76:00:00:01 dev eth0"
NETWORKS = {
    "bridge, NAT or VPC": (("address add 10.1.0.5/24 dev eth0", GATEWAY.format("10.1.0.1")), ("10.1.0.5",), "10.1.0.1"),
    "routed": (
        (
            "address add 192.0.2.5/32 dev eth0",
            "route add default via 169.254.0.1 dev eth0 onlink",
            GATEWAY.format("169.254.0.1"),
        ),
        ("192.0.2.5",),
        "169.254.0.1",
    ),
    "no gateway": (("address add 10.1.0.5/24 dev eth0",), ("10.1.0.5",), ""),
    "IPv6 only": (("address add 2001:db8::5/64 dev eth0", "address add fe80::77/64 dev eth0"), ("2001:db8::5",), ""),
}


def open_tap(name: str) -> int:
    descriptor = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(descriptor, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _TAP_WITHOUT_HEADER))
    return descriptor


class Link:
    """A host whose bridge passes nothing, and a guest."""

    def __init__(self, stack: contextlib.ExitStack) -> None:
        self.host, self.guest, self.probes = Namespace(stack), Namespace(stack), TapProbes()
        self.host.set("ipv6/conf/default/disable_ipv6", 1)
        self.host.ip("link add br0 up type bridge")
        self.host.run("nft", "-f", "-", stdin=CLOSED)
        self.plug()
        self.card = self.guest.call(open_tap, "eth0")
        stack.callback(lambda: (self.probes.exchange(()), os.close(self.tap), os.close(self.card)))

    def plug(self) -> None:
        self.tap = self.host.call(open_tap, TAP)
        self.host.ip(f"link set {TAP} master br0 up")

    def boot(self, commands: tuple[str, ...], addresses: tuple[str, ...], gateway: str) -> None:
        self.guest.ip(f"link set eth0 address {MAC} addrgenmode none", "link set eth0 up", *commands)
        subnet = "10.1.0.0" if "10.1.0.5" in addresses and not gateway else ""
        self.interface = ProbedInterface(
            vm="web", tap=TAP, mac=MAC, port=22, addresses=addresses, gateway=gateway, subnet=subnet
        )

    def carry(self) -> list[bytes]:
        """Let the guest take its frames, and return those that it sends."""
        for source, target in ((self.tap, self.card), (self.card, self.tap)):
            frames = []
            with contextlib.suppress(BlockingIOError):
                while True:
                    frames.append(os.read(source, 2048))
                    os.write(target, frames[-1])
        return frames

    def exchange(self) -> bool:
        return bool(self.host.call(self.probes.exchange, (self.interface,)))

    def answers(self) -> bool:
        self.exchange()
        self.carry()
        return self.exchange()


@pytest.fixture
def link() -> Iterator[Link]:
    with contextlib.ExitStack() as stack:
        yield Link(stack)


@pytest.mark.parametrize("network", NETWORKS)
def test_guest_answers_at_a_closed_and_an_open_port_until_it_hangs(link: Link, network: str) -> None:
    link.boot(*NETWORKS[network])
    assert link.answers()
    listener = link.guest.socket(socket.AF_INET6)
    listener.bind(("::", 22))
    listener.listen()
    assert link.answers()
    assert link.guest.run("ss", "-Htn", "state", "syn-recv") == ""
    assert not link.exchange()


@pytest.mark.parametrize("network", NETWORKS)
def test_port_counts_as_open_only_when_the_guest_accepts_the_connection(link: Link, network: str) -> None:
    link.probes = TapProbes(must_accept=True)
    link.boot(*NETWORKS[network])
    assert not link.answers()
    listener = link.guest.socket(socket.AF_INET6)
    listener.bind(("::", 22))
    listener.listen()
    assert link.answers()


@pytest.mark.parametrize("network", NETWORKS)
def test_guest_that_drops_tcp_does_not_answer_but_sends_a_frame(link: Link, network: str) -> None:
    link.boot(*NETWORKS[network])
    rules = "table inet guest { chain input { type filter hook input priority 0; meta l4proto tcp drop; }; }"
    link.guest.run("nft", "-f", "-", stdin=rules)
    link.exchange()
    assert any(frame[12:14] == b"\x08\x06" or frame[54] == 136 for frame in link.carry())
    assert not link.exchange()


def test_address_that_the_cluster_does_not_know_is_learned_from_the_guest(link: Link) -> None:
    link.boot(("address add 10.9.0.7/24 dev eth0", "route add default via 10.9.0.1"), (), "")
    assert not link.answers()
    link.guest.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"?", ("10.9.0.1", 53))
    link.carry()
    link.guest.ip(GATEWAY.format("10.9.0.1").replace("add ", "replace ", 1))
    assert link.answers()


def test_busy_guest_costs_few_reads_and_is_heard_again(link: Link, monkeypatch: pytest.MonkeyPatch) -> None:
    link.boot(*NETWORKS["IPv6 only"])
    assert link.answers()
    request = probe_frames.neighbour_request(MAC, "ff:ff:ff:ff:ff:ff", ip_address("10.1.0.9"))
    for number in range(2000):
        os.write(link.tap, request[: 14 + number % 29])
    monkeypatch.setattr(probe_frames, "is_answer", read := mock.Mock(wraps=probe_frames.is_answer))
    assert not link.exchange()
    assert 0 < read.call_count <= MAX_FRAMES
    assert link.answers()


def test_probe_continues_in_the_tap_of_a_new_start(link: Link) -> None:
    link.boot(*NETWORKS["routed"])
    assert link.answers()
    os.close(link.tap)
    assert not link.exchange()
    assert not link.exchange()
    link.plug()
    assert link.answers()
