"""What a capture on the switch finds of a disk, a VPC and a forwarded port, with the kernel's DRBD and WireGuard."""

from __future__ import annotations

import asyncio
import socket
import sys

import pytest
from msgspec.structs import replace

from girginosvm.hypervisor.encryption.interface import Peer
from tests.support.lab.encrypted_pair import FORWARDED_PORT, GUEST_PORT, GUESTS, VPC_MTU, EncryptedPair
from tests.support.lab.frame_capture import ALL_PROTOCOLS, captured
from tests.support.lab.kernel_host import KernelHosts

pytestmark = pytest.mark.lab
MARKERS = DISK, VPC, FORWARD = ("marker-of-the-disk", "marker-of-the-vpc", "marker-of-the-forward")
SWITCH_MAC = bytes.fromhex("0200000000fa")
ECHO = f"""
import os, socket
server = socket.socket(type=socket.SOCK_DGRAM)
server.bind(("", {GUEST_PORT}))
if not os.fork():
    os.closerange(0, 3)
    while True:
        server.sendto(*server.recvfrom(9000))
"""


@pytest.fixture(scope="module")
def pair():
    with KernelHosts(memory_mib=384) as kernels:
        pair = EncryptedPair(kernels)
        asyncio.run(pair.create_vpc())
        pair.hosts[1].run("ip", "netns", "exec", "guest", sys.executable, "-I", "-S", "-c", ECHO)
        yield pair


@pytest.fixture(scope="module")
def disk(pair):
    return asyncio.run(pair.replicate("disk"))


def is_echoed_in_vpc(pair, seconds):
    """The packet has the full MTU of the VPC."""
    text = VPC.ljust(VPC_MTU - 28, ".")
    script = f"exec 3<>/dev/udp/{GUESTS[1]}/{GUEST_PORT}; cat >&3; timeout {seconds} head -c {len(text)} <&3"
    return (
        pair.hosts[0].run("ip", "netns", "exec", "guest", "bash", "-c", script, stdin=text, check=False).stdout == text
    )


def is_echoed_through_forward(pair, seconds):
    with pair.switch.new_socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
        client.settimeout(seconds)
        client.sendto(FORWARD.encode(), (pair.hosts[0].address, FORWARDED_PORT))
        try:
            return client.recv(99) == FORWARD.encode()
        except TimeoutError:
            return False


async def send_markers(pair, disk, *, arrive=True):
    """Returns the frames between the hosts. The switch itself is the client of the forwarded port."""
    with captured(pair.switch.new_socket(*ALL_PROTOCOLS)) as frames:
        await pair.disks.first.write(disk, DISK * 9)
        seconds = 20 if arrive else 2
        assert (is_echoed_in_vpc(pair, seconds), is_echoed_through_forward(pair, seconds)) == (arrive, arrive)
        if arrive:
            await pair.wait_until_equal(disk)
    return [frame for frame in frames if SWITCH_MAC not in frame[:12]]


def markers_in(frames):
    return {marker for marker in MARKERS if any(marker.encode() in frame for frame in frames)}


def kinds_of(frames):
    """The network (77: cluster, 79: replication), protocol and port of each packet of IPv4, without later fragments."""
    packets = (frame[14:] for frame in frames if frame[12:14] == b"\x08\x00")
    first = (packet for packet in packets if not int.from_bytes(packet[6:8]) & 0x1FFF and packet[16] == 10)
    return {(packet[17], packet[9], int.from_bytes(packet[22:24])) for packet in first}


async def test_capture_finds_the_markers_only_without_encryption(pair, disk):
    assert markers_in(await send_markers(pair, disk)) == set(MARKERS)
    await pair.encrypt()
    frames = await send_markers(pair, disk)
    assert markers_in(frames) == set()
    assert kinds_of(frames) == {(77, socket.IPPROTO_UDP, 7789), (79, socket.IPPROTO_UDP, 7790)}
    fragments = [frame for frame in frames if frame[12:14] == b"\x08\x00" and frame[31] == 79 and frame[20] & 0x20]
    assert (len(fragments), pair.hosts[0].run("ip", "route", "show", "cache").stdout) == (0, "")
    await pair.decrypt()
    assert markers_in(await send_markers(pair, disk)) == set(MARKERS)


async def test_further_peer_ends_no_session(pair):
    await pair.encrypt()
    spec = await pair.spec(0)
    cluster, replication = spec.tunnels
    larger = replace(cluster, peers=(*cluster.peers, Peer("h3", "A" * 20 + "B" * 22 + "A=", ("10.77.0.13",))))
    handshakes = ("wg", "show", "gv-wg0", "latest-handshakes")
    before = pair.hosts[0].run(*handshakes).stdout
    assert await pair.drivers[0].apply(replace(spec, tunnels=(larger, replication))) == ""
    assert is_echoed_in_vpc(pair, 20)
    assert before in pair.hosts[0].run(*handshakes).stdout


async def test_hosts_without_tunnels_send_nothing_and_catch_up_later(pair, disk):
    """Each host forgets the other, as it does a removed node, while DRBD and VXLAN still have its address."""
    await pair.encrypt()
    specs = [await pair.spec(own) for own in (0, 1)]
    await asyncio.gather(*(pair.drivers[own].apply(replace(specs[own], tunnels=())) for own in (0, 1)))
    assert kinds_of(await send_markers(pair, disk, arrive=False)) == set()
    await pair.disks.first.write(disk, "written alone")
    await asyncio.gather(*(pair.drivers[own].apply(specs[own]) for own in (0, 1)))
    await pair.wait_until_equal(disk)
    assert pair.hosts[1].run("head", "-c", "13", disk.disks[0].backing).stdout == "written alone"
