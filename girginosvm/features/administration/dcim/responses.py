"""Answers of the REST API about sites, racks, devices and cables."""

from typing import Literal

import msgspec

from girginosvm.features.administration.dcim.records import CableKind, DeviceKind, Face

NodeState = Literal["", "online", "maintenance", "unreachable", "absent"]


class Site(msgspec.Struct, frozen=True, kw_only=True):
    """A site, with the numbers of its racks, devices and nodes."""

    id: str
    name: str
    address: str
    description: str
    racks: int
    devices: int
    nodes: int


class Rack(msgspec.Struct, frozen=True, kw_only=True):
    """A rack, with the numbers of its devices and nodes. ``free_units`` are free at the front and at the rear."""

    id: str
    name: str
    site: str
    site_id: str
    room: str
    row: str
    units: int
    free_units: int
    devices: int
    nodes: int
    description: str


class Device(msgspec.Struct, frozen=True, kw_only=True):
    """A device. ``unit`` is its lowest one; 0: it takes none. ``state`` is that of its node, which is ``absent`` while
    no member of the cluster has that name. A witness has no ``node_id``."""

    id: str
    name: str
    kind: DeviceKind
    site: str
    rack: str
    rack_id: str
    unit: int
    height: int
    face: Face
    node: str
    node_id: str
    state: NodeState
    manufacturer: str
    model: str
    serial: str
    description: str


class Cable(msgspec.Struct, frozen=True, kw_only=True):
    """A cable. ``a`` and ``b`` are its ends as `device:port`. Power flows from B to A."""

    id: str
    kind: CableKind
    a: str
    b: str
    label: str
    a_device_id: str
    a_port: str
    b_device_id: str
    b_port: str


class SiteDetails(Site, frozen=True, kw_only=True):
    """A site with its racks, by room and row."""

    rack_list: list[Rack]


class RackDetails(Rack, frozen=True, kw_only=True):
    """A rack with its devices from the top down, and their cables. ``free``: the free units, such as `U1-11`."""

    free: list[str]
    device_list: list[Device]
    cables: list[Cable]


class DeviceDetails(Device, frozen=True, kw_only=True):
    """A device with its cables, and the failure domain that its node has."""

    failure_domain: str
    cables: list[Cable]


class Sites(msgspec.Struct, frozen=True):
    """A page of sites."""

    items: list[Site]
    next: str
    applied_index: int


class Racks(msgspec.Struct, frozen=True):
    """A page of racks."""

    items: list[Rack]
    next: str
    applied_index: int


class Devices(msgspec.Struct, frozen=True):
    """A page of devices."""

    items: list[Device]
    next: str
    applied_index: int


class Cables(msgspec.Struct, frozen=True):
    """A page of cables."""

    items: list[Cable]
    next: str
    applied_index: int
