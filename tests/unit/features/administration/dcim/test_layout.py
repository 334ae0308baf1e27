"""Sites, racks, devices and cables are added, found, changed and deleted, and always fit together."""

import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.feature_levels import encode_for_level
from girginosvm.features.administration.dcim.cable_commands import AddCable, ChangeCable, RemoveCable
from girginosvm.features.administration.dcim.device_commands import AddDevice, ChangeDevice, RemoveDevice
from girginosvm.features.administration.dcim.names import find_cable_id, find_device_id, find_rack_id
from girginosvm.features.administration.dcim.queries import (
    ListCables,
    ListDevices,
    ListRacks,
    ListSites,
    ShowRack,
    ShowSite,
)
from girginosvm.features.administration.dcim.rack_commands import AddRack, ChangeRack, RemoveRack
from girginosvm.features.administration.dcim.site_commands import AddSite, RemoveSite
from girginosvm.features.administration.licence.commands import DisableModule, SetVendorKey
from girginosvm.features.cluster.node.commands import BeginMaintenance, ReportReachability
from tests.support.licences import PUBLIC_KEY
from tests.support.member_records import FIRST, SECOND


def refusal(engine, command) -> str:
    try:
        command.validate()
        engine.run(command)
    except Problem as problem:
        return problem.code
    return ""


def cables(engine, **filters):
    return [(cable.a, cable.b, cable.kind) for cable in ListCables(**filters).fetch(engine.reader).items]


def test_rack_adds_its_site_once_however_it_is_written(engine):
    for site, name in (("İstanbul  1", "R10"), (" istanbul 1", "R9"), ("I\u0307STANBUL 1", "R1")):
        engine.run(AddRack(site=site, name=name, row="r1"))
    (site,) = ListSites().fetch(engine.reader).items
    assert (site.name, site.racks) == ("İstanbul 1", 3)
    assert [rack.name for rack in ShowSite(site=site.id).fetch(engine.reader).rack_list] == ["R1", "R9", "R10"]


def test_names_are_unique_in_their_site_only(engine, racks):
    racks.add("R1", "sw1")
    far = racks.add("R1", "sw1", site="dc2")
    assert refusal(engine, AddSite(name="DC1")) == "dcim-name-taken"
    assert refusal(engine, AddRack(site="dc1", name="r1")) == "dcim-name-taken"
    assert refusal(engine, AddDevice(rack=racks.rack("R2"), name="SW1")) == "dcim-name-taken"
    assert refusal(engine, ChangeRack(rack=racks.rack("R1", "dc2"), site="dc1", name="R3")) == "dcim-name-taken"
    assert find_device_id(engine.reader, "DC2/Sw1") == far
    with pytest.raises(Problem, match="dc1/R1, dc2/R1"):
        find_rack_id(engine.reader, "R1")


def test_names_may_contain_the_separators(engine, racks):
    switch, _ = racks.add("A/1", "core:a/1", kind="switch"), racks.add("A/1", "nas")
    cable = engine.run(AddCable(a="nas:eth0:1", b="dc1/core:a/1:xe-0/0/1:2"))["id"]
    assert find_rack_id(engine.reader, "a/1") == racks.rack("A/1")
    assert cables(engine, device=switch) == [("nas:eth0:1", "core:a/1:xe-0/0/1:2", "network")]
    assert find_cable_id(engine.reader, "NAS:ETH0:1") == cable


@pytest.mark.parametrize("name", ["  ", "a\x1b[31m", "a\u202eb"])
def test_name_that_is_blank_or_has_control_characters_is_refused(engine, name):
    assert refusal(engine, AddRack(site="dc1", name=name)) == "body-invalid"
    assert refusal(engine, AddRack(site=name, name="R1")) == "body-invalid"


@pytest.mark.parametrize(
    ("place", "code"),
    [
        ({"unit": 11, "height": 2}, "unit-taken"),
        ({"unit": 13}, "unit-taken"),
        ({"unit": 5, "height": 20}, "unit-taken"),
        ({"unit": 13, "face": "front"}, "unit-taken"),
        ({"unit": 13, "face": "right"}, "unit-taken"),
        ({"unit": 42, "height": 2}, "unit-outside"),
        ({}, "body-invalid"),
        ({"node": "nobody"}, "node-missing"),
        ({"node": "second", "kind": "switch"}, "body-invalid"),
        ({"node": "FIRST.example.net", "name": "again"}, "node-has-device"),
    ],
)
def test_device_that_does_not_fit_is_refused(engine, racks, place, code):
    racks.add("R1", node="first", unit=12, height=2, face="front")
    assert refusal(engine, AddDevice(rack=racks.rack("R1"), **place)) == code
    assert len(ListDevices().fetch(engine.reader).items) == 1


def test_front_and_rear_share_units_which_count_once(engine, racks):
    for unit, height, face in ((12, 2, "front"), (13, 2, "rear"), (11, 1, "both"), (42, 1, "both")):
        racks.add("R1", unit=unit, height=height, face=face)
    racks.add("R1", "pdu", kind="power-strip")
    rack = ShowRack(rack=racks.rack("R1")).fetch(engine.reader)
    assert (rack.free, rack.free_units) == (["U1-10", "U15-41"], 37)
    assert [device.name for device in rack.device_list] == ["R1-U42", "R1-U13-rear", "R1-U12", "R1-U11", "pdu"]


