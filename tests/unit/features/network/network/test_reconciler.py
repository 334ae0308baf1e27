"""The network reconciler on a fake host: its changes there, and its reports."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import msgspec
import pytest

from girginosvm.core.host.host_types import ObservedDomain, ObservedNic, PowerState
from girginosvm.features.cluster.membership.commands import ReportMember
from girginosvm.features.cluster.node.commands import ReportNode
from girginosvm.features.network.network.commands import AddNetwork, RemoveNetwork
from girginosvm.features.network.network.queries import ListNetworks
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms
from girginosvm.hypervisor.fake.domains import FakeDomains
from tests.support.feature_engine import FACTS, NODE, Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_vm

OTHER = "22222222-2222-4222-8222-222222222222"
FOREIGN = ObservedDomain(
    id="11111111-2222-4333-8444-555555555555",
    name="mail",
    managed=False,
    power=PowerState.RUNNING,
    nics=(ObservedNic("52:54:00:aa:bb:cc", "virbr7", "vnet3"),),
)


class Host:
    """A node with its network reconciler, one round at a time."""

    def __init__(self, engine: Engine, root: Path) -> None:
        self.engine = engine
        self.room = ReconcilerHarness(engine, root)
        self.state = self.room.host.state
        self.woken: list[str] = []
        self.room.context.trigger = self.woken.append
        self._reconciler = NetworkReconciler(self.room.context)

    async def round(self) -> None:
        """What a change or time begins."""
        await run_round(self._reconciler)

    def closed(self) -> dict[str, Any]:
        """What guests may not reach."""
        return dict(self.state.section("guards")["closed"])


@pytest.fixture
def host(engine: Engine, tmp_path: Path) -> Host:
    engine.furnish()
    return Host(engine, tmp_path)


async def test_changes_trigger_only_the_vm_reconciler(host: Host) -> None:
    create_vm(host.engine, "web")
    await host.round()
    assert host.woken == ["vm"]
    await host.round()
    assert host.woken == ["vm"]


async def test_management_ports_are_closed_for_guests(host: Host) -> None:
    facts = msgspec.structs.replace(FACTS, addresses=("198.51.100.9", "203.0.113.9"))
    host.engine.run(ReportNode(node=OTHER, name="h2", facts=facts), node=OTHER)
    member = ReportMember(member=OTHER, name="h2", address="198.51.100.1:1995", api="198.51.100.1:2996")
    host.engine.run(member, node=OTHER)
    await host.round()
    assert host.closed()["addresses"] == ["192.168.196.1", "198.51.100.1", "198.51.100.9", "203.0.113.9"]
    assert host.closed()["ports"] == [1995, 1996, 2996]


async def test_adopted_vms_are_filtered_by_current_interface_names(host: Host) -> None:
    domains = FakeDomains(host.state)
    domains.add_domain(FOREIGN)
    host.engine.run(ReportUnmanagedVms(node=NODE, domains=(FOREIGN,)))
    await host.round()
    assert host.closed()["taps"] == []
    host.engine.run(AdoptVm(vm=FOREIGN.id))
    await host.round()
    assert host.closed()["taps"] == ["vnet3"]
    domains.add_domain(ObservedDomain(id=FOREIGN.id, name=FOREIGN.name, managed=False, power=PowerState.UNKNOWN))
    await host.round()
    assert host.closed()["taps"] == ["vnet3"]  # although libvirt does not describe the domain


def problem(host: Host, name: str) -> str:
    (shown,) = ListNetworks(filter=f"name={name}").fetch(host.engine.reader).items
    return shown.problem


async def test_faulty_network_is_reported_and_stops_no_other(host: Host) -> None:
    host.engine.run(AddNetwork(name="wrong", bridge="eth0"))
    host.engine.run(AddNetwork(name="right", bridge="br-right"))
    await host.round()
    assert "br-right" in host.state.section("bridges")
    assert (problem(host, "wrong"), problem(host, "right")) == ("h1: eth0 exists, but is not a bridge", "")
    events = len(host.engine.rows("SELECT 1 FROM event"))
    await host.round()
    assert len(host.engine.rows("SELECT 1 FROM event")) == events


async def test_refused_bridge_stops_no_other(host: Host) -> None:
    for name in ("a", "b"):
        host.engine.run(AddNetwork(name=name, bridge=f"br-{name}"))
    await host.round()
    with host.state.edit("bridges") as bridges:
        bridges.clear()
    host.state.fail("bridges.ensure", "netlink", "the kernel refused: no", times=1)
    await host.round()
    assert problem(host, "default") == "h1: the kernel refused: no"
    assert sorted(host.state.section("bridges")) == ["br-a", "br-b"]
    await host.round()
    assert problem(host, "default") == ""


async def test_addresses_in_use_on_the_host_are_left_alone(host: Host) -> None:
    with host.state.edit("uses") as uses:
        uses["networks"] = [{"cidr": "192.168.0.0/16", "device": "eth0", "address": "192.168.3.4"}]
    await host.round()
    assert "br-nat" not in host.state.section("bridges")
    why = "192.168.196.0/24 overlaps 192.168.0.0/16, which the host uses on eth0"
    assert problem(host, "default") == f"h1: {why}"
    with host.state.edit("uses") as uses:
        uses["networks"] = []
    await host.round()
    assert "br-nat" in host.state.section("bridges")
    assert problem(host, "default") == ""


async def test_network_reuses_addresses_of_a_removed_one(host: Host) -> None:
    nat = {"kind": "nat", "cidr": "10.66.0.0/24", "gateway": "10.66.0.1"}
    old = host.engine.run(AddNetwork(name="old", bridge="br-old", **nat))["network"]
    await host.round()
    host.engine.run(RemoveNetwork(network=old))
    host.engine.run(AddNetwork(name="new", bridge="br-new", **nat))
    await host.round()
    assert problem(host, "new") == ""
    assert sorted(host.state.section("bridges")) == ["br-nat", "br-new"]


async def test_older_feature_level_has_networks_without_reports(tmp_path: Path) -> None:
    engine = Engine(level=1)
    engine.furnish()
    host = Host(engine, tmp_path)
    engine.run(AddNetwork(name="wrong", bridge="eth0"))
    await host.round()
    assert problem(host, "wrong") == ""
    assert sorted(host.state.section("bridges")) == ["br-nat"]
    engine.close()


async def test_bridge_of_the_host_that_disappears_is_replaced_only_after_five_minutes(host: Host) -> None:
    with host.state.edit("bridges") as bridges:
        bridges["br0"] = {"name": "br0", "up": True}
    host.engine.run(AddNetwork(name="lan", bridge="br0"))
    await host.round()
    with host.state.edit("bridges") as bridges:
        del bridges["br0"]
    for wait_ms, exists in ((15_000, False), (285_000, True)):
        host.engine.now_ms += wait_ms
        host.engine.ahead_ms += wait_ms
        await host.round()
        assert ("br0" in host.state.section("bridges")) is exists
        assert bool(host.engine.rows("SELECT * FROM network_problem WHERE problem LIKE '%disappeared%'")) is not exists
