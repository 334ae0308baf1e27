"""Which networks are accepted, and which addresses they assign."""

from __future__ import annotations

from typing import Any

import pytest

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.queries import ListLeases, ListNetworks, ShowNetwork
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import add_node, add_pool, create_vm

NAT = {"kind": "nat", "cidr": "10.66.0.0/24", "gateway": "10.66.0.1"}
MEMBER = "22222222-2222-4222-8222-222222222222"


def add(engine: Engine, name: str, **fields: Any) -> str:
    """As the executor does: checked before it enters the log, too."""
    command = AddNetwork(**({"name": name, "bridge": f"br-{name}"} | fields))
    command.validate()
    return str(engine.run(command)["network"])


@pytest.mark.parametrize(
    "cidr",
    [
        "0.0.0.0/0",
        "0.0.0.0/1",
        "128.0.0.0/1",
        "127.0.0.0/24",
        "127.0.0.0/8",
        "64.0.0.0/2",
        "224.0.0.0/24",
        "240.0.0.0/8",
        "169.254.0.0/16",
        "0.1.2.0/24",
    ],
)
@pytest.mark.parametrize("kind", ["nat", "bridge"])
def test_unusable_network_addresses_are_refused(engine: Engine, cidr: str, kind: str) -> None:
    gateway = cidr.partition("/")[0].removesuffix("0") + "1"
    with pytest.raises(Invalid, match="is reserved for") as caught:
        add(engine, "odd", kind=kind, cidr=cidr, gateway=gateway)
    assert caught.value.field_errors[0].pointer == "/cidr"


@pytest.mark.parametrize("server", ["127.0.0.53", "0.0.0.0", "224.0.0.251"])
def test_dns_server_on_loopback_is_refused(engine: Engine, server: str) -> None:
    with pytest.raises(Invalid, match="cannot reach the DNS server") as caught:
        add(engine, "odd", dns=("192.0.2.1", server))
    assert caught.value.field_errors[0].pointer == "/dns"


@pytest.mark.parametrize(
    ("first", "second"),
    [
        (NAT, {**NAT, "cidr": "10.66.0.0/25"}),
        ({**NAT, "cidr": "10.66.0.0/25"}, NAT),
        (NAT, NAT),
        (NAT, {**NAT, "cidr": "10.0.0.0/8"}),
        (NAT, {**NAT, "kind": "bridge"}),
        ({**NAT, "kind": "bridge"}, NAT),
    ],
)
def test_nat_network_must_not_overlap_another_network(
    engine: Engine, first: dict[str, str], second: dict[str, str]
) -> None:
    network = add(engine, "a", **first)
    with pytest.raises(Conflict, match=f"overlaps {first['cidr']} of network a") as caught:
        add(engine, "b", **second)
    assert caught.value.code == "network-taken"
    engine.run(RemoveNetwork(network=network))
    add(engine, "b", **second)


def test_nat_network_must_not_contain_a_node_address(engine: Engine) -> None:
    member = ReportMember(member=MEMBER, name="n2", address="10.66.0.9:1995", api="10.66.0.9:1996")
    engine.run(member, node=MEMBER)
    with pytest.raises(Conflict, match=r"10.66.0.0/24 includes 10.66.0.9, the address of node n2"):
        add(engine, "a", **NAT)


def test_vm_on_node_network_gets_no_node_address(engine: Engine) -> None:
    engine.furnish()
    member = ReportMember(member=MEMBER, name="n2", address="10.66.0.3:1995", api="10.66.0.3:1996")
    engine.run(member, node=MEMBER)
    lan = add(engine, "lan", cidr="10.66.0.0/24", gateway="10.66.0.1")
    assert ShowNetwork(network=lan).fetch(engine.reader).free == 252
    for name in ("one", "two"):
        create_vm(engine, name, network=lan)
    assert [vm.addresses for vm in ListVms().fetch(engine.reader).items] == [["10.66.0.2"], ["10.66.0.4"]]
    with pytest.raises(Conflict, match=r"10.66.0.3 is the address of a node"):
        create_vm(engine, "three", network=lan, address="10.66.0.3")


