"""The turn of a single node on a fake host: what becomes of its devices, what is refused, and what is undone."""

import asyncio

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, HostError, Invalid
from girginosvm.core.host.network_types import BridgeSpec
from girginosvm.features.administration.network_change.changer import NetworkChanger
from girginosvm.features.administration.network_change.device_layout import ChangeOptions
from girginosvm.features.administration.network_change.options import read_request
from girginosvm.features.administration.network_change.preparation import prepare_change
from girginosvm.features.administration.network_change.reach import Reach, faults
from girginosvm.features.administration.network_change.requests import SetHostInterface
from girginosvm.features.network.host_network.requests import NetworkCheck, NodeNetworkDevice
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.hypervisor.host_network.interface import DeviceSpec, HostChange
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.member_records import FIRST, add_member
from tests.support.node_records import add_pool

ADDRESS = ("198.51.100.10/24",)


class Host:
    def __init__(self, engine, root):
        self.engine, self.context = engine, ReconcilerHarness(engine, root, node=FIRST).context
        self.changer = NetworkChanger(self.context)
        self.changer.confirm_s = 0

    def put(self, section, **values):
        with self.context.host.state.edit(section) as entries:
            entries.update(values)

    async def change(self, device, **options):
        await self.changer.change(ChangeOptions(device=device, **options))
        assert not await self.changer.is_needed(ChangeOptions(device=device, **options))
        return await self.used_devices()

    async def used_devices(self):
        devices = await self.context.host.routing.devices()
        return {each.name: (*each.ports, *each.addresses) for each in devices if each.ports or each.addresses}


@pytest.fixture
def host(tmp_path):
    engine = Engine()
    engine.furnish()
    add_member(engine, FIRST, "n1", "198.51.100.10")
    add_pool(engine, FIRST)
    yield Host(engine, tmp_path)
    engine.close()


async def test_address_follows_each_bond_and_bridge(host):
    assert await host.change("br0", bridge="eth0") == {"br0": ("eth0", *ADDRESS)}
    assert await host.change("b", bond=("eth1", "eth0")) == {"br0": ("b", *ADDRESS), "b": ("eth0", "eth1")}
    await host.change("eth1", mtu=9000)
    assert {each.name for each in await host.context.host.routing.devices() if each.mtu != 9000} == {"eth2"}
    assert await host.change("br0", deletes=True) == {"b": ("eth0", "eth1", *ADDRESS)}
    assert await host.change("b", bond=("eth2",), mode="802.3ad") == {"b": ("eth2", *ADDRESS)}
    assert await host.change("b", deletes=True) == {"eth2": ADDRESS}


async def test_replication_address_moves_and_never_takes_the_cluster_address_along(host):
    own = {FIRST: "10.20.0.11/24"}
    await host.change("eth1", addresses=own)
    assert await host.change("eth2", addresses=own) == {"eth0": ADDRESS, "eth2": (own[FIRST],)}
    assert await host.change("eth2", addresses={FIRST: ""}) == {"eth0": ADDRESS}
    with pytest.raises(Conflict, match="is the cluster address"):
        await host.change("eth0", addresses={FIRST: ADDRESS[0]})


async def test_change_that_loses_the_gateway_is_undone(host):
    before = await host.change("br0", bridge="eth0")
    host.put("switch", dead_cards=["eth1"])
    with pytest.raises(HostError, match=r"undone: 198.51.100.1 does not answer"):
        await host.change("br0", bridge="eth1")
    assert await host.used_devices() == before


async def test_change_that_nothing_could_confirm_is_not_begun(host):
    host.put("switch", dead_cards=["eth0"])
    with pytest.raises(Conflict, match="nothing could confirm"):
        await host.change("br0", bridge="eth0")


async def test_interrupted_change_is_undone_and_repeated_only_after_a_new_check(host):
    options = ChangeOptions(device="br0", bridge="eth0")
    await host.context.host.networking.begin(await prepare_change(host.context, options), 240)
    await host.changer.reconcile(None)
    assert await host.used_devices() == {"eth0": ADDRESS}
    with pytest.raises(HostError, match="restarted before the change was confirmed"):
        await host.changer.change(options)
    assert await host.changer.is_needed(options)
    assert "br0" in await host.change("br0", bridge="eth0")


async def test_round_of_the_reconciler_leaves_a_running_change_alone(host):
    running = asyncio.create_task(host.change("br0", bridge="eth0"))
    while not running.done():
        await host.changer.reconcile(None)
        await asyncio.sleep(0)
    assert "br0" in await running


