"""The contract of ``Bridges``, on the fake host and on the real kernel in a network namespace."""

from __future__ import annotations

import re
import subprocess
from pathlib import Path
from typing import Any

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import BridgeSpec, HostNetwork, RoutingSpec
from girginosvm.features.network.network.plan import EnsureBridge, RemoveBridge, plan
from girginosvm.hypervisor.fake.devices import FakeBridges
from girginosvm.hypervisor.fake.state import FakeHostState
from girginosvm.hypervisor.net import bridges as net
from girginosvm.hypervisor.net import host_devices
from girginosvm.hypervisor.net.bridges import NetlinkBridges, nat_table
from girginosvm.hypervisor.network_drivers import Bridges
from girginosvm.hypervisor.process import run_checked


class InterruptedRemovalError(Exception):
    """Stands for a kill of the process."""


NAT = BridgeSpec("br-nat", "192.0.2.0/24", "192.0.2.1", nat=True)


def run_program(*argv: str) -> str:
    return subprocess.run(argv, check=True, capture_output=True, text=True).stdout


@pytest.fixture(params=["fake", pytest.param("real", marks=pytest.mark.host)])
def bridges(request: pytest.FixtureRequest, tmp_path: Path) -> Bridges:
    if request.param == "fake":
        return FakeBridges(FakeHostState(tmp_path / "host.json"))
    request.getfixturevalue("namespace")
    return NetlinkBridges()


async def test_nat_bridge_ensure_is_idempotent(bridges: Bridges) -> None:
    for _ in range(2):
        await bridges.ensure(NAT)
    (bridge,) = await bridges.observe()
    assert (bridge.name, bridge.up, bridge.managed, bridge.addresses) == ("br-nat", True, True, ("192.0.2.1/24",))


async def test_bridge_is_up_from_its_creation_to_its_removal(bridges: Bridges) -> None:
    await bridges.ensure(NAT)
    assert await bridges.up_names() == {"br-nat"}
    await bridges.remove(NAT.name)
    assert await bridges.up_names() == frozenset()


@pytest.mark.host
async def test_other_devices_and_stopped_bridges_are_not_among_those_that_are_up(namespace: str) -> None:
    for line in ("br-up up type bridge", "br-down type bridge", "port up master br-up type veth peer name inside"):
        run_program("ip", "link", "add", *line.split())
    assert await NetlinkBridges().up_names() == {"br-up"}


async def test_bridge_remove_is_idempotent(bridges: Bridges) -> None:
    await bridges.ensure(NAT)
    for _ in range(2):
        await bridges.remove(NAT.name)
    assert await bridges.observe() == ()


@pytest.mark.host
async def test_link_local_learning_is_switched_off(namespace: str) -> None:
    run_program("ip", "link", "add", "br-old", "up", "type", "bridge")
    bridges, old = NetlinkBridges(), BridgeSpec("br-old")
    observed = await bridges.observe()
    assert plan((old,), observed) == (EnsureBridge(old, "the bridge learns addresses from unfiltered frames"),)
    await bridges.ensure(old)
    assert plan((old,), await bridges.observe()) == ()


@pytest.mark.host
async def test_bridge_with_ports_is_not_removed(namespace: str) -> None:
    bridges = NetlinkBridges()
    await bridges.ensure(NAT)
    for line in ("add br-old type bridge", "add gvmport type veth peer name inside", "set gvmport master br-nat"):
        run_program("ip", "link", *line.split())
    for name in ("br-nat", "br-old"):
        await bridges.remove(name)
    assert [(bridge.name, bridge.managed) for bridge in await bridges.observe()] == [
        ("br-nat", True),
        ("br-old", False),
    ]
    assert "masquerade" in run_program("nft", "list", "table", "ip", nat_table("br-nat"))


