"""Lists the devices of the nodes, the mappings, and the devices of a VM."""

from typing import Annotated, Final, Literal

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.passthrough import DeviceKind
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.protection.service import standby_node
from girginosvm.features.vm.passthrough import records
from girginosvm.features.vm.passthrough.records import IS_MAPPED, StoredMapping, WantedDevice
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, to_record
from girginosvm.state.sqlite import Row

_DEVICES: Final = f"""SELECT node.name || '/' || h.address AS id, 0 AS created_index, node.name AS node, h.address,
  h.kind, h.hardware_id, h.report, ifnull(h.report ->> 'name', '') AS name, h.report ->> 'iommu_group' AS iommu_group,
  ifnull(vm.name, '') AS vm, ifnull(vm.id, '') AS vm_id,
  ifnull((SELECT group_concat(m.name, ' ') FROM device_mapping m WHERE {IS_MAPPED}), '') AS mappings,
  CASE WHEN h.node IN (SELECT node FROM node_away) THEN 'unknown' WHEN NOT h.is_usable THEN 'unusable'
    WHEN vm.id IS NULL THEN 'free' WHEN vm.node = h.node THEN 'booked' ELSE 'reserved' END AS state
  FROM host_device h JOIN node ON node.id = h.node
  LEFT JOIN device_booking b ON b.node = h.node AND b.address = h.address LEFT JOIN vm ON vm.id = b.vm
  WHERE ? IN ('', h.node)"""
_FIELDS: Final = ("id", "node", "address", "kind", "hardware_id", "name", "iommu_group", "state", "vm", "mappings")
_OF_MAPPING: Final = f"""SELECT count(*) AS devices,
  ifnull(sum(b.vm IS NULL AND h.node NOT IN (SELECT node FROM node_away)), 0) AS free
  FROM host_device h JOIN node ON node.id = h.node JOIN device_mapping m ON {IS_MAPPED}
  LEFT JOIN device_booking b ON b.node = h.node AND b.address = h.address WHERE m.name = ? AND h.is_usable"""


class ListedHostDevice(msgspec.Struct, frozen=True, kw_only=True):
    """A device as its node has reported it last. It is `booked` for a VM on that node, `reserved` for one that may come
    to it, and `unknown` while the node is unreachable. ``reason`` says why it is `unusable`. The kind `vf` is a virtual
    function of the network card ``card``. ``companions``: further functions that go to the same VM."""

    id: str
    node: str
    address: str
    kind: DeviceKind
    hardware_id: str
    name: str
    iommu_group: int | None
    card: str
    companions: tuple[str, ...]
    mappings: tuple[str, ...]
    state: Literal["free", "booked", "reserved", "unusable", "unknown"]
    vm: str
    vm_id: str
    reason: str
    reason_message: Message | None


class HostDevices(msgspec.Struct, frozen=True):
    """A page of devices."""

    items: list[ListedHostDevice]
    next: str
    applied_index: int


class DeviceMapping(msgspec.Struct, frozen=True, kw_only=True):
    """``devices``: how many usable ones it has. ``free``: those on reachable nodes that are not booked."""

    name: str
    hardware_id: str
    network: str
    only: tuple[str, ...]
    devices: int
    free: int


class DeviceMappings(msgspec.Struct, frozen=True):
    """A page of mappings."""

    items: list[DeviceMapping]
    next: str
    applied_index: int


class VmDevice(msgspec.Struct, frozen=True, kw_only=True):
    """``address`` and ``standby_address``: what is booked on the VM's node and on its standby node. ``problem``: why
    the VM could not start on one of them. Only a virtual function has ``network`` and ``mac``."""

    number: int
    mapping: str
    hardware_id: str
    address: str
    standby_address: str
    network: str
    mac: str
    from_plan: bool
    problem: str
    problem_message: Message | None


class VmDevices(msgspec.Struct, frozen=True):
    """In the order of their numbers."""

    items: list[VmDevice]


def find_id(reader: Reader, text: str) -> str | None:
    """Return the ID of the mapping with this name, or None. The ID of a mapping is its name."""
    mapping = records.find_mapping(reader, text.strip().lower())
    return mapping.name if mapping else None


