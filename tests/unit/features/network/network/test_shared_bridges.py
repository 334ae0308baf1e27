"""A bridge, with or without a VLAN, can have several subnets."""

from contextlib import closing, nullcontext

import pytest

from girginosvm import __version__
from girginosvm.core.errors import Problem
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.administration.join.admission import AdmitMember
from girginosvm.features.administration.join.conflicts import find_conflicts
from girginosvm.features.cluster.membership.join_tokens import RecordJoinToken
from girginosvm.features.cluster.membership.responses import ImportedNetwork, NodeInventory
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.network.arpguard.commands import PinGateway
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.queries import find_id
from tests.support.feature_engine import NODE, Engine
from tests.support.member_records import THIRD
from tests.support.node_records import create_vm

FIRST = {"name": "first", "bridge": "br-vsw", "cidr": "203.0.113.160/29", "gateway": "203.0.113.161", "vlan": 4001}
SECOND = FIRST | {"name": "second", "cidr": "203.0.113.192/29", "gateway": "203.0.113.193"}


@pytest.mark.parametrize("vlan", [0, 4001])
def test_each_subnet_assigns_its_own_addresses(engine, vlan):
    engine.furnish()
    for fields in (FIRST, SECOND):
        create_vm(engine, fields["name"], network=engine.run(AddNetwork(**fields | {"vlan": vlan}))["network"])
    addresses = [row["address"] for row in engine.rows("SELECT address FROM vm_nic ORDER BY address")]
    assert addresses == ["203.0.113.162", "203.0.113.194"]
    assert len(engine.rows("SELECT DISTINCT number FROM network WHERE bridge = 'br-vsw'")) == 1


@pytest.mark.parametrize(
    ("fields", "advice"),
    [
        ({"bridge": "br-other"}, "needs --bridge br-vsw"),
        ({"vlan": 0}, "needs --vlan 4001 --mtu 1500"),
        ({"mtu": 1400}, "needs --vlan 4001 --mtu 1500"),
        ({"vlan": 0, "kind": "nat"}, "choose a new bridge"),
        ({"cidr": "", "gateway": ""}, "each of them assigns addresses"),
        ({"cidr": "10.0.0.0/8", "gateway": ""}, "overlaps 10.1.0.0/24 of network first"),
        ({"name": "first"}, "network first already exists"),
    ],
)
def test_subnet_that_does_not_fit_is_refused_with_advice(engine, fields, advice):
    engine.run(AddNetwork(**FIRST | {"cidr": "10.1.0.0/24", "gateway": ""}))
    with pytest.raises(Problem) as caught:
        engine.run(AddNetwork(**SECOND | fields))
    assert advice in f"{caught.value.detail} {caught.value.hint}"


def test_bridge_names_a_network_only_while_it_has_one(engine):
    first, second = (engine.run(AddNetwork(**fields))["network"] for fields in (FIRST, SECOND))
    with pytest.raises(Problem, match="use the name: first, second"):
        find_id(engine.reader, "br-vsw")
    engine.run(RemoveNetwork(network=first))
    assert find_id(engine.reader, "br-vsw") == second


@pytest.mark.parametrize(("level", "count"), [(2, 1), (3, 0)])
def test_node_with_two_subnets_joins_a_cluster_that_knows_them(level, count):
    inventory = NodeInventory(networks=tuple(ImportedNetwork(kind="bridge", **fields) for fields in (FIRST, SECOND)))
    with closing(Engine(level=level)) as engine:
        assert len(find_conflicts(engine.reader, "n2", "192.0.2.12:1995", inventory, release="0.3.0", level=3)) == count


@pytest.mark.parametrize(("vlan", "members"), [(0, 1), (4001, 0)])
def test_admission_at_level_2_has_the_outcome_of_0_2_0(vlan, members):
    """A node of that release may have proposed it, and it refuses only a second network in a VLAN."""
    networks = tuple(ImportedNetwork(kind="bridge", **fields | {"vlan": vlan}) for fields in (FIRST, SECOND))
    addresses = {"address": "192.0.2.3:1995", "api": "192.0.2.3:1996"}
    with closing(Engine(level=2)) as engine:
        engine.run(RecordJoinToken(token_hash="e" * 64))
        brought = NodeInventory(networks=networks)
        with pytest.raises(Problem, match="VLAN 4001") if vlan else nullcontext():
            engine.run(AdmitMember(token_hash="e" * 64, member=THIRD, name="n3", brought=brought, level=3, **addresses))
        assert len(engine.rows("SELECT id FROM member")) == members


def test_upgrade_keeps_networks_and_pins_and_allows_the_second_subnet():
    with closing(Engine(level=2)) as engine:
        first = engine.run(AddNetwork(**FIRST))["network"]
        engine.run(PinGateway(bridge=first, ip=FIRST["gateway"], macs=("02:00:00:00:00:01",)))
        with pytest.raises(Problem, match="already exists"):
            engine.run(AddNetwork(**SECOND))
        (before,) = engine.rows("SELECT * FROM network JOIN pin ON pin.network = network.id")
        engine.run(ReportRelease(node=NODE, release=__version__, level=3))
        steps = engine.machine.pending_schema_steps(3)
        engine.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=steps))
        assert engine.rows("SELECT * FROM network JOIN pin ON pin.network = network.id") == [before | {"dhcp": 0}]
        engine.run(AddNetwork(**SECOND))
        engine.run(RemoveNetwork(network=first))
        assert engine.rows("SELECT * FROM pin") == []
