"""The contract of ``PacketFilter``, on the fake host and in a network namespace; then its effect on real frames."""

from __future__ import annotations

import asyncio
import random
import subprocess
import threading
from collections.abc import Iterator
from contextlib import aclosing
from ipaddress import ip_address, ip_network
from pathlib import Path

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import BridgeSpec, FirewallSpec, InterfaceFilter, PacketRule
from girginosvm.hypervisor.fake.network import FakeFilter
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.net.bridges import NetlinkBridges
from girginosvm.hypervisor.net.nftables import Tables, list_objects
from girginosvm.hypervisor.net.packet_filter import NftPacketFilter
from girginosvm.hypervisor.network_drivers import PacketFilter
from girginosvm.hypervisor.process import run_checked
from tests.support.bridged_guest import SENTINEL, BridgedGuest, bridged_guest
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


@pytest.fixture
def guest(namespace: str) -> Iterator[BridgedGuest]:
    with bridged_guest() as bridged:
        yield bridged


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
    assert "1995-1997" in listed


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
        padding = (PacketRule("out", "drop", "sctp"),) * (20 if n % 5 < 3 else 0)  # long lists have shared chains
        own = InterfaceFilter("gvm1", MAC, (IP, IP6), FirewallSpec((*padding, blocked, accepted), "br0", 1), n)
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


SENTINEL_RULE = PacketRule("out", "accept", "udp", ((7, 7),))


def with_groups(tap: str, *groups: tuple[PacketRule, ...], revision: int = 1) -> InterfaceFilter:
    """A filter whose firewall accepts the sentinel, has these groups, and drops what else the guest sends."""
    rules = (SENTINEL_RULE, *sum(groups, ()), PacketRule("out", "drop"))
    return InterfaceFilter(
        tap, MAC, (IP, IP6), FirewallSpec(rules, "br0", 1, sections=(1, *map(len, groups))), revision
    )


def partners(count: int, *, addresses: int = 2, first_port: int = 1000) -> tuple[PacketRule, ...]:
    def remote(n: int) -> tuple[str, ...]:
        return tuple(f"10.{k}.{n >> 8}.{n & 255}/32" for k in range(addresses))

    return tuple(PacketRule("out", "accept", "udp", ((first_port + n,) * 2,), remote(n)) for n in range(count))


def datagram(address: str, port: int) -> bytes:
    if ":" not in address:
        return ethernet_frame(MAC, 0x800, udp_packet(IP, address, 9, port))
    header = bytes.fromhex("6000000000081140") + ip_address(IP6).packed + ip_address(address).packed
    return ethernet_frame(MAC, 0x86DD, header + bytes([0, 9, port >> 8, port & 255, 0, 8, 0, 0]))


async def names_of(kind: str) -> list[str]:
    return [item[kind]["name"] for item in await list_objects("table", "bridge", "girginosvm") if kind in item]


