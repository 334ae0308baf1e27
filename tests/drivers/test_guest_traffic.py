"""Real packets through the kernel, between three network namespaces: a guest behind its tap, the host, the outside."""

from __future__ import annotations

import select
import socket
import subprocess
from collections.abc import AsyncIterator, Callable

import pytest

from girginosvm.core.host.network_types import BridgeSpec, InterfaceFilter, ManagementEndpoints
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.process import run_checked
from tests.support.lab.namespaces import call_in_namespace

pytestmark = pytest.mark.host

NAT = BridgeSpec("br-nat", "192.0.2.0/24", "192.0.2.1", nat=True)
HOST_ADDRESS, GUEST_ADDRESS, HOST6, GUEST6 = "192.0.2.1", "192.0.2.10", "fd00:db8::1", "fd00:db8::10"
UPLINK, OUTSIDE = "198.51.100.1", "198.51.100.2"
MAC = "52:54:00:00:00:01"
BLOCKED_TCP_PORTS = (1995, 1996, 1997, 7789, 49152)
BLOCKED_UDP_PORTS = (1995, 1996, 1997, 7789)
ORDINARY_PORT = 8080


def ip(*words: str) -> None:
    subprocess.run(["ip", *words], check=True)


class GuestNetwork:
    """Three connected namespaces: the host, where the test runs, and the namespaces named ``guest`` and ``outside``."""

    def __init__(self, host: str) -> None:
        self.guest, self.outside = f"{host}-g", f"{host}-o"
        self._sockets: list[socket.socket] = []

    async def build(self) -> None:
        """Create a NAT bridge with one tap, and an uplink."""
        await NetlinkBridges().ensure(NAT)
        for name in (self.guest, self.outside):
            ip("netns", "add", name)
            ip("-n", name, "link", "set", "lo", "up")
        ip("link", "add", "gvm1", "type", "veth", "peer", "name", "eth0", "netns", self.guest, "address", MAC)
        ip("link", "set", "gvm1", "master", NAT.name, "up")
        ip("-6", "addr", "add", f"{HOST6}/64", "dev", NAT.name, "nodad")
        ip("-n", self.guest, "link", "set", "eth0", "up")
        ip("-n", self.guest, "addr", "add", f"{GUEST_ADDRESS}/24", "dev", "eth0")
        ip("-n", self.guest, "-6", "addr", "add", f"{GUEST6}/64", "dev", "eth0", "nodad")
        ip("-n", self.guest, "route", "add", "default", "via", HOST_ADDRESS)
        ip("link", "add", "up0", "type", "veth", "peer", "name", "eth0", "netns", self.outside)
        ip("link", "set", "up0", "up")
        ip("addr", "add", f"{UPLINK}/24", "dev", "up0")
        ip("-n", self.outside, "link", "set", "eth0", "up")
        ip("-n", self.outside, "addr", "add", f"{OUTSIDE}/24", "dev", "eth0")

    def run_in[T](self, name: str, make: Callable[[], T]) -> T:
        """Call ``make`` in the namespace ``name`` and return its result. A socket stays in that namespace."""
        return call_in_namespace(f"/run/netns/{name}", make)

    def socket(self, family: int, kind: int, address: tuple[str, int] | None = None) -> socket.socket:
        """Create a socket in this thread's namespace; it is closed after the test."""
        new_socket = socket.socket(family, kind)
        self._sockets.append(new_socket)
        new_socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        new_socket.settimeout(5)
        if address is not None:
            new_socket.bind(address)
            if kind == socket.SOCK_STREAM:
                new_socket.listen()
        return new_socket

    def connect(self, family: int, target: tuple[str, int]) -> socket.socket:
        """Begin a TCP connection, without waiting for it."""
        connection = self.socket(family, socket.SOCK_STREAM)
        connection.setblocking(False)
        connection.connect_ex(target)
        return connection

    def close(self) -> None:
        for opened in self._sockets:
            opened.close()
        for name in (self.guest, self.outside):
            subprocess.run(["ip", "netns", "del", name], check=False)


@pytest.fixture
async def network(namespace: str) -> AsyncIterator[GuestNetwork]:
    network = GuestNetwork(namespace)
    try:
        await network.build()
        yield network
    finally:
        network.close()


