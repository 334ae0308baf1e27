"""The list of replicated disks."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.action import ListQuery, action
from girginosvm.core.host.vm_types import CopyOnHost
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.responses import Replica, Replicas
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_SQL: Final = """
SELECT r.vm || ' ' || r.node AS id, s.created_index, r.vm AS vm_id, ifnull(vm.name, s.name) AS vm_name, r.node,
  ifnull(node.name, r.node) AS node_name, r.removing, ifnull(o.waits, 0) AS is_kept,
  ifnull(vm.node = r.node, 0) AS has_vm,
  ifnull(f.disk, 'missing') AS disk, ifnull(f.connection, '') AS connection,
  ifnull(f.synced_percent, 0) AS synced_percent, ifnull(f.changed_bytes, 0) AS changed_bytes,
  ifnull(f.problem_code, '') AS problem_code, ifnull(f.problem, '') AS problem, ifnull(f.at_ms, 0) AS at_ms
FROM replica r JOIN replica_set s ON s.vm = r.vm LEFT JOIN vm ON vm.id = r.vm LEFT JOIN node ON node.id = r.node
LEFT JOIN replica_found f ON f.vm = r.vm AND f.node = r.node
LEFT JOIN replica_replaced o ON o.vm = r.vm AND o.node = r.node WHERE s.port > 0"""
_COLUMNS: Final = {
    "id": "id",
    "vm": "vm_name",
    "vm_id": "vm_id",
    "node": "node_name",
    "disk": "disk",
    "connection": "connection",
    "synced_percent": "synced_percent",
    "changed_bytes": "changed_bytes",
}


class _ListedCopy(Record, frozen=True, kw_only=True):
    id: str
    vm_name: str
    vm_id: str
    node: str
    node_name: str
    removing: bool
    is_kept: bool
    has_vm: bool
    disk: str
    connection: str
    synced_percent: int
    changed_bytes: int
    problem_code: str
    problem: str
    at_ms: int


@action(
    "GET /v1/replicas",
    cli="drbd status",
    permission="replica.read",
    summary="List the copies of replicated disks",
    response=Replicas,
    examples=("girginosvm ha status --replicas", "girginosvm ha status --replicas --filter vm=web01"),
)
class ListReplicas(ListQuery, frozen=True, kw_only=True):
    """A replicated VM has its disks on two nodes. It can run on either node as long as the copy there is up to date."""

    def fetch(self, reader: Reader) -> Replicas:
        rows, cursor = load_page(_ListedCopy, reader, _SQL, _COLUMNS, self)
        stale = nodes.stale_nodes(reader)
        if (viewpoint := reader.viewpoint).cut_off and viewpoint.host.copies is None:
            stale |= {viewpoint.node}
        elif viewpoint.cut_off:
            on_host = {copy.vm: copy for copy in viewpoint.host.copies or ()}
            rows = [_as_on_host(row, on_host.get(row.vm_id)) if row.node == viewpoint.node else row for row in rows]
        return Replicas([_to_response(reader, row, stale) for row in rows], cursor, reader.applied_index)


def _as_on_host(row: _ListedCopy, copy: CopyOnHost | None) -> _ListedCopy:
    disk, connection = (copy.disk, copy.connection) if copy else ("missing", "")
    return msgspec.structs.replace(row, disk=disk, connection=connection)


def _to_response(reader: Reader, row: _ListedCopy, stale: frozenset[str]) -> Replica:
    is_stale = row.node in stale
    role = "removing" if row.removing else "primary" if row.has_vm else "secondary"
    return Replica(
        id=row.id,
        vm=row.vm_name,
        vm_id=row.vm_id,
        node=row.node_name,
        role="replaced" if row.is_kept else role,
        disk="outdated" if row.is_kept and row.disk in ("up-to-date", "consistent") else row.disk,
        connection="unknown" if is_stale else "" if row.is_kept else row.connection,
        synced_percent=row.synced_percent,
        changed_bytes=row.changed_bytes,
        problem=row.problem,
        problem_code=row.problem_code,
        since=rfc3339(row.at_ms) if row.at_ms else "",
        devices=list(replicas.device_paths(reader, row.vm_id).values()),
    )
