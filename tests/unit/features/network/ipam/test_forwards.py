"""Port forwards in the database. ``tests/drivers/test_port_forwards.py`` sends packets through them."""

from __future__ import annotations

from contextlib import closing

import pytest

from girginosvm.core.errors import Conflict, Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.access.portal.commands import ReportPortal
from girginosvm.features.administration.join import export
from girginosvm.features.network.ipam.port_forward_commands import AddForward, ChangeForward, RemoveForward
from girginosvm.features.network.ipam.port_forward_ports import NODE_PORTS
from girginosvm.features.network.ipam.port_forward_queries import ListForwards, find_id
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.hardware.interfaces import AddInterface, RemoveInterface
from girginosvm.features.vm.vm.reports import ReportVm
from girginosvm.features.vm.vm.tasks import ReportTask
from girginosvm.hypervisor.conntrack.masquerading import FIRST_PORT, LAST_PORT
from girginosvm.hypervisor.net.management_ports import BLOCKED_TCP_PORTS, BLOCKED_UDP_PORTS
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster, create_vm


def run_vm(engine, name, **fields):
    vm = create_vm(engine, name, **fields)["vm"]
    settle(engine, vm)
    return vm


def settle(engine, vm):
    for task in engine.rows("SELECT created_index AS task FROM vm_task"):
        engine.run(ReportTask(vm=vm, node=NODE, result={}, **task))
    (row,) = engine.rows("SELECT generation FROM vm WHERE id = ?", vm)
    engine.run(ReportVm(vm=vm, node=NODE, state="running", observed_generation=row["generation"]))


def listed(engine):
    return sorted((row.name, row.vm, row.nic, row.vm_port) for row in ListForwards().fetch(engine.reader).items)


def refusal(engine, command):
    with pytest.raises(Problem) as raised:
        engine.run(command)
    return raised.value.code


def test_port_leads_to_one_vm_for_each_protocol(engine):
    create_cluster(engine)
    web, db = run_vm(engine, "web"), run_vm(engine, "db")
    tcp = engine.run(AddForward(vm=web, port=2222, vm_port=22))["forward"]
    udp = engine.run(AddForward(vm=db, port=2222, protocol="udp"))["forward"]
    for command in (
        AddForward(vm=db, port=2222),
        ChangeForward(forward=udp, protocol="tcp"),
        ChangeForward(forward=tcp, port=1996),
        AddForward(vm=db, port=22),
    ):
        assert refusal(engine, command) == "forward-port-taken"
    engine.run(ChangeForward(forward=tcp, vm=db))
    assert listed(engine) == [("tcp-2222", "db", 0, 22), ("udp-2222", "db", 0, 2222)]
    engine.run(RemoveForward(forward=udp))
    assert refusal(engine, RemoveForward(forward=udp)) == "forward-missing"


def test_range_takes_all_its_ports_and_can_become_a_single_port(engine):
    create_cluster(engine)
    web = run_vm(engine, "web")
    engine.run(AddForward(vm=web, port=2222))
    ports = engine.run(AddForward(vm=web, port=3000, vm_port=80, count=1000))["forward"]
    assert [find_id(engine.reader, name) for name in ("tcp-3000", "tcp-3000-3999")] == [ports] * 2
    for port, count in ((3999, 1), (2990, 11), (3500, 2), (2220, 3), (1990, 6)):
        assert refusal(engine, AddForward(vm=web, port=port, count=count)) == "forward-port-taken", port
    for command in (AddForward(vm=web, port=65535, count=2), ChangeForward(forward=ports, vm_port=65000)):
        assert refusal(engine, command) == "body-invalid"
    engine.run(AddForward(vm=web, port=4000, count=2))
    assert refusal(engine, ChangeForward(forward=ports, port=3001)) == "forward-port-taken"
    engine.run(ChangeForward(forward=ports, port=3001, count=1))
    assert listed(engine) == [
        ("tcp-2222", "web", 0, 2222),
        ("tcp-3001", "web", 0, 80),
        ("tcp-4000-4001", "web", 0, 4000),
    ]


def test_range_needs_level_4():
    assert encode_for_level(AddForward(vm="v", port=80), 3).version == 1
    for command in (AddForward(vm="v", port=80, count=2), ChangeForward(forward="f", count=2)):
        with pytest.raises(Conflict, match="requires feature level 4"):
            encode_for_level(command, 3)


def test_changed_port_of_the_portal_is_kept_for_the_nodes(engine):
    create_cluster(engine)
    engine.run(ReportPortal(node=NODE, state="serving", bind="0.0.0.0:8443"))
    assert refusal(engine, AddForward(vm=run_vm(engine, "web"), port=8443)) == "forward-port-taken"


def test_ports_that_the_drivers_use_are_kept_for_the_nodes():
    texts = [text for ports in (BLOCKED_TCP_PORTS, BLOCKED_UDP_PORTS) for text in ports.strip("{ }").split(", ")]
    for used in ([FIRST_PORT, LAST_PORT], *(list(map(int, text.split("-"))) for text in texts)):
        assert any(first <= used[0] and used[-1] <= last for first, last in NODE_PORTS), used


@pytest.mark.parametrize(
    "network",
    [
        CreateVpc(name="closed", cidr="10.1.0.0/24", isolated=True),
        AddNetwork(name="lan", bridge="br0", cidr="10.1.0.0/24", gateway="10.1.0.1"),
    ],
)
def test_forward_needs_an_interface_behind_nat_and_goes_with_it(engine, network):
    create_cluster(engine)
    vm = run_vm(engine, "web", network=engine.run(network)["network"])
    assert refusal(engine, AddForward(vm=vm, port=80)) == "forward-unsupported"
    engine.run(AddInterface(vm=vm, network=engine.run(CreateVpc(name="open", cidr="10.2.0.0/24"))["network"]))
    settle(engine, vm)
    forward = engine.run(AddForward(vm=vm, port=80))["forward"]
    assert listed(engine) == [("tcp-80", "web", 1, 80)]
    assert refusal(engine, ChangeForward(forward=forward, nic=0)) == "forward-unsupported"
    engine.run(RemoveInterface(vm=vm, number=1))
    settle(engine, vm)
    assert engine.rows("SELECT * FROM port_forward") == []


def test_joining_vm_brings_the_forwards_whose_ports_are_free(engine):
    create_cluster(engine)
    vm = run_vm(engine, "web")
    engine.run(AddForward(vm=vm, port=80))
    engine.run(AddForward(vm=vm, port=80, vm_port=53, protocol="udp"))
    for port in (81, 90):
        engine.run(AddForward(vm=vm, port=port, count=3))
    with closing(Engine()) as other:
        other.ahead_ms = 1000  # so that it makes other IDs
        create_cluster(other)
        vpc = other.run(CreateVpc(name="vpc", cidr="10.2.0.0/24"))["network"]
        other.run(AddForward(vm=run_vm(other, "shop", network=vpc), port=80, count=2))
        other.run(*export.joining_vms(engine.reader, REGISTRY.holdings, NODE, str))
        assert listed(other) == [("tcp-80-81", "shop", 0, 80), ("tcp-90-92", "web", 0, 90), ("udp-80", "web", 0, 53)]
        assert other.event_texts("vm.forward-dropped") == [
            f"VM web has lost the port forward {name}, which is in use in this cluster"
            for name in ("tcp-80", "tcp-81-83")
        ]
