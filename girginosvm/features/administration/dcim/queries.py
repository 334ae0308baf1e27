"""Lists and shows sites, racks, devices and cables."""

from __future__ import annotations

import json
from itertools import groupby
from typing import Annotated, Any, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import field
from girginosvm.features.administration.dcim import responses
from girginosvm.features.administration.dcim.fields import CableRef, DeviceRef, RackRef, SiteRef
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.responses import Cable, Device, Rack, Site
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL, stale_nodes
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import IN_ORDER

SITES_SQL: Final = """SELECT site.*, (SELECT count(*) FROM rack WHERE rack.site = site.id) AS racks,
  (SELECT count(*) FROM rack JOIN device d ON d.rack = rack.id WHERE rack.site = site.id) AS devices,
  (SELECT count(*) FROM rack JOIN device d ON d.rack = rack.id WHERE rack.site = site.id AND d.node <> '') AS nodes
FROM site"""
# Devices overlap only as front and rear, or as left and right, whose common units would be counted twice.
RACKS_SQL: Final = """SELECT rack.id, rack.created_index, rack.name, site.name AS site, site.id AS site_id, room, row,
  units, rack.description, (SELECT count(*) FROM device WHERE device.rack = rack.id) AS devices,
  (SELECT count(*) FROM device WHERE device.rack = rack.id AND node <> '') AS nodes,
  units - (SELECT ifnull(sum(height), 0) FROM device WHERE device.rack = rack.id AND unit > 0)
    + (SELECT ifnull(sum(max(0, min(f.unit + f.height, r.unit + r.height) - max(f.unit, r.unit))), 0)
      FROM device f JOIN device r ON r.rack = f.rack AND r.face IN ('rear', 'right') AND r.unit > 0
      WHERE f.rack = rack.id AND f.face IN ('front', 'left') AND f.unit > 0) AS free_units
FROM rack JOIN site ON site.id = rack.site"""
# Its parameter is a JSON list of the nodes whose state this node does not know.
DEVICES_SQL: Final = f"""SELECT d.id, d.created_index, d.name, d.kind, site.name AS site, site.id AS site_id,
  rack.name AS rack, rack.id AS rack_id, unit, height, face, d.node, ifnull(node.id, '') AS node_id, manufacturer,
  model, serial, d.description, CASE WHEN d.node = '' THEN ''
    WHEN node.id IS NULL THEN iif(d.node IN (SELECT name FROM member), 'online', 'absent')
    WHEN {UNRESPONSIVE_SQL} OR node.id IN (SELECT value FROM json_each(?)) THEN 'unreachable'
    WHEN node.id IN (SELECT node FROM node_cordon WHERE holder <> 'person') THEN 'maintenance'
    ELSE 'online' END AS state
FROM device d JOIN rack ON rack.id = d.rack JOIN site ON site.id = rack.site LEFT JOIN node ON node.name = d.node"""
CABLES_SQL: Final = """SELECT cable.id, cable.created_index, cable.kind, label, a_port, b_port,
  a.name || ':' || a_port AS a, b.name || ':' || b_port AS b, a.id AS a_device_id, b.id AS b_device_id,
  a.rack AS a_rack_id, b.rack AS b_rack_id
FROM cable JOIN device a ON a.id = a_device JOIN device b ON b.id = b_device"""

InSite = Annotated[str, field("Only those of this site.", resource="site", max_length=100)]
InRack = Annotated[str, field("Only those of this rack.", resource="rack", max_length=300)]


def device_parameters(reader: Reader) -> tuple[str]:
    """Return the parameters of ``DEVICES_SQL``."""
    return (json.dumps(sorted(stale_nodes(reader))),)


def _narrow(sql: str, conditions: dict[str, str]) -> tuple[str, tuple[str, ...]]:
    """Return a query with those of the conditions that have a value, and these values."""
    given = {condition: value for condition, value in conditions.items() if value}
    return f"SELECT * FROM ({sql}) WHERE {' AND '.join(given) or 'true'}", tuple(given.values())


def _page[T: (Site, Rack, Device, Cable)](
    kind: type[T], reader: Reader, request: ListQuery, sql: str, *params: str
) -> tuple[list[T], str, int]:
    columns = {name: name for name in kind.__struct_fields__}
    rows, cursor = fetch_page(reader, sql, columns, request, numbered_fields=frozenset({"name"}), sql_params=params)
    return msgspec.convert(rows, list[kind]), cursor, reader.applied_index  # type: ignore[valid-type]


def _load[T: (Site, Rack, Device, Cable)](kind: type[T], reader: Reader, sql: str, rest: str, *params: str) -> list[T]:
    return [msgspec.convert(row, kind) for row in reader.all(f"SELECT * FROM ({sql}) WHERE {rest}", params)]


def _fields(row: msgspec.Struct) -> dict[str, Any]:
    return msgspec.structs.asdict(row)


@action(
    "GET /v1/dcim/sites", cli="dcim site list", permission="dcim.read", summary="List sites", response=responses.Sites
)
class ListSites(ListQuery, frozen=True, kw_only=True):
    """A site is a data center or a server room."""

    def fetch(self, reader: Reader) -> responses.Sites:
        return responses.Sites(*_page(Site, reader, self, SITES_SQL))


@action(
    "GET /v1/dcim/sites/{site}",
    cli="dcim site show",
    permission="dcim.read",
    summary="Show a site with its rooms, rows and racks",
    response=responses.SiteDetails,
)
class ShowSite(Query, frozen=True, kw_only=True):
    """Its racks are sorted by room, row and name."""

    etag_rows = (("site", "id"),)
    site: SiteRef

    def fetch(self, reader: Reader) -> responses.SiteDetails:
        (site,) = _load(Site, reader, SITES_SQL, "id = ?", Layout(reader).site(self.site).id)
        order = f"ORDER BY {IN_ORDER}(room), {IN_ORDER}(row), {IN_ORDER}(name)"
        racks = _load(Rack, reader, RACKS_SQL, f"site_id = ? {order}", site.id)
        return responses.SiteDetails(**_fields(site), rack_list=racks)


