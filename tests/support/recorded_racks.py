"""The part of the recorded log that adds, changes and deletes sites, racks, devices and cables."""

from __future__ import annotations

from girginosvm.features.administration.dcim.cable_commands import AddCable, ChangeCable, RemoveCable
from girginosvm.features.administration.dcim.device_commands import AddDevice, ChangeDevice, RemoveDevice
from girginosvm.features.administration.dcim.rack_commands import AddRack, ChangeRack, RemoveRack
from girginosvm.features.administration.dcim.site_commands import AddSite, ChangeSite, RemoveSite
from tests.support.feature_engine import NODE
from tests.support.log_recorder import LogRecorder


def record_racks(log: LogRecorder) -> None:
    """A node moves from one rack to another, and leaves it. A switch, three servers and a cable stay."""
    site = log.run(AddSite(name="dc1", address="Esenyurt, İstanbul"))["id"]
    log.expect_refusal("dcim-name-taken", AddSite(name="DC1"))
    rack = log.run(AddRack(site="dc1", row="r1", name="R03", units=47))["id"]
    other = log.run(AddRack(site="dc2", name="R01"))["id"]
    host = log.run(AddDevice(rack=other, unit=12, height=2, node=NODE, name="host"))["id"]
    log.run(AddDevice(rack=rack, unit=47, name="sw1", kind="switch", face="rear"))
    log.run(AddDevice(rack=rack, unit=1, name="nas"))
    log.run(AddDevice(rack=rack, unit=2, face="left"))
    log.run(ChangeDevice(device=log.run(AddDevice(rack=rack, unit=3))["id"], unit=2, face="right"))
    log.expect_refusal("unit-taken", AddDevice(rack=other, unit=13))
    log.expect_refusal("unit-outside", ChangeRack(rack=rack, units=42))
    log.expect_refusal("rack-in-use", RemoveRack(rack=other))
    log.expect_refusal("site-in-use", RemoveSite(site=site))
    cable = log.run(AddCable(a="host:eth0", b="sw1:12"))["id"]
    log.expect_refusal("port-has-cable", AddCable(a="nas:eth0", b="sw1:12"))
    log.run(ChangeCable(cable=cable, b="sw1:13", label="blue"))
    log.run(AddCable(a="nas:eth0", b="sw1:12"))
    log.run(RemoveCable(cable=log.run(AddCable(a="host:ilo", b="sw1:1"))["id"]))
    log.run(ChangeDevice(device=host, rack=rack))
    log.run(ChangeRack(rack=rack, name="R04", room="hall-2"))
    log.run(ChangeSite(site=site, name="ist1"))
    log.run(RemoveDevice(device=host))
    log.run(RemoveRack(rack=other))
    log.run(RemoveSite(site=log.id("site", "dc2")))
