"""The DHCP setting of networks, and what follows from it for the interfaces of a node."""

import asyncio
import contextlib
from unittest.mock import Mock

import msgspec
import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict, HostError, Invalid
from girginosvm.core.host.network_types import DhcpEvent
from girginosvm.daemon.cluster.node_import import ImportPlan, build_import_plan
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.network.network.commands import AddNetwork, ChangeNetwork, ImportNetworks
from girginosvm.features.network.network.dhcp.guests import load_guests
from girginosvm.features.network.network.dhcp.reconciler import DhcpReconciler
from girginosvm.features.network.network.handlers import read_networks
from girginosvm.features.network.network.queries import ListNetworks
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.shared.work_queue import WorkQueue
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import ADMIN, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm

NAT = {"kind": "nat", "cidr": "10.4.0.0/24", "gateway": "10.4.0.1"}
ROUTED = {"kind": "routed", "cidr": "203.0.113.8/29", "cidr6": "2001:db8:2::/56", "firewall": "open"}


@pytest.fixture(autouse=True)
def _cluster(engine):
    engine.furnish()


@pytest.fixture
def old():
    with contextlib.closing(Engine(level=2)) as engine:
        engine.furnish()
        yield engine


def add(engine, name, **fields):
    return engine.run(AddNetwork(name=name, bridge=f"br-{name}", **fields))["network"]


def with_dhcp(engine):
    return {network.name for network in ListNetworks().fetch(engine.reader).items if network.dhcp}


def guests(engine, *host_dns):
    return list(load_guests(engine.reader, NODE, host_dns).values())


def test_new_networks_have_dhcp_except_bridges(engine):
    add(engine, "routed", **ROUTED)
    add(engine, "single", cidr="198.51.100.7/32")
    add(engine, "off", dhcp=False, **NAT)
    add(engine, "bridge", cidr="10.5.0.0/24")
    add(engine, "on", cidr="10.6.0.0/24", dhcp=True)
    engine.run(CreateVpc(name="vpc", cidr="10.9.0.0/24"))
    engine.run(CreateVpc(name="quiet", cidr="10.9.0.0/24", dhcp=False))
    assert with_dhcp(engine) == {"default", "routed", "single", "on", "vpc"}


def test_setting_changes_only_when_it_is_given(engine):
    network = add(engine, "lab", **NAT)
    create_vm(engine, "web", network=network)
    for dhcp, count in ((None, 1), (False, 0), (None, 0), (True, 1)):
        engine.run(ChangeNetwork(network=network, dhcp=dhcp))
        assert len(guests(engine)) == count
    assert load_guests(engine.reader, "another node", ()) == {}


def test_network_without_addresses_cannot_have_dhcp(engine):
    for command in (AddNetwork(name="a", bridge="a", dhcp=True), ChangeNetwork(network=add(engine, "b"), dhcp=True)):
        with pytest.raises(Invalid, match="assigns no addresses"):
            engine.run(command)


def test_upgrade_leaves_networks_without_dhcp(old):
    with pytest.raises(Conflict, match="dhcp requires feature level 3"):
        add(old, "lab", dhcp=True, **NAT)
    add(old, "lab", **NAT)
    old.run(ReportRelease(node=NODE, release="0.3.0", level=3))
    old.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=old.machine.pending_schema_steps(3)))
    assert (old.reader.level, with_dhcp(old)) == (3, set())


async def test_file_gives_older_nodes_no_unknown_key(engine, old, tmp_path):
    async def read(cluster, word):
        command = ImportNetworks(document=f"name: lan\nbridge: br0\nkind: bridge\ncidr: 10.5.0.0/24\ndhcp: {word}\n")
        return await read_networks(ReconcilerHarness(cluster, tmp_path).context, command, ADMIN)

    assert "dhcp" not in (await read(old, "false")).document
    with pytest.raises(Conflict, match="feature level 3"):
        old.run(await read(old, "true"))
    engine.run(await read(engine, '"Yes"'))
    assert "lan" in with_dhcp(engine)


