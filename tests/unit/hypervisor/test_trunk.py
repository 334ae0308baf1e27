"""On which device the VLANs of VMs are made, and on which the host answers for routed addresses."""

import pytest

from girginosvm.core.errors import HostError
from girginosvm.core.host.network_types import NetworkSpec, RoutingSpec
from girginosvm.hypervisor.net import host_devices, iproute
from girginosvm.hypervisor.net import routing as routing_driver
from girginosvm.hypervisor.net.routing_links import link_commands, trunk_of
from girginosvm.hypervisor.port_forwarding.tunnel import Tunnel

ADDRESS = [{"local": "192.0.2.11", "prefixlen": 24, "scope": "global"}]


def link(name, kind, **fields):
    """Return a device as ``ip -json -details address`` lists it."""
    return {"ifname": name, "mtu": 1500, "flags": ["UP", "LOWER_UP"], "linkinfo": {"info_kind": kind}, **fields}


def vlan(name, parent, number, **fields):
    return link(name, "vlan", link=parent, **fields) | {"linkinfo": {"info_kind": "vlan", "info_data": {"id": number}}}


BOND, MANAGEMENT = link("bond0", "bond"), vlan("bond0.10", "bond0", 10, addr_info=ADDRESS)
BRIDGE = link("br0", "bridge", addr_info=ADDRESS)
TAGGED = (BOND, MANAGEMENT)
BRIDGED = (BOND, vlan("bond0.10", "bond0", 10, master="br0"), BRIDGE, link("vnet0", "tun", master="br0"))
UNTAGGED_BRIDGE = (link("bond0", "bond", master="br0"), BRIDGE)
NESTED = vlan("gv-vlan100", "bond0.10", 100, master="br-vms")


def commands(host, uplink, routing=None, **fields):
    links = {each["ifname"]: each for each in (link("br-vms", "bridge"), *host)}
    network = NetworkSpec(**{"bridge": "br-vms", "kind": "bridge", "number": 1, "vlan": 100} | fields)
    return link_commands(network, links, uplink, "", routing and trunk_of(links, uplink, routing))


@pytest.mark.parametrize(
    ("host", "uplink", "routing", "parent"),
    [
        ((BOND,), "bond0", None, "bond0"),
        (TAGGED, "bond0.10", None, "bond0"),
        (BRIDGED, "br0", None, "bond0"),
        (UNTAGGED_BRIDGE, "br0", None, "br0"),
        ((*UNTAGGED_BRIDGE, vlan("br0.10", "br0", 10)), "br0.10", None, "br0"),
        ((*BRIDGED, link("eno3", "", master="br0")), "br0", None, "br0"),
        (TAGGED, "bond0.10", RoutingSpec(uplink="bond0"), "bond0"),
        (TAGGED, "bond0.10", RoutingSpec(uplink="bond0.10"), "bond0.10"),
        (TAGGED, "bond0.10", RoutingSpec(nests_vlans=True), "bond0.10"),
    ],
)
def test_vlan_of_vms_is_made_on_the_trunk_unless_two_tags_are_wanted(host, uplink, routing, parent):
    assert commands(host, uplink, routing)[0] == f"link add name gv-vlan100 link {parent} type vlan id 100"


def test_vlan_of_an_upgraded_host_stays_inside_that_of_the_host_until_the_safeguard_is_on():
    assert commands((*TAGGED, NESTED), "bond0.10", RoutingSpec(nests_vlans=True)) == []
    assert commands((*TAGGED, NESTED), "bond0.10") == [
        "link delete dev gv-vlan100",
        "link add name gv-vlan100 link bond0 type vlan id 100",
        "link set dev gv-vlan100 mtu 1500 master br-vms up",
    ]


