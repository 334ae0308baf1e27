"""The contract of ``PacketFilter``, on the fake host and in a network namespace; then its effect on real frames."""

from __future__ import annotations

import asyncio
import socket
import subprocess
import threading
import time
from collections.abc import Iterator
from contextlib import aclosing
from pathlib import Path

import pytest

from girginosvm.core.host.network_types import BridgeSpec, FirewallSpec, InterfaceFilter, PacketRule
from girginosvm.hypervisor.fake.network import FakeFilter
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.network_drivers import PacketFilter
from girginosvm.hypervisor.process import run_checked
from tests.support.spoofed_frames import (
    ALLOWED,
    ALLOWED_DUAL_STACK,
    ALLOWED_UNMANAGED,
    FORBIDDEN,
    FORBIDDEN_DUAL_STACK,
    FORBIDDEN_UNMANAGED,
    IP,
    IP6,
    MAC,
    OTHER_IP,
    OTHER_MAC,
    ethernet_frame,
    udp_packet,
)

FIRST_RULE = InterfaceFilter("gvm1", MAC, (IP,))
SECOND_RULE = InterfaceFilter("gvm2", "52:54:00:00:00:02", ())


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.host)])
def packet_filter(request: pytest.FixtureRequest, tmp_path: Path) -> PacketFilter:
    if request.param == "fake":
        return FakeFilter(FakeHostState(tmp_path / "host.json"))
    request.getfixturevalue("namespace")
    return NftPacketFilter()


async def test_applied_rules_are_observed(packet_filter: PacketFilter) -> None:
    assert await packet_filter.observe() == ()
    for wanted in ((FIRST_RULE, SECOND_RULE), (SECOND_RULE,), ()):
        await packet_filter.apply(wanted)
        assert await packet_filter.observe() == wanted


@pytest.mark.host
async def test_changes_of_other_tables_leave_the_filters_in_force(namespace: str) -> None:
    packet_filter = NftPacketFilter()
    rules = tuple(InterfaceFilter(f"gvm{n:05}", MAC, (f"10.0.{n >> 8}.{n & 255}",)) for n in range(2000))
    for subset in (rules[:-1], rules):
        await packet_filter.apply(subset)
        await run_checked("nft", "add table inet other; delete table inet other")
        assert await packet_filter.observe() == subset


# Addresses that bridges do not forward, IEEE 802.1Q 8.6.3: spanning tree, slow protocols, port authentication, LLDP.
LINK_LOCAL_MACS = ("0180c2000000", "0180c2000002", "0180c2000003", "0180c200000e")
SENTINEL = ethernet_frame(MAC, 0x800, udp_packet(IP, OTHER_IP, 7, 7))


class BridgedGuest:
    """A guest at one port of a bridge and a listener at another."""

    def __init__(self) -> None:
        self.socket = self._open("guest1")
        self.listener = self._open("guest2")
        self.sentinel = SENTINEL

    @staticmethod
    def _open(device: str) -> socket.socket:
        raw = socket.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3))
        raw.bind((device, 0))
        raw.settimeout(5)
        return raw

    def passes(self, frame: bytes) -> bool:
        """Send ``frame`` and then the sentinel; return whether the frame arrived before it."""
        self.socket.send(frame)
        self.socket.send(self.sentinel)
        arrived = False
        while True:
            received = self.listener.recv(2048)
            if received.startswith(self.sentinel):
                return arrived
            arrived = (
                arrived or received[: len(frame)] == frame or (received[6:12] == frame[6:12] and frame[22:] in received)
            )

    def receives(self, frame: bytes) -> bool:
        """Return whether ``frame`` arrives before the timeout of the listener."""
        try:
            while not self.listener.recv(2048).startswith(frame):
                pass
        except TimeoutError:
            return False
        return True


@pytest.fixture
def guest(namespace: str) -> Iterator[BridgedGuest]:
    lines = ["add br0 type bridge stp_state 0 forward_delay 0 mcast_snooping 0", "set br0 up"]
    for n in (1, 2):
        lines += [f"add gvm{n} type veth peer name guest{n}", f"set gvm{n} master br0", f"set gvm{n} up"]
        lines += [f"set guest{n} up"]
    for line in lines:
        subprocess.run(["ip", "link", *line.split()], check=True)
    for n in (1, 2):
        deadline = time.monotonic() + 5
        while "state forwarding" not in _show_port(n) and time.monotonic() < deadline:
            continue
    bridged = BridgedGuest()
    yield bridged
    bridged.socket.close()
    bridged.listener.close()


def _show_port(n: int) -> str:
    return subprocess.run(
        ["bridge", "link", "show", "dev", f"gvm{n}"], check=True, capture_output=True, text=True
    ).stdout


@pytest.mark.host
async def test_frames_pass_without_rules(guest: BridgedGuest) -> None:
    assert [name for name, frame in FORBIDDEN_DUAL_STACK.items() if not guest.passes(frame)] == []


@pytest.mark.host
async def test_guest_cannot_spoof_addresses(guest: BridgedGuest) -> None:
    packet_filter = NftPacketFilter()
    for _ in range(2):
        await packet_filter.apply((FIRST_RULE, SECOND_RULE))
        assert [name for name, frame in FORBIDDEN.items() if guest.passes(frame)] == []
        assert [name for name, frame in ALLOWED.items() if not guest.passes(frame)] == []


