"""A file with networks takes what the options take, or gives an error that names the entry and the key."""

import json

import msgspec
import pytest

from girginosvm.core.errors import Invalid
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.definition import define_network
from girginosvm.features.network.network.network_file import parse_networks
from girginosvm.features.network.network.queries import ShowNetwork

BASE = {"name": "pub", "bridge": "br0", "cidr": "10.40.0.0/24", "kind": "bridge"}


def read(**fields):
    (network,) = parse_networks(json.dumps([BASE | fields]), set(), {"n1": "id-1"})
    return network


def read_yaml(key, value):
    others = "".join(f"{name}: {text}\n" for name, text in BASE.items() if name != key)
    return parse_networks(f"{others}{key}: {value}\n", set(), {})


@pytest.mark.parametrize(
    "key", ["vlan", "node", "project", "firewall", "kind", "cidr", "gateway", "range", "range_end"]
)
@pytest.mark.parametrize("value", ["", "' '"])
def test_key_without_a_value_is_refused(key, value):
    with pytest.raises(Invalid, match=f"entry 1: {key} has no value"):
        read_yaml(key, value)


@pytest.mark.parametrize("key", ["node", "project", "firewall", "kind", "range", "range_end"])
def test_null_is_refused_where_the_default_is_not_none(key):
    with pytest.raises(Invalid, match=f"entry 1: {key} has no value"):
        read_yaml(key, "null")


@pytest.mark.parametrize("key", ["vlan", "gateway", "cidr", "cidr6", "gateway6", "address", "dns", "dhcp"])
def test_null_means_none_in_json_and_yaml(key):
    expected = AddNetwork(**{name: value for name, value in BASE.items() if name != key})
    assert [read(**{key: None}), *read_yaml(key, "null"), *read_yaml(key, "~")] == [expected] * 3


def test_network_without_addresses_may_have_null_for_all_that_belongs_to_them():
    keys = ("cidr", "cidr6", "addresses", "gateway", "range", "range_start", "range_end")
    assert read(**dict.fromkeys(keys)) == AddNetwork(name="pub", bridge="br0")


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ({"dns": None, "cidr6": None, "slaac": None, "addresses": None, "project": ""}, {}),
        ({"range": "10.40.0.10 - 10.40.0.20"}, {"range_start": "10.40.0.10", "range_end": "10.40.0.20"}),
        ({"range": {"Start": "10.40.0.10"}}, {"range_start": "10.40.0.10"}),
        ({"dns": ["192.0.2.1;192.0.2.2", "192.0.2.3"]}, {"dns": ("192.0.2.1", "192.0.2.2", "192.0.2.3")}),
        ({"dns": ["192.0.2.2", "192.0.2.1", "192.0.2.2"]}, {"dns": ("192.0.2.2", "192.0.2.1")}),
        ({"cidr": None, "address": "203.0.113.7"}, {"cidr": "", "addresses": ("203.0.113.7",)}),
        ({"cidr": "", "address": "192.0.2.255-192.0.3.0"}, {"cidr": "", "addresses": ("192.0.2.255", "192.0.3.0")}),
        ({"vlan": "0040", "mtu": 1400, "kind": "BRİDGE"}, {"vlan": 40, "mtu": 1400}),
        ({"cidr6": "fd00::/64", "slaac": "On"}, {"cidr6": "fd00::/64", "slaac": True}),
        ({"node": "id-1"}, {"node": "id-1"}),
        ({"node": "n1.example.net"}, {"node": "id-1"}),
    ],
)
def test_spellings_of_the_options_are_taken(fields, expected):
    assert read(**fields) == AddNetwork(**BASE | expected)


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"subnet": "x"}, "unknown key 'subnet'; the keys are name, bridge, cidr, .*range"),
        ({"name": "Pub 1"}, "name: invalid value 'Pub 1'; expected lowercase letters"),
        ({"kind": "vlan"}, "kind: invalid value 'vlan'; expected bridge, nat, routed or vpc"),
        ({"vlan": ""}, "vlan: invalid value ''; expected a whole number"),
        ({"vlan": 5000}, "vlan: must be at most 4094"),
        ({"slaac": "maybe"}, "slaac: invalid value 'maybe'; expected true or false"),
        ({"range": "10.40.0.10"}, "range: .* such as"),
        ({"range": {}}, "range has no value"),
        ({"range": {"start": None}}, "range_start has no value"),
        ({"range": {"from": "10.40.0.10"}}, "range: unknown key 'from'; the keys are start, end"),
        ({"range": {"end": "10.40.0.9"}, "range_end": "10.40.0.200"}, "range and range_end mean the same"),
        ({"address": "203.0.113.7", "addresses": "203.0.113.8"}, "address and addresses mean the same"),
        ({"cidr": "", "addresses": []}, "addresses has no value"),
        ({"cidr": "", "addresses": "::-ffff::"}, "too many single addresses"),
        ({"cidr": "", "addresses": "192.0.2.9-192.0.2.1"}, ".* is not a range"),
        ({"node": "n9"}, "there is no node n9"),
    ],
)
def test_error_names_the_key_and_what_to_write(fields, reason):
    with pytest.raises(Invalid, match=f"entry 1: {reason}"):
        read(**fields)


@pytest.mark.parametrize(
    "fields",
    [
        {},
        {"cidr": "10.40.0.0/24", "gateway": "10.40.0.1", "vlan": 7, "dns": ("192.0.2.1",), "project": "acme"},
        {"kind": "nat", "cidr": "10.40.0.0/24", "gateway": "10.40.0.1", "cidr6": "fd00::/64", "slaac": True},
        {"kind": "routed", "cidr": "203.0.113.8/29", "cidr6": "2001:db8::/56"},
        {"addresses": ("203.0.113.7", "198.51.100.9"), "firewall": "web"},
    ],
)
def test_shown_network_is_a_file_for_the_same_network(engine, fields):
    command = AddNetwork(name="pub", bridge="br0", **fields)
    shown = ShowNetwork(network=engine.run(command)["network"]).fetch(engine.reader)
    (again,) = parse_networks(msgspec.json.encode(shown).decode(), set(), {})
    assert define_network(again) == define_network(command)
