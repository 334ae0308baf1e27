"""Networks, firewalls and the ARP guard, from a user's command to real packets."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.network.arpguard.commands import PinGateway, UnpinGateway
from girginosvm.features.network.arpguard.queries import ListPins
from girginosvm.features.network.ipam.announcements import AnnounceVm
from girginosvm.features.network.ipam.sync import SyncAddresses
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.lease.frame_filter import NftFrameFilter
from girginosvm.hypervisor.net import frames, routing
from tests.support import network_scenarios, spoofed_frames
from tests.support.lab.kernel_host import KernelHosts
from tests.support.lab.namespaces import wait_until
from tests.support.network_lab import OUTSIDE6, Namespace
from tests.support.network_scenarios import DUAL_STACK, SCENARIOS

pytestmark = pytest.mark.host
ROUTER_MAC, INTRUDER_MAC = "02:00:00:00:01:01", "02:00:00:00:06:66"


def plug_in(lab, port, mac, *addresses):
    """A device on the bridge br-lan that is no VM of the cluster."""
    device = Namespace(lab.stack)
    lab.nodes[0].ip(f"link add {port} up master br-lan type veth peer name eth0 address {mac} netns {device.pid}")
    device.ip("link set eth0 up", *(f"address add {text} dev eth0" for text in addresses), "link show eth0")
    lab.nodes[0].ip(f"link show {port}", "link show br-lan")
    return device


@pytest.mark.parametrize("scenario", SCENARIOS)
def test_scenario_passes_and_next_agent_has_nothing_to_change(scenario, new_lab, monkeypatch):
    lab, commands = new_lab(SCENARIOS[scenario]), []
    scenario(lab)

    async def record(batch, program):
        commands.extend(batch)
        return {}

    monkeypatch.setattr(routing, "run_batch", record)
    for node in lab.nodes:
        node.restart_agent()
    lab.reconcile()
    assert commands == []


@pytest.fixture(scope="module")
def host_that_tracks_bridges():
    """A host whose kernel has VLANs and nf_conntrack_bridge. Each scenario creates namespaces of its own in it."""
    with KernelHosts(1, memory_mib=1536) as machines:
        yield machines.hosts[0]


@pytest.mark.lab
@pytest.mark.parametrize(
    ("scenario", "options"),
    [
        pytest.param(network_scenarios.vlan_is_tagged_on_the_uplink_and_locked, ["--without-services"], id="vlan"),
        pytest.param(
            network_scenarios.trunk_gets_replies_in_its_vlan_and_opens_no_firewall_of_a_neighbour,
            ["--without-services"],
            id="trunk",
            marks=pytest.mark.soak,
        ),
        *(
            pytest.param(scenario, [], id=scenario.__name__, marks=pytest.mark.soak)
            for scenario in (network_scenarios.network_manager_leaves_the_vlan_on_its_card_alone, *SCENARIOS)
        ),
    ],
)
def test_scenario_passes_with_connection_tracking_of_bridges(host_that_tracks_bridges, scenario, options):
    done = host_that_tracks_bridges.run_module(network_scenarios.__name__, *options, scenario.__name__, timeout=1400)
    assert done.stdout.split() == [scenario.__name__]


def test_no_spoofed_frame_passes_during_migration(new_lab, monkeypatch):
    lab, stop = new_lab(2), threading.Event()
    vpc = lab.run(CreateVpc(name="lan", **DUAL_STACK))
    with monkeypatch.context() as patch:
        patch.setattr("girginosvm.features.network.network.service.generate_mac", lambda *_: spoofed_frames.MAC)
        guest = lab.create_guest(vpc, address=spoofed_frames.IP, firewall="web")
    victim = lab.create_guest(vpc)
    sender, receiver = guest.frames("eth0", 0), victim.frames("eth0")
    receiver.setblocking(False)

    def exchange(sent):
        received = []
        for frame in sent.values():
            with contextlib.suppress(OSError):  # it is between the nodes
                sender.send(frame)
            with contextlib.suppress(BlockingIOError):
                while True:
                    received.append(receiver.recv(2048))
        return {
            name
            for name, frame in sent.items()
            if any(frame[22:] in each and each[6:12] == frame[6:12] for each in received)
        }

    def flood():
        return set().union(*(exchange(spoofed_frames.FORBIDDEN_DUAL_STACK) for _ in iter(stop.is_set, True)))

    with ThreadPoolExecutor() as thread:
        leaks = thread.submit(flood)
        try:
            lab.migrate(guest)
            assert victim.seen_as(guest, guest.address) == victim.address
        finally:
            stop.set()
    assert leaks.result() == set()
    assert "its own address" in exchange(spoofed_frames.ALLOWED)


def test_reload_of_nftables_is_corrected_for_all_tables(new_lab):
    lab = new_lab()
    guest = lab.create_guest(lab.run(CreateVpc(name="lan", cidr="10.9.0.0/24")), firewall="web")
    before = sorted(guest.node.run("nft", "-s", "list ruleset").splitlines())
    guest.node.run("nft", "flush ruleset")
    guest.node.services.reload_firewalld()
    lab.reconcile()
    assert sorted(guest.node.run("nft", "-s", "list ruleset").splitlines()) == before


@pytest.mark.parametrize("kind", ["routed", "nat"])
def test_guest_configures_itself_from_router_advertisement(new_lab, kind):
    lab = new_lab()
    (node,) = lab.nodes
    lab.outside.ip("route add 2001:db8:1::/64 via 2001:db8:ffff::a1")
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", kind=kind, gateway="192.0.2.1", slaac=True, **DUAL_STACK))
    guest = lab.create_guest(network, firewall="locked")
    guest.ip("link set eth0 down")

    async def boot():
        answering = asyncio.create_task(node.reconcilers[-1]._answer_solicitations())
        await asyncio.to_thread(guest.ip, "link set eth0 up")
        await asyncio.to_thread(wait_until, lambda: guest.address6 in guest.ip("address"), 30, "its address")
        answering.cancel()

    node.call(boot)
    assert guest.seen_as(lab.outside, OUTSIDE6) == (guest.address6 if kind == "routed" else "2001:db8:ffff::a1")


def test_host_answers_for_routed_addresses_only_with_a_lease(new_lab):
    lab, leases = new_lab(), NftFrameFilter()
    guest = lab.create_guest(
        lab.run(AddNetwork(name="one", bridge="br-one", cidr="198.51.100.77/32", cidr6="2001:db8:ffff::/64"))
    )
    node, addresses = guest.node, (guest.address, guest.address6)

    def answered():
        lab.outside.ip("neighbour flush all")
        assert all(lab.outside.is_blocked(guest, text) for text in addresses)
        return [node.mac in lab.outside.ip(f"neighbour show {text}") for text in addresses]

    node.call(leases.enforce, addresses)
    assert answered() == [False, False]
    assert node.call(leases.begin_renewal, 1, 60_000)
    assert node.call(leases.renew, 1, dict.fromkeys(addresses, 60_000))
    assert answered() == [True, True]
    node.call(leases.enforce, (), addresses)
    assert answered() == [False, False]


@pytest.mark.parametrize("gateway", ["192.0.2.1", "2001:db8:1::1"])
def test_pinned_gateway_cannot_be_claimed(new_lab, gateway):
    lab = new_lab()
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", gateway="192.0.2.1", **DUAL_STACK))
    guest, bridge = lab.create_guest(network), network["network"]
    router, intruder = (
        plug_in(lab, "uplink", ROUTER_MAC, "192.0.2.1/24", "2001:db8:1::1/64"),
        plug_in(lab, "vnet0", INTRUDER_MAC),
    )
    with pytest.raises(Problem, match=f"answers as {ROUTER_MAC}"):
        lab.run(PinGateway(bridge=bridge, ip=gateway, macs=(INTRUDER_MAC,)))
    assert lab.run(PinGateway(bridge=bridge, ip=gateway))["mac"] == ROUTER_MAC

    def is_redirected():
        guest.seen_as(router, gateway)
        intruder.frames("eth0", 0).send(frames.announcement(INTRUDER_MAC, gateway))
        return INTRUDER_MAC in guest.ip(f"neighbour show {gateway}")

    assert not is_redirected()
    lab.reconcile()
    ((blocked,),) = [pin.blocked for pin in ListPins().fetch(lab.engine.reader).items]
    assert (blocked.mac, blocked.port) == (INTRUDER_MAC, "vnet0")
    lab.run(UnpinGateway(bridge=bridge, ip=gateway))
    assert is_redirected()


def test_sync_finds_devices_and_flush_corrects_their_neighbours(new_lab):
    lab = new_lab()
    network = lab.run(AddNetwork(name="lan", bridge="br-lan", range_end="192.0.2.9", **DUAL_STACK))
    device = plug_in(lab, "uplink", ROUTER_MAC, "192.0.2.1/24", "2001:db8:1::1/64")
    (found,) = lab.run(SyncAddresses(network=network["network"]))["differences"]
    assert (found["address"], found["mac"], found["result"]) == ("192.0.2.1", ROUTER_MAC, "reserved")
    guest = lab.create_guest(network)
    for address in ("192.0.2.2", guest.address6):
        device.ip(f"neighbour replace {address} lladdr {INTRUDER_MAC} dev eth0 nud reachable")
    lab.run(AnnounceVm(vm=guest.id))
    assert INTRUDER_MAC not in device.ip("neighbour")


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (CreateVpc(name="big", cidr="10.9.0.0/24", mtu=1451), "use --mtu 1450"),
        (AddNetwork(name="pub", bridge="br-host", vlan=7), "would be joined with VLAN 7"),
        (AddNetwork(name="pub", bridge="br-host", cidr="203.0.113.9/32"), "needs a new bridge"),
        (
            AddNetwork(name="pub", bridge="br-new", kind="routed", cidr="198.51.100.64/29"),
            "which the host uses on eth0",
        ),
    ],
)
def test_network_that_would_not_work_on_the_host_is_refused(new_lab, command, reason):
    lab = new_lab()
    lab.nodes[0].ip("link add br-host type bridge", "link add eth1 master br-host type veth")
    with pytest.raises(Problem, match=reason):
        lab.run(command)
