"""The range and the DNS servers of a network change, and its VMs keep their addresses."""

import pytest

from girginosvm.core.errors import InUse, Invalid
from girginosvm.features.network.network.commands import AddNetwork, ChangeNetwork
from girginosvm.features.network.network.queries import ShowNetwork
from tests.support.node_records import create_vm


@pytest.fixture
def lan(engine):
    engine.furnish()
    limits = {"range_start": "10.9.0.10", "range_end": "10.9.0.10", "dns": ("10.9.0.1",)}
    network = engine.run(AddNetwork(name="lan", bridge="br0", cidr="10.9.0.0/24", gateway="10.9.0.1", **limits))
    create_vm(engine, "first", network=network["network"])
    return network["network"]


def test_full_network_with_wider_range_takes_another_vm(engine, lan):
    engine.run(ChangeNetwork(network=lan, range_start="10.9.0.9"))
    create_vm(engine, "second", network=lan)
    assert {row["text"] for row in engine.rows("SELECT text FROM lease")} == {"10.9.0.9", "10.9.0.10"}
    shown = ShowNetwork(network=lan).fetch(engine.reader)
    assert (shown.free, shown.dns) == (0, ["10.9.0.1"])


def test_empty_values_mean_whole_subnet_and_servers_of_node(engine, lan):
    engine.run(ChangeNetwork(network=lan, range_start="", range_end="", dns=()))
    shown = ShowNetwork(network=lan).fetch(engine.reader)
    assert (shown.range_start, shown.range_end, shown.dns) == ("10.9.0.2", "10.9.0.254", [])


def test_range_without_the_address_of_a_vm_is_refused(engine, lan):
    with pytest.raises(InUse, match=r"10\.9\.0\.10"):
        engine.run(ChangeNetwork(network=lan, range_start="10.9.0.11", range_end=""))


@pytest.mark.parametrize(
    "fields",
    [
        {"range_end": "10.9.1.1"},
        {"range_end": "10.9.0.9"},
        {"range_start": "x"},
        {"dns": ("127.0.0.53",)},
        {"dns": ("2001:db8::53",)},
    ],
)
def test_unusable_value_is_refused(engine, lan, fields):
    with pytest.raises(Invalid):
        engine.run(ChangeNetwork(network=lan, **fields))


@pytest.mark.parametrize("fields", [{}, {"addresses": ("203.0.113.7",)}])
def test_network_without_subnet_gets_no_range(engine, lan, fields):
    network = engine.run(AddNetwork(name="other", bridge="br1", **fields))["network"]
    with pytest.raises(Invalid, match="has no range"):
        engine.run(ChangeNetwork(network=network, range_end=""))