@action(
    "GET /v1/dcim/racks",
    cli="dcim rack list",
    permission="dcim.read",
    summary="List racks",
    response=responses.Racks,
    examples=("girginosvm dcim rack list --site dc1 --filter 'row=r1,free_units>=4'",),
)
class ListRacks(ListQuery, frozen=True, kw_only=True):
    """Shows the room, the row and the free units of each rack."""

    site: InSite = ""

    def fetch(self, reader: Reader) -> responses.Racks:
        sql, params = _narrow(RACKS_SQL, {"site_id = ?": self.site})
        return responses.Racks(*_page(Rack, reader, self, sql, *params))


def _free_ranges(units: int, devices: list[Device]) -> list[str]:
    taken = {unit for device in devices if device.unit for unit in range(device.unit, device.unit + device.height)}
    runs = [list(run) for is_taken, run in groupby(range(1, units + 1), taken.__contains__) if not is_taken]
    return [f"U{run[0]}" if len(run) == 1 else f"U{run[0]}-{run[-1]}" for run in runs]


@action(
    "GET /v1/dcim/racks/{rack}",
    cli="dcim rack show",
    permission="dcim.read",
    summary="Show a rack with its devices and free units",
    response=responses.RackDetails,
)
class ShowRack(Query, frozen=True, kw_only=True):
    """The devices are listed from the top down."""

    etag_rows = (("rack", "id"),)
    rack: RackRef

    def fetch(self, reader: Reader) -> responses.RackDetails:
        (rack,) = _load(Rack, reader, RACKS_SQL, "id = ?", Layout(reader).rack(self.rack).id)
        rest = "rack_id = ? ORDER BY unit DESC, face, name"
        devices = _load(Device, reader, DEVICES_SQL, rest, *device_parameters(reader), rack.id)
        inside = "IN (SELECT id FROM device WHERE rack = ?1)"
        rest = f"a_device_id {inside} OR b_device_id {inside} ORDER BY {IN_ORDER}(a)"
        cables, free = _load(Cable, reader, CABLES_SQL, rest, rack.id), _free_ranges(rack.units, devices)
        return responses.RackDetails(**_fields(rack), free=free, device_list=devices, cables=cables)


@action(
    "GET /v1/dcim/devices",
    cli="dcim device list",
    permission="dcim.read",
    summary="List devices",
    response=responses.Devices,
    examples=("girginosvm dcim device list --rack R03", "girginosvm dcim device list --filter serial=CZ2D1A0B"),
)
class ListDevices(ListQuery, frozen=True, kw_only=True):
    """Shows the position of each device, and the state of its node."""

    site: InSite = ""
    rack: InRack = ""

    def fetch(self, reader: Reader) -> responses.Devices:
        sql, params = _narrow(DEVICES_SQL, {"site_id = ?": self.site, "rack_id = ?": self.rack})
        return responses.Devices(*_page(Device, reader, self, sql, *device_parameters(reader), *params))


@action(
    "GET /v1/dcim/devices/{device}",
    cli="dcim device show",
    permission="dcim.read",
    summary="Show a device with its cables",
    response=responses.DeviceDetails,
)
class ShowDevice(Query, frozen=True, kw_only=True):
    """Give the name of a node to see where its host is mounted."""

    etag_rows = (("device", "id"),)
    device: DeviceRef

    def fetch(self, reader: Reader) -> responses.DeviceDetails:
        found = Layout(reader).device(self.device).id
        (device,) = _load(Device, reader, DEVICES_SQL, "id = ?", *device_parameters(reader), found)
        rest = f"a_device_id = ?1 OR b_device_id = ?1 ORDER BY {IN_ORDER}(iif(a_device_id = ?1, a_port, b_port))"
        domain = reader.value("SELECT domain FROM node_domain WHERE node = ?", (device.node_id,)) or ""
        cables = _load(Cable, reader, CABLES_SQL, rest, found)
        return responses.DeviceDetails(**_fields(device), failure_domain=domain, cables=cables)


@action(
    "GET /v1/dcim/cables",
    cli="dcim cable list",
    permission="dcim.read",
    summary="List cables",
    response=responses.Cables,
    examples=("girginosvm dcim cable list --device sw1",),
)
class ListCables(ListQuery, frozen=True, kw_only=True):
    """A cable belongs to the devices and racks at both of its ends."""

    rack: InRack = ""
    device: Annotated[str, field("Only those of this device.", resource="device", max_length=300)] = ""

    def fetch(self, reader: Reader) -> responses.Cables:
        ends = {"? IN (a_rack_id, b_rack_id)": self.rack, "? IN (a_device_id, b_device_id)": self.device}
        sql, params = _narrow(CABLES_SQL, ends)
        return responses.Cables(*_page(Cable, reader, self, sql, *params))


@action(
    "GET /v1/dcim/cables/{cable}", cli="dcim cable show", permission="dcim.read", summary="Show a cable", response=Cable
)
class ShowCable(Query, frozen=True, kw_only=True):
    """Name the cable by either of its ends: `dcim cable show sw1:12`."""

    etag_rows = (("cable", "id"),)
    cable: CableRef

    def fetch(self, reader: Reader) -> Cable:
        return _load(Cable, reader, CABLES_SQL, "id = ?", Layout(reader).cable(self.cable).id)[0]
