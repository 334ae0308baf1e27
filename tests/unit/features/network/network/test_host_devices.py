"""The cards, bonds and bridges of a host, and the networks whose bridge has no card."""

import pytest

from girginosvm.core.host.network_types import BridgeSpec, NetworkDevice, RoutingSpec
from girginosvm.features.network.host_network.service import own_devices
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.hypervisor.net.host_devices import describe_devices
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster


def link(name, kind="", *, flags=("UP", "LOWER_UP"), **others):
    """Return a device as ``ip -json -details address`` lists it."""
    info = {"linkinfo": {"info_kind": kind}} if kind else {}
    return {"ifname": name, "flags": list(flags), "mtu": 1500, "link_type": "ether", **info, **others}


def test_listing_of_the_kernel_is_described_without_the_interfaces_of_guests():
    addresses = [{"local": "192.0.2.1", "prefixlen": 24, "scope": "global"}, {"local": "fe80::1", "scope": "link"}]
    links = [
        link("lo", link_type="loopback"),
        link("eno1", master="bond0", linkinfo={"info_slave_kind": "bond"}),
        link("eno2", master="bond0", flags=("UP", "NO-CARRIER")),
        link("bond0", "bond"),
        link("bond0.7", "vlan", link="bond0", master="br0"),
        link("br0", "bridge", addr_info=addresses),
        link("vmbr0", "bridge", ifalias="girginosvm"),
        link("gvm1234", "tun", master="vmbr0"),
        link("gv-vxlan3", "vxlan"),
    ]
    assert describe_devices(links) == (
        NetworkDevice(name="bond0", kind="bond", has_link=True, ports=("eno1", "eno2")),
        NetworkDevice(name="bond0.7", kind="vlan", has_link=True, parent="bond0"),
        NetworkDevice(name="br0", kind="bridge", has_link=True, ports=("bond0.7",), addresses=("192.0.2.1/24",)),
        NetworkDevice(name="eno1", kind="card", has_link=True),
        NetworkDevice(name="eno2", kind="card", has_link=False),
        NetworkDevice(name="vmbr0", kind="bridge", has_link=True, managed=True),
    )


@pytest.mark.parametrize(
    ("fields", "ports", "is_reported"),
    [
        ({}, None, True),
        ({}, [], True),
        ({}, ["gvm1234"], True),
        ({}, ["eth0", "gvm1234"], False),
        ({"vlan": 7}, [], False),
        ({"kind": "nat", "cidr": "10.20.0.0/24", "gateway": "10.20.0.1"}, [], False),
    ],
)
async def test_only_a_bridge_to_a_physical_network_needs_a_card(engine, tmp_path, fields, ports, is_reported):
    create_cluster(engine)
    harness = ReconcilerHarness(engine, tmp_path)
    engine.run(AddNetwork(name="public", bridge="vmbr0", **fields))
    if ports is not None:
        await harness.host.bridges.ensure(BridgeSpec("vmbr0"))
        with harness.host.state.edit("bridges") as bridges:
            bridges["vmbr0"]["ports"] = ports
    found = (await own_devices(harness.context)).without_card
    assert [(each.network, each.bridge) for each in found] == [("public", "vmbr0")] * is_reported
    assert not await harness.host.bridges.lost_uplinks({"vmbr0": "bridge"}, RoutingSpec())