@pytest.mark.parametrize(("level", "expected"), [(2, set()), (3, {"on"})])
def test_join_brings_the_setting_if_the_cluster_knows_it(engine, level, expected):
    create_vm(engine, "one", network=add(engine, "on", cidr="10.6.0.0/24", dhcp=True))
    create_vm(engine, "two", network=add(engine, "off", dhcp=False, **NAT))
    plan = msgspec.msgpack.decode(build_import_plan(engine.reader, NODE, str, archive=""), type=ImportPlan)
    with contextlib.closing(Engine(level=level)) as cluster:
        for network in plan.networks:
            cluster.run(network.for_cluster(cluster.reader), actor=Actor("node", f"node:{NODE}", "h1", Role.ADMIN))
        assert (len(plan.networks), with_dhcp(cluster)) == (2, expected)


@pytest.mark.parametrize(
    ("first", "default_routes", "target", "is_router6"),
    [
        (NAT | {"cidr6": "fd00:4::/64"}, [True, False], "203.0.113.8/29", False),
        ({"cidr": "10.5.0.0/24", "dhcp": True}, [False, True], "0.0.0.0/0", True),
        ({}, [False], "203.0.113.8/29", True),
    ],
)
def test_first_interface_with_a_gateway_has_the_only_default_route(engine, first, default_routes, target, is_router6):
    vm = create_vm(engine, "web", network=add(engine, "first", **first))["vm"]
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=1))
    engine.run(AddInterface(vm=vm, network=add(engine, "second", **ROUTED)))
    assert [guest.has_default_route for guest in guests(engine)] == default_routes
    second = guests(engine)[-1]
    assert second.routes == (("169.254.0.1/32", "0.0.0.0"), (target, "169.254.0.1"))
    assert second.advertisement.is_default_router == is_router6


def test_name_servers_are_those_of_network_or_host_or_the_gateway(engine):
    network = add(engine, "lab", **NAT)
    create_vm(engine, "web", network=network)
    assert guests(engine)[0].dns == ("10.4.0.1",)
    assert guests(engine, "192.0.2.53", "2001:db8::53")[0].dns == ("192.0.2.53",)
    engine.run(ChangeNetwork(network=network, dns=("192.0.2.54",)))
    assert guests(engine, "192.0.2.53")[0].dns == ("192.0.2.54",)


async def test_router_is_advertised_again_and_again_unless_slaac_does_that(engine, tmp_path):
    create_vm(engine, "one", network=add(engine, "managed", **ROUTED))
    create_vm(engine, "two", network=add(engine, "slaac", cidr6="fd00:4::/64", slaac=True, **NAT))
    node = ReconcilerHarness(engine, tmp_path)
    reconciler = DhcpReconciler(node.context)
    for wait_ms, bridges in ((0, ["br-managed"]), (1000, []), (200_000, ["br-managed"])):
        engine.now_ms += wait_ms
        await run_round(reconciler)
        with node.host.state.edit("sent") as sent:
            assert [spec["bridge"] for spec in sent.pop("advertise", ())] == bridges


async def test_repeated_event_is_logged_once_and_failure_of_the_server_is_shown(engine, tmp_path):
    async def serve(guests):
        for tap in [*guests] * 5:
            yield DhcpEvent(tap, guests[tap].address, "assigned")
        raise HostError("netlink", "no log group")

    create_vm(engine, "web", network=add(engine, "lab", **NAT))
    node, log, ended = ReconcilerHarness(engine, tmp_path), Mock(), asyncio.Event()
    node.host.neighbours.serve_dhcp = serve
    node.context.log = log
    reconciler = DhcpReconciler(node.context)
    async with asyncio.TaskGroup() as group:
        queue = WorkQueue(group, ended.set, log, backoff_s=0.001)
        await reconciler.reconcile(queue)
        await ended.wait()
        await reconciler.reconcile(queue)
    assert (log.info.call_count, queue.item_errors) == (1, {"server": "no log group"})