@pytest.mark.host
async def test_changed_bridge_is_restored(namespace: str) -> None:
    bridges = NetlinkBridges()
    await bridges.ensure(NAT)
    for line in ("addr del 192.0.2.1/24 dev br-nat", "addr add 192.0.2.1/25 dev br-nat", "link set br-nat mtu 1400"):
        run_program("ip", *line.split())
    (bridge,) = await bridges.observe()
    assert [type(step) for step in plan((NAT,), (bridge,))] == [EnsureBridge]
    await bridges.ensure(NAT)
    (bridge,) = await bridges.observe()
    assert (bridge.mtu, bridge.addresses) == (1500, ("192.0.2.1/24",))
    assert plan((NAT,), (bridge,)) == ()


@pytest.mark.host
async def test_interrupted_bridge_removal_is_completed(namespace: str, monkeypatch: Any) -> None:
    bridges = NetlinkBridges()
    await bridges.ensure(NAT)

    def interrupt(link: object, name: str) -> None:
        raise InterruptedRemovalError

    monkeypatch.setattr(net, "_remove", interrupt)
    with pytest.raises(InterruptedRemovalError):
        await bridges.remove(NAT.name)
    monkeypatch.undo()
    remaining = await bridges.observe()
    assert [type(step) for step in plan((), remaining)] == [RemoveBridge]
    await bridges.remove(NAT.name)
    assert await bridges.observe() == ()
    assert "nat" not in run_program("nft", "list", "tables")


async def test_overlapping_bridge_networks_are_refused(bridges: Bridges) -> None:
    await bridges.ensure(NAT)
    other = BridgeSpec("br-two", "192.0.2.0/25", "192.0.2.1", nat=True)
    with pytest.raises(HostError, match=r"192.0.2.0/25 overlaps 192.0.2.0/24, which the host uses on br-nat"):
        await bridges.ensure(other)
    assert [bridge.name for bridge in await bridges.observe()] == ["br-nat"]


async def test_new_network_replaces_former_one_on_bridge(bridges: Bridges) -> None:
    await bridges.ensure(NAT)
    await bridges.ensure(BridgeSpec(NAT.name, NAT.cidr, "192.0.2.9", nat=True))
    assert [bridge.addresses for bridge in await bridges.observe()] == [("192.0.2.9/24",)]
    await bridges.ensure(BridgeSpec(NAT.name, "10.9.0.0/24", "10.9.0.1", nat=True))
    (bridge,) = await bridges.observe()
    assert (bridge.addresses, bridge.nat) == (("10.9.0.1/24",), True)
    await bridges.ensure(BridgeSpec(NAT.name))
    (bridge,) = await bridges.observe()
    assert (bridge.addresses, bridge.nat) == ((), False)


LAN_SETUP = (
    "link add lan0 type veth peer name wire",
    "link add br0 type bridge",
    "link set lan0 master br0",
    "link set lan0 up",
    "link set wire up",
    "link set br0 up",
    "addr add 10.1.0.11/16 dev br0",
    "route add default via 10.1.0.1",
    "route add 10.7.0.0/16 via 10.1.0.1",
)


@pytest.mark.host
@pytest.mark.parametrize(
    ("spec", "message"),
    [
        (BridgeSpec("br0", "10.1.0.0/24", "10.1.0.1", nat=True), "bridge br0 was not created by girginosvm"),
        (BridgeSpec("br0", "10.2.0.0/24", "10.2.0.1", nat=True), "bridge br0 was not created by girginosvm"),
        (BridgeSpec("br1", "10.1.0.0/24", "10.1.0.1", nat=True), "overlaps 10.1.0.0/16, which the host uses"),
        (BridgeSpec("br1", "10.7.7.0/24", "10.7.7.1", nat=True), "overlaps 10.7.0.0/16, which the host uses"),
        (BridgeSpec("lan0"), "not a bridge"),
    ],
)
async def test_network_used_by_host_is_refused(namespace: str, spec: BridgeSpec, message: str) -> None:
    for line in LAN_SETUP:
        run_program("ip", *line.split())
    before = [run_program("ip", "address"), run_program("ip", "route"), run_program("nft", "list", "ruleset")]
    with pytest.raises(HostError, match=message):
        await NetlinkBridges().ensure(spec)
    assert [run_program("ip", "address"), run_program("ip", "route"), run_program("nft", "list", "ruleset")] == before