def test_mtu_of_the_trunk_limits_a_network_and_that_of_the_management_vlan_does_not():
    host = (BOND | {"mtu": 9000}, MANAGEMENT)
    assert "mtu 9000" in commands(host, "bond0.10", mtu=9000)[-1]
    with pytest.raises(HostError, match="does not fit through bond0; use --mtu 9000"):
        commands(host, "bond0.10", mtu=9001)


@pytest.mark.parametrize(
    ("host", "uplink", "advice"),
    [
        (TAGGED, "bond0.10", "node interface set br-vms --bridge-port bond0.10"),
        (BRIDGED, "br0", "create the network with --bridge br0"),
        ((*UNTAGGED_BRIDGE, vlan("storage", "bond0", 10)), "br0", "node interface set br-vms --bridge-port storage"),
    ],
)
def test_vlan_that_the_host_has_itself_is_refused_with_the_way_to_share_it(host, uplink, advice):
    with pytest.raises(HostError, match=f"the host itself uses VLAN 10.*{advice}"):
        commands(host, uplink, vlan=10)


def test_vlan_of_the_host_in_the_bridge_of_a_network_replaces_ours():
    assert commands(BRIDGED, "br0", vlan=10, bridge="br0") == []
    former = vlan("gv-vlan10", "bond0.10", 10, master="br0")
    assert commands((*BRIDGED, former), "br0", vlan=10, bridge="br0") == ["link delete dev gv-vlan10"]


async def test_our_device_inside_the_same_vlan_of_the_host_makes_room_in_its_bridge(
    monkeypatch,
):
    batches = []

    async def run_batch(lines, program):
        batches.append(lines)
        return {}

    monkeypatch.setattr(routing_driver, "run_batch", run_batch)
    host = (*TAGGED, link("br-vms", "bridge"), vlan("gv-vlan10", "bond0.10", 10, master="br-vms"))
    spec = RoutingSpec((NetworkSpec(bridge="br-vms", kind="bridge", number=1, vlan=10),))
    links = {each["ifname"]: each for each in host}
    problems = await routing_driver._ensure_links(spec, links, "bond0.10", Tunnel(spec))
    assert (list(problems), batches) == (["br-vms"], [["link delete dev gv-vlan10"]])


@pytest.fixture
def kernel(monkeypatch):
    """Let ip(8) list these links, and a default route through a device."""

    def install(host, device):
        async def show(*words):
            return [{"dst": "default", "gateway": "192.0.2.1", "dev": device}] if "route" in words else list(host)

        for module in (iproute, host_devices):
            monkeypatch.setattr(module, "show", show)

    return install


@pytest.mark.parametrize(
    ("host", "default", "setting", "expected"),
    [
        (TAGGED, "bond0.10", "", "bond0.10"),
        (TAGGED, "bond0.10", "bond0", "bond0.10"),
        (BRIDGED, "br0", "bond0", "br0"),
        ((BOND | {"addr_info": ADDRESS}, MANAGEMENT), "bond0.10", "bond0", "bond0"),
        ((*TAGGED, link("eno3", "")), "bond0.10", "eno3", "eno3"),
        (TAGGED, "bond0.10", "missing", "missing"),
    ],
)
async def test_routed_addresses_stay_on_the_device_with_the_address(kernel, host, default, setting, expected):
    kernel(host, default)
    assert await host_devices.find_routed_uplink(setting) == expected


@pytest.mark.parametrize(("down", "lost"), [("bond0.10", ("br-routed",)), ("bond0", ("br-routed", "br-vms"))])
async def test_vlan_network_loses_its_link_with_the_trunk_and_not_with_the_management_vlan(kernel, down, lost):
    host = (*TAGGED, link("br-vms", "bridge"), vlan("gv-vlan100", "bond0", 100, master="br-vms"))
    kernel([each | {"flags": []} if each["ifname"] == down else each for each in host], "bond0.10")
    kinds = {"br-vms": "bridge", "br-routed": "routed"}
    assert await host_devices.Uplinks().find_lost(kinds, RoutingSpec()) == lost
