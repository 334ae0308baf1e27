"""Shows the order of a VM, and lists the VMs that have more than their plan."""

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import VmRef
from girginosvm.core.parsing.units import GIB
from girginosvm.features.vm.order import locations
from girginosvm.features.vm.order.addresses import sold_addresses
from girginosvm.features.vm.order.service import Included, extras_of, included, order_warnings
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader

_ORDERS: Final = """SELECT vm.id, vm.created_index, vm.name, vm.project, vm.external_id, e.addresses AS extra_addresses,
  e.disk_gb AS extra_disk_gb, e.traffic_gb AS extra_traffic_gb, e.backups AS extra_backups
  FROM vm_extra e CROSS JOIN vm ON vm.id = e.vm WHERE e.addresses OR e.disk_gb OR e.traffic_gb OR e.backups"""
_COLUMNS: Final = {
    name: name
    for name in (
        *("name", "project", "external_id"),
        *("extra_addresses", "extra_disk_gb", "extra_traffic_gb", "extra_backups"),
    )
}


class Order(msgspec.Struct, frozen=True, kw_only=True):
    """What a VM has beyond its plan, and what it includes with both. ``addresses`` and ``disk_gb``: what it has now.
    ``outside_location``: its node is neither in its ``location`` nor, without one, in a location of its plan.
    ``warnings``: what has no effect."""

    vm: str
    name: str
    project: str
    external_id: str
    plan: str
    location: str
    outside_location: bool
    extra_addresses: int
    extra_disk_gb: int
    extra_traffic_gb: int
    extra_backups: int
    included: Included
    addresses: list[str]
    disk_gb: int
    warnings: tuple[str, ...]


class Orders(msgspec.Struct, frozen=True):
    """A page of orders."""

    items: list[Order]
    next: str
    applied_index: int


def describe_order(reader: Reader, vm: str) -> Order:
    """Return the order of a VM. Raises NotFound."""
    row, extras, plan = get_vm(reader, vm), extras_of(reader, vm), get_options(reader, vm).plan
    location = locations.location_of(reader, vm)
    is_bound = bool(locations.allowed_locations(reader, plan, location))
    return Order(
        vm=row.id,
        name=row.name,
        project=row.project,
        external_id=row.external_id,
        plan=plan,
        location=location,
        outside_location=is_bound and not locations.present_location(reader, vm, row.node),
        extra_addresses=extras.addresses,
        extra_disk_gb=extras.disk_gb,
        extra_traffic_gb=extras.traffic_gb,
        extra_backups=extras.backups,
        included=included(reader, vm),
        addresses=sold_addresses(reader, vm),
        disk_gb=sum(disk.size_bytes for disk in disks_of(reader, vm)[:1]) // GIB,
        warnings=order_warnings(reader, vm),
    )


@action(
    "GET /v1/vms/{vm}/order",
    cli="vm order show",
    permission="vm.read",
    summary="Show what a VM includes with its plan and its order",
    response=Order,
)
class ShowOrder(Query, frozen=True, kw_only=True):
    """The answer also has its location, and the addresses and the disk that it has now."""

    etag_rows = (("vm_extra", "vm"), ("vm_location", "vm"))

    vm: VmRef

    def fetch(self, reader: Reader) -> Order:
        return describe_order(reader, self.vm)


@action(
    "GET /v1/orders",
    cli="vm order list",
    permission="vm.read",
    summary="List the VMs that have extras beyond their plan",
    response=Orders,
)
class ListOrders(ListQuery, frozen=True, kw_only=True):
    """These are the VMs with extra addresses, disk space, traffic or backups."""

    def fetch(self, reader: Reader) -> Orders:
        rows, cursor = fetch_page(reader, _ORDERS, _COLUMNS, self)
        return Orders([describe_order(reader, row["id"]) for row in rows], cursor, reader.applied_index)