def accept(listener: socket.socket) -> socket.socket:
    """Accept the next connection to ``listener``."""
    connection, _ = listener.accept()
    return connection


def ready_ports(sockets: list[socket.socket]) -> list[int]:
    """Return the ports of the sockets that have received something."""
    return sorted(ready.getsockname()[1] for ready in select.select(sockets, [], [], 0)[0])


def port_probe(network: GuestNetwork, family: int, target: str) -> Callable[[], None]:
    """Return a function that sends to every blocked port of ``target``, and to an ordinary one last."""

    def probe() -> None:
        for port in BLOCKED_TCP_PORTS:
            network.connect(family, (target, port))
        sender = network.socket(family, socket.SOCK_DGRAM)
        for port in (*BLOCKED_UDP_PORTS, ORDINARY_PORT):
            sender.sendto(b"x", (target, port))
        network.connect(family, (target, ORDINARY_PORT))

    return probe


FAMILIES = {"IPv4": (socket.AF_INET, HOST_ADDRESS, (GUEST_ADDRESS,)), "IPv6": (socket.AF_INET6, HOST6, ())}


def rename_tap(name: str) -> None:
    """Rename the guest's tap to a name that libvirt chooses by default."""
    for line in ("gvm1 down", f"gvm1 name {name}", f"{name} up"):
        ip("link", "set", *line.split())


@pytest.mark.parametrize("family", FAMILIES)
async def test_management_ports_are_blocked_for_any_tap_name(network: GuestNetwork, family: str) -> None:
    address_family, host, _ = FAMILIES[family]
    rename_tap("vnet0")
    packet_filter = NftPacketFilter()
    await packet_filter.apply(())
    await packet_filter.block_management_ports(ManagementEndpoints(taps=("vnet0",)))
    tcp = [network.socket(address_family, socket.SOCK_STREAM, (host, port)) for port in BLOCKED_TCP_PORTS]
    udp = [network.socket(address_family, socket.SOCK_DGRAM, (host, port)) for port in BLOCKED_UDP_PORTS]
    ordinary = [
        network.socket(address_family, socket_type, (host, ORDINARY_PORT))
        for socket_type in (socket.SOCK_STREAM, socket.SOCK_DGRAM)
    ]
    network.run_in(network.guest, port_probe(network, address_family, host))
    assert ordinary[1].recv(10) == b"x"
    accept(ordinary[0]).close()
    assert ready_ports([*tcp, *udp]) == []


@pytest.mark.parametrize("filtered", [False, True])
@pytest.mark.parametrize("family", FAMILIES)
async def test_guest_reaches_ordinary_but_no_management_ports(
    network: GuestNetwork, family: str, filtered: bool
) -> None:
    address_family, host, addresses = FAMILIES[family]
    if filtered:  # without rules the same traffic passes, which shows that the test can detect a leak
        await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, addresses),))
    tcp = [network.socket(address_family, socket.SOCK_STREAM, (host, port)) for port in BLOCKED_TCP_PORTS]
    udp = [network.socket(address_family, socket.SOCK_DGRAM, (host, port)) for port in BLOCKED_UDP_PORTS]
    ordinary = [
        network.socket(address_family, socket_type, (host, ORDINARY_PORT))
        for socket_type in (socket.SOCK_STREAM, socket.SOCK_DGRAM)
    ]
    network.run_in(network.guest, port_probe(network, address_family, host))
    assert ordinary[1].recv(10) == b"x"
    accept(ordinary[0]).close()  # it was sent last, so everything else has arrived or was dropped
    assert ready_ports(tcp) == ([] if filtered else sorted(BLOCKED_TCP_PORTS))
    assert ready_ports(udp) == ([] if filtered else sorted(BLOCKED_UDP_PORTS))


NODE_ENDPOINTS = ManagementEndpoints(addresses=(OUTSIDE, UPLINK, HOST_ADDRESS), ports=(4995,))