REFUSED = {
    "no device eth9; the host has": ChangeOptions(device="b", bond=("eth0", "eth9")),
    "eth1 exists, and is not of the kind bond": ChangeOptions(device="eth1", bond=("eth0",)),
    "eth0 exists, and is not of the kind bond": ChangeOptions(device="eth0", mode="802.3ad"),
    "both eth0 and eth2": ChangeOptions(device="b", bond=("eth0", "eth2")),
    "eth2 is a port of br0": ChangeOptions(device="br1", bridge="eth2"),
    "br0 cannot be a port": ChangeOptions(device="br0", bridge="br0"),
    "dark is not in use": ChangeOptions(device="dark", mtu=9000),
    "dark has no link": ChangeOptions(device="b", bond=("eth0", "dark")),
    "VLAN tagged is on eth1": ChangeOptions(device="b", bond=("eth1",)),
    "VLAN tagged would have a larger MTU": ChangeOptions(device="eth1", mtu=1400),
    "neither a bond nor a bridge": ChangeOptions(device="eth1", deletes=True),
    "overlaps 198.51.100.10/24": ChangeOptions(device="eth1", addresses={FIRST: "198.51.100.77/25"}),
    "bridge of network lan": ChangeOptions(device="br0", deletes=True),
    "bridge of network default": ChangeOptions(device="br-nat", bridge="eth1"),
    "network lan needs an MTU of 1500 on br0": ChangeOptions(device="eth2", mtu=1400),
    "network private needs an MTU of 1500 on eth0": ChangeOptions(device="eth0", mtu=1480),
}


async def test_change_that_does_not_fit_is_refused_with_its_reason(host):
    await host.context.host.bridges.ensure(BridgeSpec("br-nat"))
    before = await host.change("br0", bridge="eth2")
    host.engine.run(AddNetwork(name="lan", bridge="br0"))
    host.engine.run(CreateVpc(name="private", cidr="10.9.0.0/24"))
    host.put("network_devices", dark={"name": "dark", "kind": "card", "has_link": False})
    host.put("network_devices", tagged={"name": "tagged", "kind": "vlan", "has_link": True, "parent": "eth1"})
    for reason, options in REFUSED.items():
        with pytest.raises(Conflict, match=reason):
            await host.changer.change(options)
    host.context.settings = replace(host.context.settings, uplink="eth0", replication_address="10.1.0.1")
    with pytest.raises(Conflict, match="setting uplink"):
        await host.change("b", bond=("eth0",))
    with pytest.raises(Conflict, match="setting replication_address"):
        await host.change("eth1", addresses={FIRST: "10.20.0.11/24"})
    assert await host.used_devices() == before


def test_wrong_input_is_explained(host):
    cases = [
        ({}, "give --bond"),
        ({"all": False, "mtu": 9000}, "either --node or --all"),
        ({"bond": ("eth0",), "bridge": "eth1"}, "both a bond and a bridge"),
        ({"bridge": "gv-vlan7"}, "reserved"),
        *(({"replication_address": text}, "prefix length") for text in ("10.0.0.1", "x/24", "fe80::1%a/64")),
        *(({"replication_address": text}, "cannot have") for text in ("10.0.0.0/24", "10.0.0.1/32", "127.0.0.2/8")),
    ]
    for fields, reason in cases:
        with pytest.raises(Invalid, match=reason):
            read_request(host.engine.reader, SetHostInterface(**{"device": "a", "all": True} | fields))


def reach(found):
    """Return what a host reaches with this result, largest and needed size of one check, or without any."""
    fields = dict(zip(("result", "largest_bytes", "needed_bytes"), found, strict=False))
    checks = {("a", "n2"): NetworkCheck(network="a", node="n1", target="n2", kind="node", **fields)} if found else {}
    return Reach((), frozenset(), checks)


@pytest.mark.parametrize(
    ("before", "after", "is_saved"),
    [
        (("ok", 9000, 9000), ("ok", 1500, 1500), True),
        (("silent", 0, 1500), ("silent", 0, 1500), True),
        (("silent", 0, 1500), ("silent", 0, 9000), False),
        (("ok", 1500, 1500), ("too-small", 1500, 9000), False),
        (("too-small", 1400, 1500), ("silent", 0, 1500), False),
        (("ok", 1500, 1500), (), False),
        ((), ("silent", 0, 1500), False),
    ],
)
def test_only_a_fault_that_was_there_before_is_tolerated(before, after, is_saved):
    assert (not list(faults(HostChange(), reach(before), reach(after)))) == is_saved


def test_device_that_differs_from_the_change_is_a_fault():
    card = NodeNetworkDevice(node="n1", name="eth0", kind="card", has_link=True)
    specs = (DeviceSpec(name="eth0", kind="card", mtu=9000), DeviceSpec(name="b", kind="bond", mtu=1500))
    before, after = (Reach([each], frozenset(), {}) for each in (replace(card, addresses=ADDRESS), card))
    assert [each.text.partition(";")[0] for each in faults(HostChange(devices=specs), before, after)] == [
        "eth0 does not accept an MTU of 9000",
        "b did not come up",
        "the host lacks its address 198.51.100.10/24",
    ]
