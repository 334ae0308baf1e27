"""Changes of fake hosts as AlmaLinux's installation leaves them: with an address on a VLAN, or with spare leases."""

from types import SimpleNamespace

import msgspec
import pytest
from msgspec.structs import replace

from girginosvm.cli.display.network_warnings import warnings_for
from girginosvm.core.errors import Conflict
from girginosvm.core.host.network_types import BridgeSpec
from girginosvm.features.administration.network_change.device_layout import ChangeOptions
from girginosvm.features.administration.network_change.notes import describe_change
from girginosvm.features.administration.network_change.preparation import prepare_change
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.network.host_network.handlers import HANDLERS
from girginosvm.features.network.host_network.requests import ListNetworkDevices
from girginosvm.features.network.host_network.service import leased_cluster_address, nested_vlans
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.handlers import check_network
from tests.support.member_records import FIRST
from tests.support.network_lab import ADMIN
from tests.unit.features.administration.network_change.test_network_change import ADDRESS, host  # noqa: F401

GATEWAY, LEASE = "198.51.100.1", ("10.30.0.77/24",)


def put_device(host, name, kind="card", **fields):  # noqa: F811
    host.put("network_devices", **{name: {"name": name, "kind": kind, "has_link": True, **fields}})


@pytest.fixture
def tagged(host):  # noqa: F811
    put_device(host, "eth0")
    put_device(host, "eth0.10", "vlan", parent="eth0", vlan=10, addresses=ADDRESS, gateway=GATEWAY)
    return host


@pytest.fixture
def leased(host):  # noqa: F811
    put_device(host, "eth1", addresses=LEASE, leases=LEASE)
    return host


async def mtus(node):
    return {each.name: each.mtu for each in await node.context.host.routing.devices() if each.name.startswith("eth0")}


async def notes(node, device, **options):
    change = await prepare_change(node.context, ChangeOptions(device=device, **options))
    return [each.text for each in describe_change(change, await node.context.host.routing.devices(), "n1")]


async def test_management_vlan_keeps_its_mtu_when_that_of_the_trunk_grows(tagged):
    assert await notes(tagged, "eth0", mtu=9000) == ["on n1, VLAN eth0.10 keeps its MTU of 1500"]
    await tagged.change("eth0", mtu=9000)
    assert await mtus(tagged) == {"eth0": 9000, "eth0.10": 1500}


async def test_vlan_network_needs_its_mtu_on_the_trunk_and_not_on_the_management_vlan(tagged):
    await tagged.change("eth0", mtu=9000)
    tagged.engine.run(AddNetwork(name="jumbo", bridge="br-jumbo", vlan=100, mtu=9000))
    await tagged.change("eth0.10", mtu=1400)
    with pytest.raises(Conflict, match=r"network jumbo needs an MTU of 9000 on eth0$"):
        await tagged.change("eth0", mtu=1500)


async def test_management_vlan_is_shared_with_vms_as_the_refusal_says(tagged):
    network = AddNetwork(name="lan", bridge="br-lan", vlan=10)
    with pytest.raises(Conflict, match=r"uses VLAN 10.*node interface set br-lan --bridge-port eth0\.10"):
        await check_network(tagged.context, network, ADMIN)
    assert await tagged.change("br-lan", bridge="eth0.10") == {"br-lan": ("eth0.10", *ADDRESS)}
    tagged.engine.run(await check_network(tagged.context, network, ADMIN))
    with pytest.raises(Conflict, match="network lan needs an MTU of 1500 on br-lan"):
        await tagged.change("br-lan", mtu=1400)


async def test_bridge_of_an_existing_network_takes_only_the_hosts_device_of_its_vlan(tagged):
    tagged.engine.run(AddNetwork(name="lan", bridge="br-lan", vlan=10))
    await tagged.context.host.bridges.ensure(BridgeSpec("br-lan"))
    with pytest.raises(Conflict, match="bridge of network lan"):
        await tagged.change("br-lan", bridge="eth1")
    assert await tagged.change("br-lan", bridge="eth0.10") == {"br-lan": ("eth0.10", *ADDRESS)}


