"""The sites, racks, devices and cables of a cluster, with the rules that hold between them.

A change is made in memory and written afterwards. So a dry run needs no transaction, and finds what the command would.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import count

from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.draft_table import DraftTable
from girginosvm.features.administration.dcim.records import StoredCable, StoredDevice, StoredRack, StoredSite, key_of
from girginosvm.features.cluster.node.failure_domains import set_place_domain
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class Layout:
    """Reads what it needs, and keeps changes until ``write``. The ``check_`` methods take a row that has been put."""

    def __init__(self, db: Database) -> None:
        self.db = db
        self.sites = DraftTable(db, "site", StoredSite, "key")
        self.racks = DraftTable(db, "rack", StoredRack, "key", "site")
        self.devices = DraftTable(db, "device", StoredDevice, "key", "rack", "node")
        self.cables = DraftTable(db, "cable", StoredCable, "a_device", "b_device")
        self.new_id: Callable[[], str] = db.new_id if isinstance(db, Tx) else partial(next, map(str, count()))

    def site(self, site: str) -> StoredSite:
        """Return the site with this ID. Raises NotFound ``site-missing``."""
        if row := self.sites.find(site):
            return row
        raise NotFound("site-missing", phrase("there is no site {name}", name=site))

    def rack(self, rack: str) -> StoredRack:
        """Return the rack with this ID. Raises NotFound ``rack-missing``."""
        if row := self.racks.find(rack):
            return row
        raise NotFound("rack-missing", phrase("there is no rack {name}", name=rack))

    def device(self, device: str) -> StoredDevice:
        """Return the device with this ID. Raises NotFound ``device-missing``."""
        if row := self.devices.find(device):
            return row
        raise NotFound("device-missing", phrase("there is no device {name}", name=device))

    def cable(self, cable: str) -> StoredCable:
        """Return the cable with this ID. Raises NotFound ``cable-missing``."""
        if row := self.cables.find(cable):
            return row
        raise NotFound("cable-missing", phrase("there is no cable {name}", name=cable))

    def site_of(self, row: StoredRack | StoredDevice) -> StoredSite:
        """Return the site of a rack or a device."""
        return self.site(row.site if isinstance(row, StoredRack) else self.rack(row.rack).site)

    def full_name(self, row: StoredRack | StoredDevice) -> str:
        """Return ``site/name``. That of a rack is the failure domain of its nodes."""
        return f"{self.site_of(row).name}/{row.name}"

    def cables_of(self, device: str) -> list[StoredCable]:
        """Return the cables with an end at a device."""
        return [*self.cables.where("a_device", device), *self.cables.where("b_device", device)]

    def cables_at(self, device: str, port: str) -> list[StoredCable]:
        """Return the cables in a port: at most one, once the layout is checked."""
        key = key_of(port)
        at_a = [cable for cable in self.cables.where("a_device", device) if key_of(cable.a_port) == key]
        return at_a + [cable for cable in self.cables.where("b_device", device) if key_of(cable.b_port) == key]

    def ends_of(self, cable: StoredCable) -> tuple[str, str]:
        """Return both ends of a cable as ``device:port``."""
        a, b = self.device(cable.a_device), self.device(cable.b_device)
        return f"{a.name}:{cable.a_port}", f"{b.name}:{cable.b_port}"

    def check_site(self, site: StoredSite) -> None:
        """Raise Conflict if another site has the name."""
        if len(self.sites.where("key", site.key)) > 1:
            raise _name_taken(phrase("there is already a site named {name}", name=site.name))

    def check_rack(self, rack: StoredRack) -> None:
        """Raise Conflict if another rack of the site has the name, or if its devices do not fit any more."""
        if sum(other.site == rack.site for other in self.racks.where("key", rack.key)) > 1:
            site = self.site(rack.site).name
            raise _name_taken(phrase("site {site} already has a rack named {name}", site=site, name=rack.name))
        for device in self.devices.where("rack", rack.id):
            self._check_device_name(device)
            self._check_inside(device, rack, "/units")

    def check_device(self, device: StoredDevice) -> None:
        """Raise Conflict if another device has its node, its name or its units, or if it sticks out of the rack."""
        for other in self.devices.where("node", device.node) if device.node else ():
            if other.id != device.id:
                detail = phrase("node {node} is already device {name}", node=device.node, name=self.full_name(other))
                hint = phrase("to move it: girginosvm dcim device set DEVICE --rack RACK --unit UNIT")
                raise Conflict("node-has-device", detail, hint=hint, errors=(field_error("/node", detail),))
        self._check_device_name(device)
        rack = self.rack(device.rack)
        self._check_inside(device, rack, "/unit")
        for other in self.devices.where("rack", rack.id):
            if other.id != device.id and device.overlaps(other):
                detail = phrase(
                    "{name} does not fit into {units} of rack {rack}: {other} is in {taken}",
                    name=device.name,
                    units=device.units_text,
                    rack=rack.name,
                    other=other.name,
                    taken=other.units_text,
                )
                hint = phrase("girginosvm dcim rack show RACK lists the free units")
                raise Conflict("unit-taken", detail, hint=hint, errors=(field_error("/unit", detail),))

    def check_cable(self, cable: StoredCable) -> None:
        """Raise an error if another cable is in one of its ports, or if it connects a device with itself."""
        if cable.a_device == cable.b_device:
            detail = phrase("both ends of the cable are at {name}", name=self.device(cable.a_device).name)
            raise Invalid("body-invalid", detail, errors=(field_error("/b", detail),))
        for device, port in ((cable.a_device, cable.a_port), (cable.b_device, cable.b_port)):
            for other in self.cables_at(device, port):
                if other.id != cable.id:
                    a, b = self.ends_of(other)
                    taken, far = (a, b) if other.a_device == device else (b, a)
                    detail = phrase("port {port} already has a cable, to {other}", port=taken, other=far)
                    hint = phrase("delete that cable first: girginosvm dcim cable delete DEVICE:PORT")
                    raise Conflict("port-has-cable", detail, hint=hint)

    def _check_device_name(self, device: StoredDevice) -> None:
        site = self.site_of(device)
        if sum(self.rack(other.rack).site == site.id for other in self.devices.where("key", device.key)) > 1:
            raise _name_taken(phrase("site {site} already has a device named {name}", site=site.name, name=device.name))

    def _check_inside(self, device: StoredDevice, rack: StoredRack, pointer: str) -> None:
        if device.top_unit > rack.units:
            detail = phrase(
                "{name} needs {units}, but rack {rack} ends at U{last}",
                name=device.name,
                units=device.units_text,
                rack=rack.name,
                last=rack.units,
            )
            raise Conflict("unit-outside", detail, errors=(field_error(pointer, detail),))

    def changed_domains(self) -> dict[str, str]:
        """Return the failure domains that the changes give to places, by the names of the nodes. Empty: no place."""
        racks = [
            *self.racks.changes,
            *(rack.id for site in self.sites.changes for rack in self.racks.where("site", site)),
        ]
        devices = [device for rack in racks for device in self.devices.where("rack", rack)]
        devices += filter(None, (*self.devices.changes.values(), *map(self.devices.stored, self.devices.changes)))
        before = self.db.mapping("SELECT name, domain FROM node_place ORDER BY name")
        after = {name: self._domain_of(name) for name in sorted({device.node for device in devices if device.node})}
        return {name: domain for name, domain in after.items() if domain != before.get(name, "")}

    def _domain_of(self, node: str) -> str:
        return next((self.full_name(self.rack(device.rack)) for device in self.devices.where("node", node)), "")

    def write(self, tx: Tx) -> None:
        """Write the changes, and let the failure domains of the nodes follow."""
        domains = self.changed_domains()
        self.sites.write(tx, "DELETE FROM site WHERE id = ?", lambda row: tx.insert("site", **row))
        self.racks.write(tx, "DELETE FROM rack WHERE id = ?", lambda row: tx.insert("rack", **row))
        self.devices.write(tx, "DELETE FROM device WHERE id = ?", lambda row: tx.insert("device", **row))
        self.cables.write(tx, "DELETE FROM cable WHERE id = ?", lambda row: tx.insert("cable", **row))
        for name, domain in domains.items():
            set_place_domain(tx, name, domain)


def _name_taken(detail: Message) -> Conflict:
    return Conflict("dcim-name-taken", detail, errors=(field_error("/name", detail),))
