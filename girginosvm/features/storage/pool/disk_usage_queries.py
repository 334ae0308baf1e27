"""Reads the disks of all nodes from the database, and adds the space that the nodes have measured."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListParameters
from girginosvm.core.storage.disks import is_drbd_device_sql
from girginosvm.features.storage.pool.disk_usage_requests import DiskKind, DiskUsage, DiskUsagePage
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record, to_record

# The occupied bytes by `NODE PATH`, where NODE is the ID of the node.
Measurements = dict[str, int]

# The data of a replicated disk is in its backing volume, which has the same path on each of its nodes. SQLite reads
# only the rows of a page from the union of these two queries if each column has the same type in both.
_OF_VMS: Final = f"""
SELECT CAST(vm.id || '/' || d.n || '/' || ifnull(copy.node, vm.node) AS TEXT) AS id, vm.created_index,
  vm.name AS vm_name, vm.id AS vm, vm.project, d.n, iif(copy.node <> vm.node, 'copy', 'disk') AS kind,
  CAST(ifnull(copy.node, vm.node) AS TEXT) AS node, CAST(ifnull(r.pool, d.pool) AS TEXT) AS pool,
  CAST(ifnull(r.backing, d.path) AS TEXT) AS path, d.size_bytes
FROM vm CROSS JOIN vm_disk d ON d.vm = vm.id
  LEFT JOIN replica_disk r ON r.vm = d.vm AND r.n = d.n AND {is_drbd_device_sql("d.path")}
  LEFT JOIN replica copy ON copy.vm = r.vm"""
_RETAINED: Final = """
SELECT k.id, k.created_index, k.vm_name, CAST('' AS TEXT), k.project, CAST(NULL AS INTEGER),
  iif(EXISTS (SELECT 1 FROM snapshot_volume s WHERE s.path = k.path), 'snapshot', 'retained'), k.node, k.pool, k.path,
  k.size_bytes
FROM disk_kept k"""
_NAMES: Final = """ifnull((SELECT name FROM node WHERE node.id = disk.node), disk.node) AS node_name,
  ifnull((SELECT name FROM pool WHERE pool.id = disk.pool), '') AS pool_name"""
_ALL: Final = f"SELECT disk.*, {_NAMES} FROM ({_OF_VMS} UNION ALL {_RETAINED}) disk"
_WITH_MEASUREMENTS: Final = f"""WITH used AS MATERIALIZED (SELECT key, value FROM json_each(?))
SELECT listed.*, ifnull(used.value, -1) AS used_bytes FROM ({_ALL}) listed
  LEFT JOIN used ON used.key = listed.node || ' ' || listed.path"""
_COLUMNS: Final = {name: name for name in ("id", "kind", "project", "path", "size_bytes", "used_bytes")} | {
    "vm": "vm_name",
    "vm_id": "vm",
    "number": "n",
    "node": "node_name",
    "pool": "pool_name",
}


class ListedDisk(Record, frozen=True, kw_only=True):
    """A disk on one node, with the names of what it refers to."""

    id: str
    kind: DiskKind
    vm: str
    vm_name: str
    project: str
    n: int | None
    node: str
    node_name: str
    pool_name: str
    path: str
    size_bytes: int


def to_response(disk: ListedDisk, measurements: Measurements) -> DiskUsage:
    return DiskUsage(
        id=disk.id,
        kind=disk.kind,
        vm=disk.vm_name,
        vm_id=disk.vm,
        project=disk.project,
        number=disk.n,
        node=disk.node_name,
        pool=disk.pool_name,
        path=disk.path,
        size_bytes=disk.size_bytes,
        used_bytes=measurements.get(f"{disk.node} {disk.path}"),
    )


def disks_of(reader: Reader, vm: str) -> list[ListedDisk]:
    """Return the disks of a VM by number, each followed by its copies."""
    sql = f"SELECT disk.*, {_NAMES} FROM ({_OF_VMS}) disk WHERE vm = ? ORDER BY n, kind DESC, id"
    return reader.load(ListedDisk, sql, (vm,))


def page_of_disks(reader: Reader, request: ListParameters, measurements: Measurements) -> DiskUsagePage:
    """Return a page of all disks. The measurements enter the SQL only if the filter or the order needs them."""
    request = msgspec.structs.replace(request, sort=request.sort or "vm")
    needs_space = "used_bytes" in f"{request.filter} {request.sort}".lower()
    sql, params = (_WITH_MEASUREMENTS, (msgspec.json.encode(measurements).decode(),)) if needs_space else (_ALL, ())
    rows, cursor = fetch_page(reader, sql, _COLUMNS, request, indexed_fields=frozenset({"vm"}), sql_params=params)
    items = [to_response(to_record(ListedDisk, row), measurements) for row in rows]
    return DiskUsagePage(items, cursor, reader.applied_index)