@pytest.mark.host
async def test_unmanaged_guest_cannot_act_as_router_or_dhcp_server(guest: BridgedGuest) -> None:
    # Without rules all frames pass, which shows that the test can detect a leak.
    assert [name for name, frame in FORBIDDEN_UNMANAGED.items() if not guest.passes(frame)] == []
    await NftPacketFilter().apply((InterfaceFilter("gvm1", MAC, ()),))
    assert [name for name, frame in FORBIDDEN_UNMANAGED.items() if guest.passes(frame)] == []
    assert [name for name, frame in ALLOWED_UNMANAGED.items() if not guest.passes(frame)] == []


def forwarding_entries(mac: str) -> str:
    """Return the entries of ``mac`` in the forwarding table of the bridge."""
    listed = subprocess.run(["bridge", "fdb", "show", "br", "br0"], check=True, capture_output=True, text=True).stdout
    return "\n".join(line for line in listed.splitlines() if line.startswith(mac))


@pytest.mark.host
async def test_link_local_frames_do_not_redirect_traffic(guest: BridgedGuest) -> None:
    spoofed = [ethernet_frame(OTHER_MAC, 0x88CC, bytes(46), target) for target in LINK_LOCAL_MACS]
    for frame in spoofed:
        guest.socket.send(frame)
    assert forwarding_entries(OTHER_MAC) != ""  # without protection the bridge learns the wrong port
    await run_checked("bridge", "fdb", "del", OTHER_MAC, "dev", "gvm1", "master")
    await NetlinkBridges().ensure(BridgeSpec("br0"))
    await NftPacketFilter().apply((FIRST_RULE, SECOND_RULE))
    for frame in spoofed:
        guest.socket.send(frame)
    assert guest.passes(ALLOWED["its own address"])
    assert forwarding_entries(OTHER_MAC) == ""


@pytest.mark.host
async def test_tap_without_rule_sends_nothing(guest: BridgedGuest) -> None:
    await NftPacketFilter().apply((SECOND_RULE,))
    guest.socket.send(SENTINEL)
    guest.listener.settimeout(0.5)
    assert not guest.receives(SENTINEL)


@pytest.mark.host
@pytest.mark.parametrize(
    "change",
    [
        "flush chain bridge girginosvm tap_gvm1",
        "delete table inet girginosvm",
        "flush chain inet girginosvm input",
        "flush map bridge girginosvm taps",
        "flush chain bridge girginosvm prerouting",
        "flush chain bridge girginosvm input",
        "insert rule bridge girginosvm guests accept",
        'add element bridge girginosvm taps { "gvm7" : accept }',
        "add chain bridge girginosvm tap_gvm9",
        "flush ruleset",
        "add table bridge girginosvm { flags dormant ; }",
    ],
)
async def test_changed_rules_are_restored(guest: BridgedGuest, change: str) -> None:
    packet_filter = NftPacketFilter()
    await packet_filter.apply((FIRST_RULE, SECOND_RULE))
    async with asyncio.timeout(30), aclosing(packet_filter.events()) as events:
        await asyncio.gather(anext(events), run_checked("nft", *change.split()))
    assert await packet_filter.observe() == ()
    await packet_filter.apply((FIRST_RULE, SECOND_RULE))
    assert await packet_filter.observe() == (FIRST_RULE, SECOND_RULE)
    assert [name for name, frame in FORBIDDEN.items() if guest.passes(frame)] == []
    listed = await run_checked("nft", "list", "ruleset")
    assert "gvm7" not in listed
    assert "gvm9" not in listed
    assert "1995-1998" in listed


@pytest.mark.host
async def test_changed_rule_applies_at_once(guest: BridgedGuest) -> None:
    packet_filter = NftPacketFilter()
    own, other = (ethernet_frame(MAC, 0x800, udp_packet(source, "192.0.2.1", 9, 9)) for source in (IP, OTHER_IP))
    for address, expected in ((IP, (True, False)), (OTHER_IP, (False, True))):
        await packet_filter.apply((InterfaceFilter("gvm1", MAC, (address,)), SECOND_RULE))
        guest.sentinel = ethernet_frame(MAC, 0x800, udp_packet(address, "192.0.2.1", 7, 7))
        assert (guest.passes(own), guest.passes(other)) == expected


@pytest.mark.host
async def test_no_frame_is_lost_or_leaked_while_rules_change_and_the_agent_restarts(guest: BridgedGuest) -> None:
    def rules(n: int) -> tuple[InterfaceFilter, ...]:
        blocked, accepted = PacketRule("out", "drop", "udp", ((25, 25 + n % 9),)), PacketRule("out", "accept")
        own = InterfaceFilter("gvm1", MAC, (IP, IP6), FirewallSpec((blocked, accepted), "br0", 1), n)
        others = (
            InterfaceFilter("gvm18", OTHER_MAC, (OTHER_IP,), own.firewall),
            InterfaceFilter("gvm19", OTHER_MAC, ()),
        )
        return (own, *others[: n % 3], SECOND_RULE)

    def flood() -> set[str]:
        """A lost valid frame ends it with a timeout."""
        frames = FORBIDDEN_DUAL_STACK | {"a closed port": ethernet_frame(MAC, 0x800, udp_packet(IP, OTHER_IP, 9, 25))}
        wrong = set()
        while not stop.is_set():
            wrong |= {name for name, frame in frames.items() if guest.passes(frame)}
            wrong |= {name for name, frame in ALLOWED_DUAL_STACK.items() if not guest.passes(frame)}
        return wrong

    assert len(FORBIDDEN_DUAL_STACK) >= 40
    packet_filter, stop = NftPacketFilter(), threading.Event()
    await packet_filter.apply(rules(0))
    sender = asyncio.create_task(asyncio.to_thread(flood))
    try:
        for n in range(1, 100):
            packet_filter = packet_filter if n % 4 else NftPacketFilter()
            await packet_filter.apply(rules(n))
    finally:
        stop.set()
    assert await sender == set()