def test_gateway_inside_the_range_is_skipped(engine: Engine) -> None:
    engine.furnish()
    lan = add(engine, "lan", cidr="10.0.0.0/29", gateway="10.0.0.3")
    response = ShowNetwork(network=lan).fetch(engine.reader)
    assert (response.range_start, response.range_end, response.free) == ("10.0.0.1", "10.0.0.6", 5)
    with pytest.raises(Conflict, match=r"10.0.0.3 is the address of network lan's gateway"):
        create_vm(engine, "web", network=lan, address="10.0.0.3")
    vms = [create_vm(engine, f"m{n}", network=lan)["vm"] for n in range(5)]
    addresses = [ShowVm(vm=vm).fetch(engine.reader).addresses[0] for vm in vms]
    assert addresses == [f"10.0.0.{n}" for n in (1, 2, 4, 5, 6)]
    with pytest.raises(Conflict, match=r"no free address in 10.0.0.1 to 10.0.0.6"):
        create_vm(engine, "web", network=lan)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"cidr": "10.1.3.7/24"}, r"its network is 10.1.3.0/24"),
        ({"cidr": "10.1.3.0/24", "gateway": "10.1.3.9", "range_start": "10.1.4.1"}, "inside 10.1.3.0/24"),
        (
            {"cidr": "10.1.3.0/24", "gateway": "10.1.3.9", "range_start": "10.1.3.9", "range_end": "10.1.3.9"},
            "only the gateway",
        ),
    ],
)
def test_errors_show_addresses_instead_of_numbers(engine: Engine, fields: dict[str, str], message: str) -> None:
    with pytest.raises(Invalid, match=message) as caught:
        add(engine, "odd", **fields)
    assert not any(word.isdecimal() for word in caught.value.detail.split())


def test_network_may_have_a_netmask(engine: Engine) -> None:
    lan = add(engine, "lan", cidr="10.1.3.0/255.255.255.0")
    assert ShowNetwork(network=lan).fetch(engine.reader).cidr == "10.1.3.0/24"


def test_lease_list_has_every_address(engine: Engine) -> None:
    engine.furnish()
    for n in (1, 2):
        create_vm(engine, f"m{n}", network=add(engine, f"lan{n}", cidr="10.9.0.0/24", gateway="10.9.0.1"))
    leases, cursor = [], ""
    while True:
        page = ListLeases(limit=1, cursor=cursor).fetch(engine.reader)
        leases += page.items
        cursor = page.next
        if not cursor:
            break
    assert [one.address for one in leases] == ["10.9.0.2", "10.9.0.2"]
    assert {one.vm for one in leases} == {"m1", "m2"}
    assert len({one.id for one in leases}) == 2
    assert leases[0].id == "10.9.0.2"


def test_addresses_are_sorted_numerically(engine: Engine) -> None:
    engine.furnish()
    for last in (9, 100, 10):
        create_vm(engine, f"m{last}", address=f"192.168.196.{last}")
    for sort, names in (("address", ["m9", "m10", "m100"]), ("-address", ["m100", "m10", "m9"])):
        first = ListLeases(sort=sort, limit=2).fetch(engine.reader)
        rest = ListLeases(sort=sort, cursor=first.next).fetch(engine.reader)
        assert [one.vm for one in (*first.items, *rest.items)] == names
    assert [vm.name for vm in ListVms(sort="addresses").fetch(engine.reader).items] == ["m9", "m10", "m100"]
    for n in (9, 10):
        add(engine, f"n{n}", cidr=f"10.0.{n}.0/24", gateway=f"10.0.{n}.1")
    networks = ListNetworks(sort="cidr", filter="cidr~10.0.").fetch(engine.reader).items
    assert [one.name for one in networks] == ["n9", "n10"]


def test_new_vms_on_different_nodes_get_different_addresses(engine: Engine) -> None:
    """Also on a NAT network: so they can be moved."""
    engine.furnish()
    add_node(engine, "n2")
    add_pool(engine, "n2")
    for node in (NODE, "n2"):
        create_vm(engine, f"on-{node}", node=node)
    assert [vm.addresses for vm in ListVms().fetch(engine.reader).items] == [["192.168.196.2"], ["192.168.196.3"]]