@pytest.mark.host
async def test_default_route_does_not_conflict(namespace: str) -> None:
    for line in (*LAN_SETUP, "route add 0.0.0.0/1 via 10.1.0.1", "route add 128.0.0.0/1 via 10.1.0.1"):
        run_program("ip", *line.split())
    bridges = NetlinkBridges()
    await bridges.ensure(NAT)
    await bridges.ensure(BridgeSpec("br0"))  # the host's own bridge, for VMs on its LAN
    assert HostNetwork("10.7.0.0/16", "br0") in (await bridges.uses()).networks


@pytest.mark.host
async def test_nat_of_old_release_is_removed_from_host_bridge(namespace: str) -> None:
    for line in LAN_SETUP:
        run_program("ip", *line.split())
    rules = net.nat_rules(BridgeSpec("br0", "10.1.0.0/24", "10.1.0.1", nat=True))
    await run_checked("nft", "-f", "-", stdin=rules.encode())
    bridges = NetlinkBridges()
    observed = await bridges.observe()
    assert plan((), observed) == (RemoveBridge("br0", "no network uses it"),)
    await bridges.remove("br0")
    assert "nat" not in run_program("nft", "list", "tables")
    assert [bridge.name for bridge in await bridges.observe()] == ["br0"]


@pytest.mark.host
@pytest.mark.parametrize("alias", ["", "the office"])
async def test_host_bridge_is_restored_after_last_network(namespace: str, alias: str) -> None:
    for line in LAN_SETUP:
        run_program("ip", *line.split())
    run_program("ip", "link", "set", "br0", "alias", alias)
    before = run_program("ip", "-d", "link", "show", "br0"), run_program("ip", "address", "show", "br0")
    bridges = NetlinkBridges()
    assert plan((), await bridges.observe()) == ()
    await bridges.ensure(BridgeSpec("br0"))
    assert [bridge.learns_unfiltered for bridge in await bridges.observe()] == [False]
    for step in plan((), await bridges.observe()):
        assert isinstance(step, RemoveBridge)
        await bridges.remove(step.name)
    after = run_program("ip", "-d", "link", "show", "br0"), run_program("ip", "address", "show", "br0")
    assert alias or settings_of(after[0]) == settings_of(before[0])
    assert after[1] == before[1]


def settings_of(text: str) -> list[str]:
    """Return the words of the output without the bridge's timers and its number of learned addresses."""
    return [
        word for word in re.sub(r"fdb_n_learned \d+", "", text).split() if not re.fullmatch(r"[0-9]+\.[0-9]+", word)
    ]


def read_mac(name: str) -> str:
    return run_program("ip", "-br", "link", "show", name).split()[2]


@pytest.mark.host
@pytest.mark.parametrize("existing", [False, True])
async def test_gateway_mac_is_stable(namespace: str, existing: bool) -> None:
    if existing:  # the state that release 0.1.0 leaves, with a running VM
        run_program("ip", "link", "add", NAT.name, "type", "bridge")
        run_program("ip", "link", "set", NAT.name, "alias", "girginosvm")
        run_program("ip", "addr", "add", "192.0.2.1/24", "dev", NAT.name)
        run_program("ip", "link", "add", "gvm9", "address", "02:00:00:00:00:09", "type", "veth", "peer", "name", "in9")
        run_program("ip", "link", "set", "gvm9", "master", NAT.name)
    bridges = NetlinkBridges()
    old_mac = read_mac(NAT.name) if existing else ""
    assert [type(step) for step in plan((NAT,), await bridges.observe())] == [EnsureBridge]
    await bridges.ensure(NAT)
    assert plan((NAT,), await bridges.observe()) == ()
    mac = read_mac(NAT.name)
    assert mac == (old_mac or mac)
    for n in (3, 2, 1):
        run_program("ip", "link", "add", f"gvm{n}", "address", f"02:00:00:00:00:0{n}", "type", "veth", "peer", f"in{n}")
        run_program("ip", "link", "set", f"gvm{n}", "master", NAT.name)
        assert read_mac(NAT.name) == mac
    for n in (1, 2, 3, *([9] if existing else [])):
        run_program("ip", "link", "del", f"gvm{n}")
        assert read_mac(NAT.name) == mac