@pytest.mark.parametrize("nodes", [ManagementEndpoints(), NODE_ENDPOINTS], ids=["unknown", "known"])
@pytest.mark.parametrize("tap", ["gvm1", "vnet0"])
async def test_management_ports_of_other_nodes_are_blocked(
    network: GuestNetwork, nodes: ManagementEndpoints, tap: str
) -> None:
    """The traffic passes NAT. ``vnet0`` is the tap of a VM that girginosvm does not manage."""
    packet_filter = NftPacketFilter()
    if tap == "vnet0":
        rename_tap(tap)
    await packet_filter.apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    await packet_filter.block_management_ports(
        ManagementEndpoints(nodes.addresses, nodes.ports, (tap,) if tap == "vnet0" else ())
    )

    def listeners(socket_type: int, ports: tuple[int, ...]) -> list[socket.socket]:
        return [network.socket(socket.AF_INET, socket_type, (OUTSIDE, port)) for port in ports]

    tcp = network.run_in(network.outside, lambda: listeners(socket.SOCK_STREAM, (*BLOCKED_TCP_PORTS, 4995)))
    udp = network.run_in(network.outside, lambda: listeners(socket.SOCK_DGRAM, BLOCKED_UDP_PORTS))
    last_tcp = network.run_in(network.outside, lambda: listeners(socket.SOCK_STREAM, (ORDINARY_PORT,))[0])
    last_udp = network.run_in(network.outside, lambda: listeners(socket.SOCK_DGRAM, (ORDINARY_PORT,))[0])
    network.run_in(network.guest, lambda: network.connect(socket.AF_INET, (OUTSIDE, 4995)))
    network.run_in(network.guest, port_probe(network, socket.AF_INET, OUTSIDE))
    accept(last_tcp).close()
    assert last_udp.recv(10) == b"x"
    assert ready_ports(tcp) == ([] if nodes.addresses else sorted((*BLOCKED_TCP_PORTS, 4995)))
    assert ready_ports(udp) == ([] if nodes.addresses else sorted(BLOCKED_UDP_PORTS))


@pytest.mark.parametrize(("api_tap", "reached"), [("gvm1", [1996, 1997, 1998, 4996]), ("gvm2", [1998])])
@pytest.mark.parametrize("node", [UPLINK, OUTSIDE], ids=["own node", "other node"])
async def test_all_guests_reach_the_portal_and_allowed_ones_the_api(
    network: GuestNetwork, node: str, api_tap: str, reached: list[int]
) -> None:
    packet_filter = NftPacketFilter()
    await packet_filter.apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    await packet_filter.block_management_ports(
        ManagementEndpoints(NODE_ENDPOINTS.addresses, (4995, 4996), api_taps=(api_tap,), api_ports=(1996, 1997, 4996))
    )
    ports = (*BLOCKED_TCP_PORTS, 1998, 4995, 4996, ORDINARY_PORT)

    def listen() -> list[socket.socket]:
        return [network.socket(socket.AF_INET, socket.SOCK_STREAM, (node, port)) for port in ports]

    *listeners, last = listen() if node == UPLINK else network.run_in(network.outside, listen)
    network.run_in(network.guest, lambda: [network.connect(socket.AF_INET, (node, port)) for port in ports])
    accept(last).close()
    assert ready_ports(listeners) == reached


async def test_bridged_guest_reaches_no_management_ports(network: GuestNetwork) -> None:
    """The other node cannot distinguish bridged frames of a guest from those of a node."""
    ip("link", "set", "up0", "master", NAT.name)
    other = "192.0.2.77"
    ip("-n", network.outside, "addr", "add", f"{other}/24", "dev", "eth0")
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    tcp = network.run_in(
        network.outside,
        lambda: [network.socket(socket.AF_INET, socket.SOCK_STREAM, (other, port)) for port in BLOCKED_TCP_PORTS],
    )
    last_tcp = network.run_in(
        network.outside, lambda: network.socket(socket.AF_INET, socket.SOCK_STREAM, (other, ORDINARY_PORT))
    )
    await NftPacketFilter().block_management_ports(ManagementEndpoints(addresses=(other,)))
    for port in (*BLOCKED_TCP_PORTS, ORDINARY_PORT):
        network.run_in(network.guest, lambda port=port: network.connect(socket.AF_INET, (other, port)))
    accept(last_tcp).close()
    assert ready_ports(tcp) == []


