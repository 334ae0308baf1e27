"""The rules that accept most packets early change no verdict, also while they replace those of the last release."""

from __future__ import annotations

import asyncio
import itertools
import struct
import sys
import threading

import msgspec
import pytest

from girginosvm.core.host.connection_types import TrackedInterface, TrackingSpec
from girginosvm.core.host.network_types import FirewallSpec, InterfaceFilter, PacketRule
from girginosvm.hypervisor.net import anti_spoofing
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.process import run_checked
from tests.support import open_connection_scenarios, packet_scenarios, spoofed_frames
from tests.support.bridged_guest import bridged_guest
from tests.support.node_processes import REPO
from tests.support.old_release import PREVIOUS, prefix_for, unpack_source
from tests.support.spoofed_frames import IP, IP6, MAC, OTHER_IP, OTHER_IP6, OTHER_MAC, ethernet_frame, tagged

pytestmark = pytest.mark.host
PORTS = (9, 67, 68, 546, 547)
LISTENER = InterfaceFilter("gvm2", "52:54:00:00:00:02", ())


@pytest.fixture
def guest(namespace):
    with bridged_guest() as bridged:
        yield bridged


@pytest.mark.parametrize("scenario", open_connection_scenarios.SCENARIOS)
def test_open_connection_is_filtered(scenario):
    """Fails if data of an open TCP connection arrives after the change that the scenario makes."""
    packet_scenarios.run(scenario, has_services=False)


def ipv4(source: str, protocol: int, fragment: int, options: bytes, body: bytes) -> bytes:
    size = 20 + len(options)
    header = struct.pack("!BxH2xHBB2x", 0x40 | size // 4, size + len(body), fragment, 64, protocol)
    header += b"".join(bytes(map(int, text.split("."))) for text in (source, "192.0.2.1")) + options
    return header[:10] + (-int.from_bytes(header) % 0xFFFF).to_bytes(2) + header[12:] + body


def varied_frames() -> list[bytes]:
    """Each combination of sender, tag, protocol and ports, also behind options and as fragments."""
    frames = []
    for number, (mac, is_own, protocol, *ports) in enumerate(
        itertools.product((MAC, OTHER_MAC), (True, False), (6, 17, 58), PORTS, PORTS)
    ):
        body = struct.pack("!HHHH", *ports, 244, number) + spoofed_frames.dhcp_message(OTHER_MAC)
        for fragment, options in ((0, b""), (0, b"\1" * 4), (0x2000, b""), (1, b"")):
            packet = ipv4(IP if is_own else OTHER_IP, protocol, fragment, options, body)
            frames.append(ethernet_frame(mac, 0x800, packet))
        for first, extension in ((protocol, b""), (60, b"\0\1\4" + bytes(4)), (44, b"\0\0\1" + bytes(4))):
            headers = bytes([protocol]) + extension if extension else b""
            frames.append(spoofed_frames.ipv6(headers + body, first, IP6 if is_own else OTHER_IP6, mac))
    return [*frames, *(tagged(frame, (0x8100, vlan)) for frame in frames[:14] for vlan in (0, 7))]


@pytest.mark.parametrize(
    "spec",
    [
        InterfaceFilter("gvm1", MAC, ()),
        InterfaceFilter("gvm1", MAC, (IP,)),
        InterfaceFilter("gvm1", MAC, ("198.51.100.7", IP, IP6)),
        InterfaceFilter("gvm1", MAC, (IP, "2001:db8:1::/64"), services=("dhcp4", "dhcp6", "router")),
    ],
    ids=["no-addresses", "ipv4", "dual-stack", "dhcp"],
)
async def test_same_frames_pass_with_and_without_the_shortcuts(guest, monkeypatch, spec):
    frames = varied_frames()
    await NftPacketFilter().apply((spec, LISTENER))
    passed = {number for number, frame in enumerate(frames) if guest.passes(frame)}
    monkeypatch.setattr(anti_spoofing, "_shortcuts", lambda *_: [])
    await NftPacketFilter().apply((spec, LISTENER))
    assert passed == {number for number, frame in enumerate(frames) if guest.passes(frame)}
    assert 100 < len(passed) < len(frames) / 2


# What a new agent writes, in this release and in the last one.
_START = """
import asyncio, sys, msgspec
from pathlib import Path
from girginosvm.core.host.connection_types import TrackingSpec
from girginosvm.core.host.network_types import InterfaceFilter
from girginosvm.hypervisor.conntrack.driver import KernelConnections
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter

filters, tracking = msgspec.json.decode(sys.argv[2], type=tuple[tuple[InterfaceFilter, ...], TrackingSpec])
asyncio.run(NftPacketFilter().apply(filters))
asyncio.run(KernelConnections(Path(sys.argv[1])).apply(tracking))
"""


@pytest.mark.parametrize("has_firewall", [False, True])
async def test_no_frame_is_lost_or_leaked_in_an_update_and_its_rollback(guest, tmp_path, has_firewall):
    rules = (PacketRule("out", "drop", "udp", ((25, 25),)), PacketRule("out", "accept"))
    own = InterfaceFilter("gvm1", MAC, (IP, IP6), FirewallSpec(rules, "br0", 1) if has_firewall else None)
    nic = TrackedInterface(
        tap="gvm1", mac=MAC, addresses=(IP,), bridge="br0", kind="bridge", zone=1, has_firewall=has_firewall
    )
    tracking = TrackingSpec(interfaces=(nic,), max_connections=65_536, address="198.51.100.11")
    state = msgspec.json.encode(((own, LISTENER), tracking)).decode()
    forbidden, stop = dict(spoofed_frames.FORBIDDEN_DUAL_STACK), threading.Event()
    if has_firewall:
        forbidden["a closed port"] = ethernet_frame(MAC, 0x800, spoofed_frames.udp_packet(IP, OTHER_IP, 9, 25))

    async def start(directory) -> list[str]:
        """Return the first line of each table. One that was deleted meanwhile has another handle."""
        await run_checked(*prefix_for(directory), sys.executable, "-c", _START, str(tmp_path), state)
        listing = await run_checked("nft", "--handle", "list", "ruleset")
        return [line for line in listing.splitlines() if line.startswith("table")]

    def flood() -> set[str]:
        wrong = set()
        while not stop.is_set():
            wrong |= {name for name, frame in forbidden.items() if guest.passes(frame)}
            wrong |= {name for name, frame in spoofed_frames.ALLOWED_DUAL_STACK.items() if not guest.passes(frame)}
        return wrong

    unpack_source(PREVIOUS, old := tmp_path / "old")
    tables = await start(old)
    sender = asyncio.create_task(asyncio.to_thread(flood))
    try:
        for directory in (REPO, old, REPO):
            assert await start(directory) == tables
    finally:
        stop.set()
    assert await sender == set()
