"""Reads the inventory, one page of rows after the other."""

from collections.abc import Iterator
from typing import Any, Final

import msgspec

from girginosvm.core.action import ListQuery, StreamedQuery, action
from girginosvm.features.access.customer.queries import ListCustomers, ListProjects
from girginosvm.features.administration.dcim.inventory_responses import (
    Inventory,
    InventoryAddress,
    InventoryDisk,
    InventoryMember,
)
from girginosvm.features.administration.dcim.queries import ListCables, ListDevices, ListRacks, ListSites
from girginosvm.features.administration.licence.queries import ListModules
from girginosvm.features.cluster.node.queries import ListNodes
from girginosvm.features.network.network.queries import ListNetworks
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool.queries import ListDisks, ListPools
from girginosvm.features.vm.vm.queries import ListVms
from girginosvm.state.reader import Reader

PAGE_ROWS: Final = 1000
_MEMBERS: Final = """
SELECT member.id, name, address, witness, center.node IS NOT NULL AS center, ifnull(release, '') AS release,
  ifnull(level, 0) AS level
FROM member LEFT JOIN center ON center.node = member.id LEFT JOIN node_release r ON r.node = member.id
WHERE state = 'member' ORDER BY name"""
# The following statements read the rows of the VMs with ids from ?1 to ?2.
_DISKS: Final = """
SELECT vm.name AS vm, vm.id AS vm_id, n AS number, ifnull(node.name, vm.node) AS node, ifnull(pool.name, '') AS pool,
  d.path, d.format, d.size_bytes, ifnull(image.name, '') AS image,
  (SELECT group_concat(other.name, ' ') FROM replica JOIN node other ON other.id = replica.node
    WHERE replica.vm = vm.id AND replica.node <> vm.node AND NOT removing) AS replicas
FROM vm_disk d JOIN vm ON vm.id = d.vm LEFT JOIN node ON node.id = vm.node LEFT JOIN pool ON pool.id = d.pool
  LEFT JOIN image ON image.id = d.image
WHERE d.vm BETWEEN ?1 AND ?2 ORDER BY d.vm, n"""
_ADDRESSES: Final = """
SELECT text AS address, mac, network.name AS network, vm.name AS vm, vm.id AS vm_id, nic FROM (
  SELECT text, mac, network, vm, nic, 4 AS family FROM lease WHERE vm BETWEEN ?1 AND ?2
  UNION ALL SELECT text, mac, network, vm, nic, 6 FROM lease6 WHERE vm BETWEEN ?1 AND ?2
) assigned JOIN network ON network.id = assigned.network JOIN vm ON vm.id = assigned.vm
ORDER BY vm.id, nic, family, text"""


@action(
    "GET /v1/admin/inventory",
    permission="inventory.read",
    summary="Get all nodes, VMs, disks and addresses",
    response=Inventory,
)
class ShowInventory(StreamedQuery, frozen=True, kw_only=True):
    """The answer is a consistent view of one moment, unlike separate requests for each list."""

    def fetch(self, reader: Reader) -> dict[str, object]:
        return {
            "applied_index": reader.applied_index,
            "at": rfc3339(reader.log_time_ms),
            "level": reader.level,
            "members": msgspec.convert(reader.all(_MEMBERS), list[InventoryMember], strict=False),
            "nodes": _pages(reader, ListNodes),
            "sites": _pages(reader, ListSites),
            "racks": _pages(reader, ListRacks),
            "devices": _pages(reader, ListDevices),
            "cables": _pages(reader, ListCables),
            "pools": _pages(reader, ListPools),
            "networks": _pages(reader, ListNetworks),
            "modules": ListModules().fetch(reader).items,
            "customers": _pages(reader, ListCustomers),
            "projects": _pages(reader, ListProjects),
            "vms": _pages(reader, ListVms),
            "disks": _disks(reader),
            "retained_disks": _pages(reader, ListDisks),
            "addresses": _addresses(reader),
        }


def _pages(reader: Reader, kind: Any) -> Iterator[list[object]]:
    """Yield the pages of a list request."""
    request: ListQuery = kind(limit=PAGE_ROWS)
    while True:
        page: Any = request.fetch(reader)
        yield page.items
        if not page.next:
            return
        request = kind(limit=PAGE_ROWS, cursor=page.next)


def _vm_ranges(reader: Reader) -> Iterator[tuple[str, str]]:
    """Yield the first and the last id of each page of VMs."""
    last = ""
    while ids := reader.column("SELECT id FROM vm WHERE id > ? ORDER BY id LIMIT ?", (last, PAGE_ROWS)):
        last = ids[-1]
        yield ids[0], last


def _disks(reader: Reader) -> Iterator[list[InventoryDisk]]:
    for ids in _vm_ranges(reader):
        rows = [row | {"replicas": sorted(str(row["replicas"] or "").split())} for row in reader.all(_DISKS, ids)]
        yield msgspec.convert(rows, list[InventoryDisk])


def _addresses(reader: Reader) -> Iterator[list[InventoryAddress]]:
    for ids in _vm_ranges(reader):
        yield msgspec.convert(reader.all(_ADDRESSES, ids), list[InventoryAddress])