async def test_host_receives_replies_from_guest_on_blocked_ports(network: GuestNetwork) -> None:
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    await NftPacketFilter().block_management_ports(NODE_ENDPOINTS)
    server = network.run_in(
        network.guest, lambda: network.socket(socket.AF_INET, socket.SOCK_STREAM, (GUEST_ADDRESS, 22))
    )
    client = network.socket(socket.AF_INET, socket.SOCK_STREAM)
    client.bind((HOST_ADDRESS, 49161))
    client.connect((GUEST_ADDRESS, 22))
    with accept(server) as served:
        served.send(b"SSH-2.0")
        assert client.recv(10) == b"SSH-2.0"


async def test_removed_management_rules_are_restored(network: GuestNetwork) -> None:
    packet_filter = NftPacketFilter()
    assert [await packet_filter.block_management_ports(NODE_ENDPOINTS) for _ in range(2)] == [True, False]
    await run_checked("nft", "flush", "chain", "bridge", "girginosvm_nodes", "closed")
    assert [await packet_filter.block_management_ports(NODE_ENDPOINTS) for _ in range(2)] == [True, False]


async def test_host_connections_may_use_blocked_source_ports(network: GuestNetwork) -> None:
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    server = network.run_in(
        network.guest, lambda: network.socket(socket.AF_INET, socket.SOCK_STREAM, (GUEST_ADDRESS, 22))
    )
    for port in BLOCKED_TCP_PORTS:
        client = network.socket(socket.AF_INET, socket.SOCK_STREAM)
        client.bind((HOST_ADDRESS, port))
        client.connect((GUEST_ADDRESS, 22))
        with accept(server) as served:
            served.send(b"SSH-2.0")
            assert client.recv(10) == b"SSH-2.0"


async def test_nat_allows_outgoing_connections_only(network: GuestNetwork) -> None:
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    server = network.run_in(network.outside, lambda: network.socket(socket.AF_INET, socket.SOCK_DGRAM, (OUTSIDE, 53)))
    stranger = network.run_in(network.outside, lambda: network.socket(socket.AF_INET, socket.SOCK_DGRAM))
    ip("-n", network.outside, "route", "add", "192.0.2.0/24", "via", UPLINK)
    guest = network.run_in(
        network.guest, lambda: network.socket(socket.AF_INET, socket.SOCK_DGRAM, (GUEST_ADDRESS, 4000))
    )
    guest.sendto(b"question", (OUTSIDE, 53))
    question, peer = server.recvfrom(100)
    assert (question, peer[0]) == (b"question", UPLINK)
    stranger.sendto(b"unasked", (GUEST_ADDRESS, 4000))
    server.sendto(b"answer", peer)
    assert guest.recvfrom(100) == (b"answer", (OUTSIDE, 53))
    assert ready_ports([guest]) == []


async def test_nat_forwards_outgoing_connection(network: GuestNetwork) -> None:
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    server = network.run_in(network.outside, lambda: network.socket(socket.AF_INET, socket.SOCK_STREAM, (OUTSIDE, 80)))
    client = network.run_in(network.guest, lambda: network.connect(socket.AF_INET, (OUTSIDE, 80)))
    with accept(server) as served:
        assert served.getpeername()[0] == UPLINK
        served.send(b"hello")
        client.settimeout(5)
        assert client.recv(10) == b"hello"


async def test_ipv6_is_dropped_with_managed_addresses(network: GuestNetwork) -> None:
    listener = network.socket(socket.AF_INET6, socket.SOCK_DGRAM, (HOST6, ORDINARY_PORT))
    sender = network.run_in(network.guest, lambda: network.socket(socket.AF_INET6, socket.SOCK_DGRAM))
    sender.sendto(b"before", (HOST6, ORDINARY_PORT))
    assert listener.recv(10) == b"before"
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, (GUEST_ADDRESS,)),))
    sender.sendto(b"after", (HOST6, ORDINARY_PORT))
    ipv4_listener = network.socket(socket.AF_INET, socket.SOCK_DGRAM, (HOST_ADDRESS, ORDINARY_PORT))
    network.run_in(
        network.guest,
        lambda: network.socket(socket.AF_INET, socket.SOCK_DGRAM).sendto(b"x", (HOST_ADDRESS, ORDINARY_PORT)),
    )
    assert ipv4_listener.recv(10) == b"x"
    assert ready_ports([listener]) == []
