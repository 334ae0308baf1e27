"""What fails with a site, a rack or a device, and how alerts and the doctor tell of it."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.features.access.customer.commands import CreateCustomer
from girginosvm.features.administration.dcim.cable_commands import AddCable
from girginosvm.features.administration.dcim.device_commands import ChangeDevice
from girginosvm.features.administration.dcim.impact import ShowImpact
from girginosvm.features.administration.dcim.shared_risks import find_shared_risks
from girginosvm.features.cluster.membership.votes import ReportVoters
from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.monitoring.diagnostics.facts import Situation
from girginosvm.features.monitoring.diagnostics.rack_checks import check_racks
from girginosvm.state.reader import Viewpoint
from tests.support.alert_watch import AlertWatch
from tests.support.member_records import FIRST, SECOND, THIRD
from tests.support.replica_records import protect, run_vm


@pytest.fixture(autouse=True)
def three_racks(engine, racks):
    engine.run(ReportVoters(voters=(FIRST, SECOND, THIRD)))
    racks.place(first="R1", second="R2", third="R3")
    for name in ("ups", "pdu-a", "pdu-b"):
        racks.add("R0", name, kind="power-strip")
    for name in ("core", "sw1", "sw2"):
        racks.add("R0", name, kind="switch")


def impact(engine, target):
    return ShowImpact(target=target).fetch(engine.reader)


def losses(engine, target):
    return {device.name: device.loss for device in impact(engine, target).lost_devices if device.loss != "fails"}


def doctor(engine):
    return [(check.state, check.says) for check in check_racks(Situation(engine.reader, "", engine.now_ms))]


def test_rack_takes_its_nodes_their_vms_and_their_customers(engine):
    engine.run(CreateCustomer(name="acme", email="ops@acme.example"))
    protect(engine, run_vm(engine, "shop", project="acme"), SECOND)
    run_vm(engine, "plain", project="acme")
    protect(engine, run_vm(engine, "other", node=THIRD), FIRST)
    result = impact(engine, "r1")
    assert (result.name, result.nodes, result.nodes_without_place, result.quorum) == ("dc1/R1", ["first"], ["h1"], True)
    outcomes = {vm.vm: vm.outcome for vm in result.outcomes}
    assert outcomes == {"plain": "stays-off", "shop": "restarts", "other": "loses-standby"}
    assert [(each.name, each.vms_down, each.vms_restarting) for each in result.customers] == [("acme", 1, 1)]


def test_without_a_quorum_no_vm_restarts(engine, racks):
    protect(engine, run_vm(engine, "shop"), SECOND)
    racks.connect("first pdu-a", "third pdu-a")
    result = impact(engine, "pdu-a")
    assert (result.nodes, result.quorum, result.vms_down, result.vms_restarting) == (["first", "third"], False, 1, 0)
    assert impact(engine, "dc1").nodes == ["first", "second", "third"]


def test_node_that_is_cut_off_follows_the_cables_and_promises_no_restart(engine, racks):
    protect(engine, run_vm(engine, "shop"), SECOND)
    racks.connect("first pdu-a")
    reader = engine.reader
    reader.viewpoint = Viewpoint(SECOND, cut_off=True)
    result = ShowImpact(target="pdu-a").fetch(reader)
    assert [device.name for device in result.lost_devices] == ["pdu-a", "first"]
    assert (result.quorum, result.spare_vote, result.vms_down, result.vms_restarting) == (False, False, 1, 0)


def test_device_loses_power_with_its_last_supply(engine, racks):
    racks.connect("first pdu-a", "pdu-b first", "second pdu-a", "pdu-a ups", "pdu-b ups")
    assert losses(engine, "pdu-a") == {"second": "no-power"}
    assert losses(engine, "ups") == dict.fromkeys(("pdu-a", "pdu-b", "first", "second"), "no-power")


def test_server_is_cut_off_with_its_last_switch(engine, racks):
    racks.connect("first sw1", "first sw2", "second sw1", "third sw2", "sw1 sw2", "sw1 pdu-a")
    engine.run(AddCable(a="second:ilo", b="sw2:48"))
    assert losses(engine, "sw1") == {"second": "no-network"}
    assert losses(engine, "pdu-a") == {"sw1": "no-power", "second": "no-network"}
    assert losses(engine, "first") == {}


def test_larger_part_of_a_divided_network_goes_on(engine, racks):
    racks.connect("first sw1", "second sw2", "third sw2", "sw1 core", "sw2 core")
    assert losses(engine, "core") == {"sw1": "no-network", "first": "no-network"}


def test_circles_of_cables_end(engine, racks):
    racks.connect("sw1 sw2", "sw2 core", "core sw1", "first sw1", "pdu-a pdu-b", "pdu-b ups", "ups pdu-a")
    assert losses(engine, "core") == {}
    assert losses(engine, "ups") == {"pdu-a": "no-power", "pdu-b": "no-power"}


def test_target_that_is_unknown_or_ambiguous_is_refused(engine, racks):
    device = racks.add("R1", "R2")
    for target, code in (("R9", "device-missing"), ("R2", "dcim-name-ambiguous")):
        with pytest.raises(Problem) as raised:
            impact(engine, target)
        assert raised.value.code == code
    assert impact(engine, device).kind == "device"


def test_doctor_names_what_both_copies_of_a_vm_depend_on(engine, racks):
    assert doctor(engine) == []
    protect(engine, run_vm(engine, "shop"), SECOND)
    assert [state for state, _ in doctor(engine)] == ["ok"]
    racks.connect("first sw1", "second sw1", "sw1 pdu-a")
    assert [risk.name for risk in find_shared_risks(engine.reader)] == ["dc1/R0", "dc1/pdu-a", "dc1/sw1"]
    racks.add("R3", "sw3", kind="switch")
    racks.connect("first sw3", "second sw3")
    assert [state for state, _ in doctor(engine)] == ["ok"]
    engine.run(ChangeDevice(device=racks.device("second"), rack=racks.rack("R1")))
    assert doctor(engine) == [("warn", "VMs that would lose both of their copies with dc1/R1: 1 (shop)")]


async def test_alert_lasts_while_all_nodes_of_a_rack_are_unreachable(engine, racks, tmp_path):
    async def alerted_racks():
        await watch.wait(120)
        return [name for rule, name in watch.listed() if rule == "rack-unreachable"]

    watch = AlertWatch(engine, tmp_path)
    engine.run(ChangeDevice(device=racks.device("second"), rack=racks.rack("R1")))
    watch.set_away(FIRST)
    watch.set_away(THIRD)
    assert await alerted_racks() == []
    watch.set_away(SECOND)
    assert await alerted_racks() == ["dc1/R1"]
    watch.set_away(SECOND, False)
    assert await alerted_racks() == []
    engine.run(BeginMaintenance(node=SECOND))
    watch.set_away(SECOND)
    assert await alerted_racks() == []
