"""Finds sites, racks, devices and ports by what users type: a name in any case, ``site/name``, or an ID."""

from __future__ import annotations

from collections.abc import Iterator

from girginosvm.core.errors import Conflict, Invalid, NotFound, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.dcim.draft_table import DraftTable
from girginosvm.features.administration.dcim.layout import Layout
from girginosvm.features.administration.dcim.records import StoredDevice, StoredRack, StoredSite, clean_text, key_of
from girginosvm.state.records import Database


def member_names(db: Database) -> dict[str, str]:
    """Return the names of all nodes and witnesses by their IDs."""
    return db.mapping("SELECT id, name FROM member UNION ALL SELECT id, name FROM node ORDER BY 1, 2")


def site_named(layout: Layout, text: str) -> StoredSite | None:
    """Return the site with this name or ID, or None."""
    return next(iter(layout.sites.where("key", key_of(text))), None) or layout.sites.find(text)


def in_site[InSite: (StoredRack, StoredDevice)](
    layout: Layout, table: DraftTable[InSite], name: str, site: str
) -> InSite | None:
    """Return the rack or device with this name in the site of that name, or None. Without a site, all are searched.

    Raises Conflict ``dcim-name-ambiguous`` if several sites have one.
    """
    rows = [row for row in table.where("key", key_of(name)) if not site or layout.site_of(row).key == key_of(site)]
    if len(rows) > 1 and not site:
        names = ", ".join(sorted(layout.full_name(row) for row in rows)[:10])
        detail = phrase("the name {name} exists in several sites: {names}", name=name, names=names)
        raise Conflict("dcim-name-ambiguous", detail, hint=phrase("write the site before the name: SITE/NAME"))
    return rows[0] if rows else None


def named[InSite: (StoredRack, StoredDevice)](layout: Layout, table: DraftTable[InSite], text: str) -> InSite | None:
    """Return the rack or device that a text names, or None. Names may contain slashes themselves."""
    readings = (("", text), *_splits(text, "/"))
    return table.find(text) or next(filter(None, (in_site(layout, table, name, site) for site, name in readings)), None)


def device_named(layout: Layout, text: str) -> StoredDevice | None:
    """Return the device that a text names, also by the name of its node, or None."""
    if not text.strip():
        return None
    return named(layout, layout.devices, text) or next(iter(layout.devices.where("node", key_of(text))), None)


def port_named(layout: Layout, text: str, pointer: str) -> tuple[StoredDevice, str]:
    """Return the device and the port of ``device:port``, both of which may contain colons. ``pointer`` is the field."""
    readings = list(_splits(text, ":"))
    if not readings:
        detail = phrase("{text} is not the end of a cable: write DEVICE:PORT, such as h1:eth0", text=repr(text))
        raise Invalid("body-invalid", detail, errors=(field_error(pointer, detail),))
    for name, port in reversed(readings):
        if device := device_named(layout, name):
            return device, clean_text(port)
    detail = phrase("there is no device {name}", name=readings[0][0])
    raise NotFound("device-missing", detail, hint="girginosvm dcim device list", errors=(field_error(pointer, detail),))


def _splits(text: str, separator: str) -> Iterator[tuple[str, str]]:
    for position, letter in enumerate(text):
        if letter == separator and text[:position].strip() and text[position + 1 :].strip():
            yield text[:position], text[position + 1 :]


def find_site_id(db: Database, text: str) -> str | None:
    """Return the ID of the site that a text names, or None."""
    site = site_named(Layout(db), text)
    return site.id if site else None


def find_rack_id(db: Database, text: str) -> str | None:
    """Return the ID of the rack that a text names, or None."""
    layout = Layout(db)
    rack = named(layout, layout.racks, text)
    return rack.id if rack else None


def find_device_id(db: Database, text: str) -> str | None:
    """Return the ID of the device that a text names, or None."""
    device = device_named(Layout(db), text)
    return device.id if device else None


def find_cable_id(db: Database, text: str) -> str | None:
    """Return the ID of a cable that is named by its ID or by one of its ends, or None."""
    layout = Layout(db)
    if ":" not in text:
        return text if layout.cables.find(text) else None
    device, port = port_named(layout, text, "/cable")
    return next((cable.id for cable in layout.cables_at(device.id, port)), None)