@pytest.mark.host
async def test_uplink_is_lost_when_no_card_of_the_bridge_has_a_carrier(namespace: str) -> None:
    bridges = NetlinkBridges()

    async def is_lost_after(*lines: str) -> bool:
        for line in lines:
            run_program("ip", *line.split())
        return await bridges.lost_uplinks({"br-lan": "bridge"}, RoutingSpec()) == ("br-lan",)

    def add_card(name: str) -> tuple[str, str]:
        return f"link add {name} type veth peer name {name}-switch", f"link set {name} master br-lan up"

    assert not await is_lost_after()
    assert not await is_lost_after("link add br-lan up type bridge", "tuntap add gvm1 mode tap")
    assert not await is_lost_after("link set gvm1 master br-lan up")
    assert await is_lost_after(*add_card("one"))
    assert not await is_lost_after(*add_card("two"), "link set two-switch up")
    assert await is_lost_after("link set two-switch down")
    assert not await is_lost_after("link set one-switch up")


@pytest.mark.host
async def test_links_are_listed_again_only_after_a_change(namespace: str, monkeypatch: pytest.MonkeyPatch) -> None:
    listings, show = [], host_devices.show

    async def counting_show(*arguments):
        listings.append(arguments)
        return await show(*arguments)

    async def lost():
        return await bridges.lost_uplinks({"br-lan": "bridge"}, RoutingSpec())

    monkeypatch.setattr(host_devices, "show", counting_show)
    monkeypatch.setattr(host_devices, "_SETTLE_S", 0)
    bridges = NetlinkBridges()
    assert (await lost(), await lost(), len(listings)) == ((), (), 1)
    run_program("ip", "link", "add", "br-lan", "up", "type", "bridge")
    run_program("ip", "link", "add", "one", "up", "master", "br-lan", "type", "veth", "peer", "name", "one-switch")
    assert await lost() == ("br-lan",)


@pytest.mark.host
@pytest.mark.parametrize("device", ["card", "br-host"])
async def test_nat_and_routed_networks_need_the_uplink_and_a_vpc_the_card_with_the_address(
    namespace: str, device: str
) -> None:
    bridges, kinds = NetlinkBridges(), {"br-nat": "nat", "br-routed": "routed", "br-vpc": "vpc"}

    async def lost_after(*lines: str) -> set[str]:
        for line in lines:
            run_program("ip", *line.split())
        return {kinds[name] for name in await bridges.lost_uplinks(kinds, RoutingSpec(address="10.1.0.2"))}

    assert not await lost_after()
    for card in ("card", "cluster"):
        await lost_after(f"link add {card} up type veth peer name {card}-switch", f"link set {card}-switch up")
    if device == "br-host":  # the port of a guest keeps the carrier of the bridge up
        await lost_after("link add br-host up type bridge", "link set card master br-host", "tuntap add gvm1 mode tap")
        await lost_after("link set gvm1 master br-host up")
    addresses = (f"address add 192.0.2.2/24 dev {device}", "address add 10.1.0.2/24 dev cluster")
    assert not await lost_after(*addresses, "route add default via 192.0.2.1")
    assert await lost_after("link set card-switch down") == {"nat", "routed"}
    assert await lost_after("link set card-switch up", "link set cluster-switch down") == {"vpc"}
    # NetworkManager takes the addresses from cards without a link, and with them the default route.
    flushes = (f"address flush dev {device}", "address flush dev cluster")
    assert await lost_after("link set card-switch down", *flushes) == {"nat", "routed", "vpc"}