async def test_vlan_inside_that_of_the_host_is_reported_unless_the_setting_asks_for_it(tagged):
    tagged.engine.run(AddNetwork(name="public", bridge="br-public", vlan=100))
    assert await nested_vlans(tagged.context) == ()
    tagged.engine.run(SetSafeguard(safeguard="vlan-trunk", enabled=False))
    assert await nested_vlans(tagged.context) == (("public", "eth0.10"),)
    tagged.context.settings = replace(tagged.context.settings, uplink="eth0.10")
    assert await nested_vlans(tagged.context) == ()


async def test_creation_of_a_network_warns_if_it_gets_two_tags(tagged):
    async def warnings(name, answer):
        devices = await HANDLERS[ListNetworkDevices](tagged.context, ListNetworkDevices(), ADMIN)
        client = SimpleNamespace(get=lambda _: SimpleNamespace(value=msgspec.to_builtins(replace(devices, unknown=[]))))
        return warnings_for(SimpleNamespace(command={"name": "net pool add"}, values={"name": name}), answer, client)

    answer = tagged.engine.run(AddNetwork(name="first", bridge="br-first", vlan=100))
    assert await warnings("first", answer) == []
    tagged.engine.run(SetSafeguard(safeguard="vlan-trunk", enabled=False))
    answer = tagged.engine.run(AddNetwork(name="second", bridge="br-second", vlan=200))
    warning, advice = await warnings("second", answer)
    assert warning.startswith(f"Warning: on {tagged.context.node_name}, the VLAN of network second is inside of")
    assert advice.endswith("girginosvm cluster safeguard set vlan-trunk --enabled")


@pytest.mark.parametrize("cards", [("eth0", "eth1"), ("eth1", "eth0")])
async def test_second_card_of_a_bond_gives_up_its_lease(leased, cards):
    assert await notes(leased, "bond0", bond=cards) == [
        "on n1, 198.51.100.10/24 moves from eth0 to bond0",
        "on n1, eth1 releases its DHCP lease of 10.30.0.77/24",
    ]
    assert await leased.change("bond0", bond=cards) == {"bond0": ("eth0", "eth1", *ADDRESS)}
    assert await notes(leased, "bond0", deletes=True) == ["on n1, 198.51.100.10/24 moves from bond0 to eth0"]


async def test_cluster_address_stays_and_is_reported_if_it_is_a_lease(leased):
    assert await leased_cluster_address(leased.context) == ""
    put_device(leased, "eth0", addresses=ADDRESS, leases=ADDRESS, gateway=GATEWAY)
    assert await leased_cluster_address(leased.context) == "198.51.100.10"
    put_device(leased, "eth2", addresses=("10.40.0.1/24",))
    with pytest.raises(Conflict, match="both eth0 and eth2 have addresses"):
        await leased.change("bond0", bond=("eth2", "eth0"))
    assert (await leased.change("bond0", bond=("eth1", "eth0")))["bond0"] == ("eth0", "eth1", *ADDRESS)


async def test_lease_that_a_setting_names_is_not_given_up(leased):
    leased.context.settings = replace(leased.context.settings, portal_bind="10.30.0.77")
    with pytest.raises(Conflict, match="both eth0 and eth1 have addresses"):
        await leased.change("bond0", bond=("eth0", "eth1"))


async def test_replication_address_replaces_a_lease_in_its_subnet(leased):
    assert (await leased.change("eth1", addresses={FIRST: "10.30.0.11/24"}))["eth1"] == ("10.30.0.11/24",)
    assert await notes(leased, "eth1", addresses={FIRST: ""}) == ["on n1, eth1 loses 10.30.0.11/24"]
