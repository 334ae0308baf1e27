"""VLANs, routed networks, IPv6 and VPCs as users define them, also in a file."""

import msgspec
import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.network.network.commands import AddNetwork, ImportNetworks, ReportNetwork
from girginosvm.features.network.network.definition import define_network
from girginosvm.features.network.network.network_file import parse_networks
from girginosvm.features.network.network.vpc import CreateVpc
from tests.support.member_records import FIRST, SECOND, add_member
from tests.support.node_records import add_node, create_cluster, create_vm

POOLS = """
- name: pub-eu
  cidr: 188.40.14.232/29
  gateway: 188.40.14.233
  bridge: br-routed
  vlan: 0
  range:
    start: 188.40.14.234
    end:   188.40.14.238
"""


@pytest.mark.parametrize(("host_bridges", "kind"), [(set(), "routed"), ({"br-routed"}, "bridge")])
def test_list_of_the_manual_is_routed_unless_the_host_has_its_bridge(host_bridges, kind):
    (network,) = parse_networks(POOLS, host_bridges, {})
    assert (network.kind, network.range_start, network.range_end) == (kind, "188.40.14.234", "188.40.14.238")


def test_file_is_taken_completely_or_not_at_all(engine):
    with pytest.raises(Problem, match="entry 2: unknown key 'gatway'"):
        parse_networks(POOLS + POOLS.replace("gateway", "gatway"), set(), {})
    networks = parse_networks(POOLS + POOLS.replace("pub-eu", "two").replace("routed", "two"), set(), {})
    with pytest.raises(Problem, match="overlaps"):
        engine.run(ImportNetworks(document=msgspec.json.encode(networks).decode()))
    assert engine.rows("SELECT 1 FROM network") == []


@pytest.mark.parametrize(
    ("fields", "reason"),
    [
        ({"cidr": "203.0.113.7/32", "gateway": "203.0.113.1"}, "do not need a gateway"),
        ({"cidr": "203.0.113.8/29", "gateway": "203.0.113.1", "kind": "routed"}, "guests would have no route"),
        ({"cidr": "203.0.113.8/29", "kind": "routed", "vlan": 7}, "only a network of the kind bridge can have a VLAN"),
        ({"cidr": "2001:db8::/64"}, "use --cidr6"),
        ({"cidr6": "2001:db8::/64", "gateway6": "2001:db8:1::1"}, "not link-local"),
        ({"cidr6": "2001:db8::/64", "gateway6": "::ffff:169.254.1.1"}, "not link-local"),  # as with Python 3.11
        ({"cidr6": "2001:db8::/80", "slaac": True}, "need a /64"),
        ({"cidr6": "fe80::/64"}, "2000::/3"),
        ({"cidr6": "10.0.0.0/16"}, "not an IPv6 network"),
        ({"addresses": ("127.0.0.2",)}, "loopback"),
    ],
)
def test_fields_that_do_not_match_are_refused(fields, reason):
    with pytest.raises(Problem, match=reason):
        AddNetwork(name="pub", bridge="br0", **fields).validate()


@pytest.mark.parametrize(
    ("cidr", "vlan", "preset"),
    [("49.12.158.176/29", 0, "open"), ("49.12.158.176/29", 7, "locked"), ("10.0.0.0/24", 7, "open")],
)
def test_only_new_kinds_of_public_networks_are_locked(cidr, vlan, preset):
    assert define_network(AddNetwork(name="pub", bridge="br0", cidr=cidr, vlan=vlan)).firewall == preset


def test_vm_is_placed_only_where_its_network_works_also_after_a_heartbeat(engine):
    create_cluster(engine, "n2")
    network = engine.run(AddNetwork(name="pub", bridge="br0", vlan=7, node="n2"))["network"]
    assert {create_vm(engine, name, network=network)["node"] for name in "abc"} == {"n2"}
    engine.run(ReportNetwork(network=network, node="n2", problem="no uplink"), node="n2")
    add_node(engine, "n2")
    with pytest.raises(Problem, match="cannot set up network pub: no uplink"):
        create_vm(engine, "d", network=network)


def test_vpc_takes_only_vms_of_its_project_and_each_ipv6_address_once(engine):
    engine.furnish()
    vpc = engine.run(CreateVpc(name="net", cidr="10.0.0.0/24", cidr6="fd00::/64", project="acme"))["network"]
    with pytest.raises(Problem, match="belongs to project acme"):
        create_vm(engine, "a", network=vpc)
    create_vm(engine, "a", network=vpc, project="acme", address6="FD00::FFFF:0:0:1")
    with pytest.raises(Problem, match="belongs to VM a"):
        create_vm(engine, "b", network=vpc, project="acme", address6="fd00:0:0:0:ffff::1")


def test_network_of_one_node_is_deleted_with_that_node(engine):
    create_cluster(engine, SECOND)
    create_vm(engine, "a", network=engine.run(AddNetwork(name="own", bridge="br0", node=SECOND))["network"])
    engine.run(AddNetwork(name="shared", bridge="br1"))
    add_member(engine, FIRST, "first")
    add_member(engine, SECOND, "second")
    engine.run(RemoveMember(member=SECOND, lost=True))
    assert [row["name"] for row in engine.rows("SELECT name FROM network WHERE bridge IN ('br0', 'br1')")] == ["shared"]