def describe_mapping(db: Database, mapping: StoredMapping) -> DeviceMapping:
    """Return a mapping with the numbers of its devices."""
    return DeviceMapping(
        name=mapping.name,
        hardware_id=mapping.hardware_id,
        network=db.value("SELECT name FROM network WHERE id = ?", (mapping.network,)) or "",
        only=mapping.only,
        **db.all(_OF_MAPPING, (mapping.name,))[0],
    )


def _describe_device(row: Row) -> ListedHostDevice:
    device = records.decode_device(row["report"])
    return ListedHostDevice(
        **{name: row[name] for name in (*_FIELDS, "vm_id") if name != "mappings"},
        mappings=tuple(sorted(row["mappings"].split())),
        card=device.card,
        companions=device.companions,
        reason=str(device.reason or ""),
        reason_message=device.reason,
    )


@action(
    "GET /v1/devices",
    cli="device list",
    permission="node.read",
    summary="List the PCI and USB devices of the nodes",
    response=HostDevices,
    examples=("girginosvm node list --devices --node h1", "girginosvm node list --devices --filter state=free"),
)
class ListHostDevices(ListQuery, frozen=True, kw_only=True):
    """Shows each device with its IOMMU group, and its VM or the reason why no VM can use it. Nodes scan their devices
    once a minute. For the equipment in racks, see `dcim device list`."""

    node: Annotated[str, field("Only the devices of this node.", resource="node", max_length=253)] = ""

    def fetch(self, reader: Reader) -> HostDevices:
        rows, cursor = fetch_page(
            reader,
            _DEVICES,
            {name: name for name in _FIELDS},
            msgspec.structs.replace(self, sort=self.sort or "id"),
            word_list_fields=frozenset({"mappings"}),
            sql_params=(self.node,),
        )
        return HostDevices([_describe_device(row) for row in rows], cursor, reader.applied_index)


@action(
    "GET /v1/device-mappings",
    cli="device mapping list",
    permission="passthrough.read",
    summary="List the device mappings, by which VMs get host devices",
    response=DeviceMappings,
)
class ListDeviceMappings(ListQuery, frozen=True, kw_only=True):
    """`node list --devices --filter mappings=NAME` shows the devices of a mapping."""

    def fetch(self, reader: Reader) -> DeviceMappings:
        columns = {name: name for name in ("name", "hardware_id")}
        rows, cursor = fetch_page(reader, "SELECT name AS id, * FROM device_mapping", columns, self)
        items = [describe_mapping(reader, to_record(StoredMapping, row)) for row in rows]
        return DeviceMappings(items, cursor, reader.applied_index)


def _problem(reader: Reader, node: str, device: WantedDevice) -> Message | None:
    name = nodes.node_name(reader, node)
    if not device.address:
        return phrase("node {node} has no free device {mapping}", node=name, mapping=device.mapping)
    report = reader.value("SELECT report FROM host_device WHERE node = ? AND address = ?", (node, device.address))
    if report and (reason := records.decode_device(report).reason):
        return phrase(
            "no VM can have the device {address} of node {node}: {reason}",
            address=device.address,
            node=name,
            reason=reason,
        )
    return None


@action(
    "GET /v1/vms/{vm}/devices",
    cli="vm device list",
    permission="vm.read",
    summary="List the host devices of a VM",
    response=VmDevices,
)
class ListVmDevices(Query, frozen=True, kw_only=True):
    """A VM keeps its devices while it is off."""

    etag_rows = (("vm_device", "vm"),)
    vm: VmRef

    def fetch(self, reader: Reader) -> VmDevices:
        node, items = get_vm(reader, self.vm).node, []
        standby = standby_node(reader, self.vm, node)
        for own, other in zip(*(records.devices_of(reader, self.vm, each) for each in (node, standby)), strict=True):
            problem = _problem(reader, node, own) or (_problem(reader, standby, other) if standby else None)
            device = VmDevice(
                number=own.n,
                mapping=own.mapping,
                hardware_id=own.hardware_id,
                address=own.address,
                standby_address=other.address,
                network=own.network_name,
                mac=own.mac,
                from_plan=own.from_plan,
                problem=str(problem or ""),
                problem_message=problem,
            )
            items.append(device)
        return VmDevices(items)