@pytest.mark.host
async def test_first_matching_rule_decides_and_counts_whatever_the_length_of_its_lists(guest: BridgedGuest) -> None:
    rng = random.Random(1)

    def address(number: int) -> str:
        return str(ip_address("2001:db8:2::" if number % 2 else "10.0.0.0") + number // 2)

    def rule(addresses: int, ports: int) -> PacketRule:
        remote = tuple(str(ip_network(address(n))) for n in rng.sample(range(4000), addresses))
        ranges = tuple((n, n + n // 2 % 2) for n in sorted(rng.sample(range(100, 1100, 2), ports)))
        return PacketRule("out", rng.choice(("accept", "drop")), "udp", ranges, remote or None)

    long = tuple(rule(*sizes) for sizes in ((2, 5), (40, 20), (90, 45), (700, 3), (0, 25), (5, 0), (1200, 400)))
    spec = with_groups("gvm1", (rule(3, 2),), long[:4], long[4:])
    packet_filter, expected = NftPacketFilter(), dict.fromkeys(range(1, len(spec.firewall.rules)), 0)
    await packet_filter.apply((spec, SECOND_RULE))
    for near in spec.firewall.rules[1:] * 40:
        remote = ip_address(rng.choice(near.remote or ["10.0.0.9/32"]).partition("/")[0]) + rng.choice((-1, 0, 0, 1))
        port = rng.choice(rng.choice(near.ports or [(500, 500)])) + rng.choice((-1, 0, 0, 1))
        position, decider = next(
            (position, each)
            for position, each in enumerate(spec.firewall.rules)
            if (each.remote is None or f"{remote}/{remote.max_prefixlen}" in each.remote)
            and (not each.ports or any(first <= port <= last for first, last in each.ports))
        )
        expected[position] += 1
        assert guest.passes(datagram(str(remote), port)) == (decider.action == "accept"), (remote, port, position)
    counters = await packet_filter.counters("gvm1")
    assert all(expected.values())
    assert {position: counters[position][0] for position in expected} == expected


@pytest.mark.host
async def test_vms_share_the_rules_of_a_group_but_not_its_counters(guest: BridgedGuest) -> None:
    packet_filter, group = NftPacketFilter(), partners(500)
    filters = tuple(with_groups(f"gvm{n}", group) for n in (1, *range(3, 40)))
    await packet_filter.apply(filters)
    listing = await run_checked("nft", "list table bridge girginosvm", max_bytes=1 << 24)
    assert listing.count("udp dport 1499 ") == 1
    assert guest.passes(datagram("10.1.1.243", 1499))
    assert [(await packet_filter.counters(tap))[500][0] for tap in ("gvm1", "gvm3")] == [1, 0]
    await packet_filter.apply((filters[0], *filters[2:]))
    assert (await packet_filter.counters("gvm1"))[500][0] == 1
    await packet_filter.apply((with_groups("gvm1", group, revision=2), *filters[2:]))
    assert (await packet_filter.counters("gvm1"))[500][0] == 0


@pytest.mark.host
async def test_many_large_firewalls_are_written_in_small_transactions_without_anonymous_sets(
    namespace: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    scripts, write = [], Tables.write

    async def record(self: Tables, script: str, *, is_complete: bool) -> None:
        scripts.append(script)
        await write(self, script, is_complete=is_complete)

    monkeypatch.setattr(Tables, "write", record)
    filters = tuple(with_groups(f"gvm{n}", partners(500, addresses=5, first_port=n + 10)) for n in range(8))
    await NftPacketFilter().apply((*filters, with_groups("gvm9", partners(1, addresses=250))))
    assert not [script for script in scripts if "interval" in script]  # nft reads such sets before each transaction
    assert max(script.count(" dport ") for script in scripts) <= 2000
    assert not [line for script in scripts for line in script.splitlines() if " goto " in line and "{" in line]


@pytest.mark.host
async def test_unused_chains_and_sets_are_deleted_also_after_a_refusal_and_a_restart(guest: BridgedGuest) -> None:
    def filters(first_port: int) -> tuple[InterfaceFilter, ...]:
        return (with_groups("gvm1", partners(2, addresses=250, first_port=first_port)), SECOND_RULE)

    packet_filter = NftPacketFilter()
    await packet_filter.apply(filters(1000))
    counts = len(await names_of("chain")), len(await names_of("set"))
    refused = with_groups("gvm3", (PacketRule("out", "accept", "udp", ((70_000, 70_000),)),))
    with pytest.raises(HostError):
        await packet_filter.apply((*filters(2000), refused))
    assert [guest.passes(datagram("10.7.0.0", port)) for port in (1000, 2000)] == [True, False]
    for driver, port in ((packet_filter, 3000), (NftPacketFilter(), 4000)):
        await driver.apply(filters(port))
        assert [guest.passes(datagram("10.7.0.0", each)) for each in (1000, port)] == [False, True]
        assert (len(await names_of("chain")), len(await names_of("set"))) == counts
        assert await driver.observe() == filters(port)
