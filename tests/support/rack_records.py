"""Puts devices into racks and connects them, by their names."""

from __future__ import annotations

from typing import Any

from girginosvm.features.administration.dcim.cable_commands import AddCable
from girginosvm.features.administration.dcim.device_commands import AddDevice
from girginosvm.features.administration.dcim.names import find_device_id, find_rack_id
from girginosvm.features.administration.dcim.rack_commands import AddRack
from tests.support.feature_engine import Engine


class Racks:
    """The racks of an engine's cluster. Each is added when it is first named."""

    def __init__(self, engine: Engine) -> None:
        self.engine = engine

    def rack(self, name: str, site: str = "dc1") -> str:
        """Return the ID of a rack."""
        found = find_rack_id(self.engine.reader, f"{site}/{name}")
        return found or str(self.engine.run(AddRack(site=site, name=name))["id"])

    def add(self, rack: str, name: str = "", *, site: str = "dc1", **fields: Any) -> str:
        """Add a device, and return its ID."""
        return str(self.engine.run(AddDevice(rack=self.rack(rack, site), name=name, **fields))["id"])

    def device(self, name: str) -> str:
        """Return the ID of a device."""
        found = find_device_id(self.engine.reader, name)
        assert found, name
        return found

    def place(self, **racks_by_node: str) -> None:
        """Put nodes into racks."""
        for node, rack in racks_by_node.items():
            self.add(rack, node=node)

    def connect(self, *pairs: str) -> None:
        """Add a cable for each pair such as ``h1 sw1``. Each port is named after the other device."""
        for a, b in map(str.split, pairs):
            self.engine.run(AddCable(a=f"{a}:to-{b}", b=f"{b}:to-{a}"))

    def domains(self) -> dict[str, str]:
        """Return the failure domains by the names of the nodes that have one."""
        return self.engine.reader.mapping("SELECT name, domain FROM node JOIN node_domain ON node = id")