def test_two_servers_share_a_unit_side_by_side(engine, racks):
    racks.add("R1", unit=12, height=2, face="left")
    racks.add("R1", node="first", unit=13, face="right")
    for face in ("both", "front", "rear", "left"):
        assert refusal(engine, AddDevice(rack=racks.rack("R1"), unit=12, face=face, name="more")) == "unit-taken"
    racks.add("R1", unit=12, face="right")
    rack = ShowRack(rack=racks.rack("R1")).fetch(engine.reader)
    assert (rack.free, rack.free_units) == (["U1-11", "U14-42"], 40)
    assert [device.name for device in rack.device_list] == ["first", "R1-U12-left", "R1-U12-right"]


@pytest.mark.parametrize("command", [AddDevice(rack="r", face="left"), ChangeDevice(device="d", face="right")])
def test_half_width_needs_level_4_since_older_releases_cannot_read_it(command):
    with pytest.raises(Problem, match="requires feature level 4"):
        encode_for_level(command, 3)


def test_device_moves_over_its_own_units_and_keeps_a_rack_from_shrinking(engine, racks):
    engine.run(ChangeDevice(device=racks.add("R1", "nas", unit=30, height=4), unit=31))
    assert refusal(engine, ChangeRack(rack=racks.rack("R1"), units=33, site="dc9")) == "unit-outside"
    engine.run(ChangeRack(rack=racks.rack("R1"), units=34))
    assert [site.name for site in ListSites().fetch(engine.reader).items] == ["dc1"]


def test_site_and_rack_are_deleted_only_when_empty(engine, racks):
    device, rack = racks.add("R1", "nas"), racks.rack("R1")
    site = ListSites().fetch(engine.reader).items[0].id
    assert refusal(engine, RemoveRack(rack=rack)) == "rack-in-use"
    engine.run(RemoveDevice(device=device))
    assert refusal(engine, RemoveSite(site=site)) == "site-in-use"
    engine.run(RemoveRack(rack=rack))
    engine.run(RemoveSite(site=site))
    assert ListSites().fetch(engine.reader).items == []
    assert refusal(engine, AddDevice(rack=rack, name="late")) == "rack-missing"


def test_cable_gets_its_kind_from_its_ends_and_power_comes_from_b(engine, racks):
    racks.add("R1", "nas"), racks.add("R1", "sw", kind="switch"), racks.add("R2", "pdu", kind="power-strip")
    for a, b in (("nas:eth0", "sw:1"), ("nas:iLO5", "sw:2"), ("pdu:1", "nas:psu1")):
        engine.run(AddCable(a=a, b=b))
    assert sorted(cables(engine)) == [
        ("nas:eth0", "sw:1", "network"),
        ("nas:iLO5", "sw:2", "management"),
        ("nas:psu1", "pdu:1", "power"),
    ]
    assert len(cables(engine, rack=racks.rack("R2"))) == 1


def test_port_has_one_cable_until_that_is_moved_or_deleted(engine, racks):
    nas = racks.add("R1", "nas")
    racks.add("R1", "sw", kind="switch")
    first = engine.run(AddCable(a="nas:eth0", b="sw:Gi1"))["id"]
    assert refusal(engine, AddCable(a="sw:gi1", b="nas:eth1")) == "port-has-cable"
    assert refusal(engine, AddCable(a="sw:2", b="sw:3")) == "body-invalid"
    assert refusal(engine, AddCable(a="nas", b="sw:3")) == "body-invalid"
    assert refusal(engine, AddCable(a="nobody:1", b="sw:3")) == "device-missing"
    engine.run(ChangeCable(cable=first, b="sw:Gi2"))
    engine.run(AddCable(a="sw:gi1", b="nas:eth1"))
    engine.run(RemoveCable(cable=first))
    engine.run(AddCable(a="nas:eth0", b="sw:Gi2"))
    engine.run(RemoveDevice(device=nas))
    assert engine.rows("SELECT * FROM cable") == []


def test_devices_show_the_state_of_their_nodes(engine, racks):
    racks.place(first="R1", second="R1", third="R2")
    engine.run(ReportReachability(node=FIRST, away=True))
    engine.run(BeginMaintenance(node=SECOND))
    states = {device.name: device.state for device in ListDevices().fetch(engine.reader).items}
    assert states == {"first": "unreachable", "second": "maintenance", "third": "online"}
    assert [rack.name for rack in ListRacks(filter="nodes>1").fetch(engine.reader).items] == ["R1"]


def test_module_with_a_site_cannot_be_disabled(engine):
    engine.run(AddSite(name="dc1"))
    with pytest.raises(Problem, match="dc1"):
        engine.run(DisableModule(module="dcim"))


def test_without_a_licence_nothing_is_added_but_all_else_works(engine, racks):
    racks.place(first="R1", second="R2")
    engine.run(SetVendorKey(document=PUBLIC_KEY))
    engine.ahead_ms += 31 * 86_400_000
    for command in (
        AddSite(name="dc2"),
        AddRack(site="dc1", name="R3"),
        AddDevice(rack=racks.rack("R1"), name="nas"),
        AddCable(a="first:eth1", b="second:eth1"),
    ):
        assert refusal(engine, command) == "module-unlicensed"
    engine.run(ChangeDevice(device=racks.device("first"), rack=racks.rack("R2")))
    assert racks.domains() == {"first": "dc1/R2", "second": "dc1/R2"}
