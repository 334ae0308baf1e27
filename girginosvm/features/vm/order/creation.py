"""Records what was ordered with a new VM, and gives it its addresses and host devices."""

from __future__ import annotations

from girginosvm.core.parsing.units import GIB
from girginosvm.features.vm.order import addresses, locations
from girginosvm.features.vm.order.service import Extras, store_extras
from girginosvm.features.vm.passthrough.service import give_devices_of_plan
from girginosvm.features.vm.vm.new_hardware import NewVmFields
from girginosvm.state.tx import Tx


def record_order(tx: Tx, vm: str, node: str, request: NewVmFields, disk_bytes: int) -> None:
    """Store the order of a VM that has its first interface. ``disk_bytes`` includes the added space."""
    extras = Extras(
        addresses=request.extra_addresses,
        disk_gb=request.extra_disk_gb,
        traffic_gb=request.extra_traffic_gb,
        backups=request.extra_backups,
        base_disk_gb=request.extra_disk_gb and disk_bytes // GIB - request.extra_disk_gb,
    )
    store_extras(tx, vm, extras)
    locations.settle(tx, vm, node, locations.allowed_locations(tx, request.plan, request.location))
    if extras.addresses:
        addresses.require_sold_interface(tx, vm)
    addresses.assign_missing(tx, vm, request.plan)
    give_devices_of_plan(tx, vm, request.plan)
