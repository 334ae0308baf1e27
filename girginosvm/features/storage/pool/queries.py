"""These queries list storage pools and retained disks, and find them by name."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.errors import Conflict
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.parsing.units import GIB
from girginosvm.core.storage.kinds import kind_name_sql
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.grant.offered import listed_rows
from girginosvm.features.cluster.node.service import node_names, stale_nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.storage.pool import records
from girginosvm.features.storage.pool.responses import FenceState, Pool, PoolOnNode, Pools, RetainedDisk, RetainedDisks
from girginosvm.features.storage.pool.service import get_pool, holds_snapshots, pool_capacity
from girginosvm.features.storage.pool_encryption.records import host_key_of, is_encrypted
from girginosvm.features.storage.shared_pool import service as shared_pools
from girginosvm.features.storage.shared_pool.records import find_shared_pool
from girginosvm.features.storage.shared_pool.responses import describe
from girginosvm.state.pagination import load_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_SQL: Final = """
SELECT pool.*, {kind} AS kind,
  ifnull((SELECT percent FROM pool_overcommit WHERE pool = pool.id), 100) AS overcommit_percent,
  coalesce((SELECT capacity_bytes FROM shared_pool s WHERE s.pool = pool.id),
    (SELECT sum(capacity_bytes) FROM pool_found WHERE pool_found.pool = pool.id), 0) AS capacity_bytes,
  coalesce((SELECT free_bytes FROM shared_pool s WHERE s.pool = pool.id),
    (SELECT sum(free_bytes) FROM pool_found WHERE pool_found.pool = pool.id), 0) AS free_bytes,
  ifnull((SELECT sum(booked_bytes) FROM pool_load WHERE pool_load.pool = pool.id), 0) AS booked_bytes,
  ifnull((SELECT group_concat(ifnull(node.name, f.node) || ': ' || problem, '; ') FROM pool_found f
    LEFT JOIN node ON node.id = f.node WHERE f.pool = pool.id AND problem <> ''), '') AS problem
FROM pool"""
COLUMNS: Final = {name: name for name in ("id", "name", "kind", "path", "capacity_bytes", "free_bytes", "booked_bytes")}
# The keys of a node at a LUN. One that is admitted can still have the fenced key of its former node.
_FENCE: Final = """SELECT CASE WHEN count(*) = 0 OR max(state = 'open') THEN ''
  WHEN max(state = 'fencing') THEN 'fencing' ELSE 'fenced' END
  FROM disk_client c WHERE c.vm = '' AND c.pool = f.pool AND c.node = f.node"""
# The text of a pool's problem may name its servers.
_PROBLEM_FOR_PROJECTS: Final = "a node cannot use the storage pool"


class _ListedPool(records.Pool, frozen=True, kw_only=True):
    """A row of ``_SQL``: a pool with its sizes and problems on all nodes together."""

    overcommit_percent: int
    capacity_bytes: int
    free_bytes: int
    booked_bytes: int
    problem: str


class _ReportedSpace(Record, frozen=True, kw_only=True):
    pool: str
    node: str
    node_name: str
    path: str
    capacity_bytes: int
    free_bytes: int
    booked_bytes: int
    problem: str
    problem_code: str = ""
    lost_at_ms: int | None
    paths: int | None
    paths_up: int | None
    fence: FenceState


def _sql() -> str:
    return _SQL.format(kind=kind_name_sql("path"))


def pools_by_node(reader: Reader, *pools: str) -> dict[str, list[PoolOnNode]]:
    """Return the space of these pools on each node, by pool, in order of the nodes' names."""
    by_pool: dict[str, list[PoolOnNode]] = {pool: [] for pool in pools}
    marks, stale = ", ".join("?" * len(pools)), stale_nodes(reader)
    for row in reader.load(
        _ReportedSpace,
        "SELECT f.*, ifnull(node.name, f.node) AS node_name, ifnull(booked_bytes, 0) AS booked_bytes, lost_at_ms, "
        f"paths, paths_up, pool.path, ({_FENCE}) AS fence FROM pool_found f JOIN pool ON pool.id = f.pool "
        "LEFT JOIN lun_node u ON u.pool = f.pool AND u.node = f.node "
        "LEFT JOIN shared_pool_node s ON s.pool = f.pool AND s.node = f.node "
        "LEFT JOIN node ON node.id = f.node LEFT JOIN pool_load l ON l.pool = f.pool AND l.node = f.node "
        f"WHERE f.pool IN ({marks}) ORDER BY node_name, f.node, f.pool",
        pools,
    ):
        by_pool[row.pool].append(
            PoolOnNode(
                node=row.node_name,
                capacity_bytes=row.capacity_bytes,
                free_bytes=row.free_bytes,
                booked_bytes=row.booked_bytes,
                problem=row.problem,
                problem_code=row.problem_code,
                heard=row.node not in stale and not reader.viewpoint.cut_off,
                lost_at=rfc3339(row.lost_at_ms) if row.lost_at_ms else None,
                paths=row.paths,
                paths_up=row.paths_up,
                encryption=host_key_of(reader, row.path, row.node),
                fence=row.fence,
            )
        )
    return by_pool


def available_bytes_by_node(reader: Reader, pool: str) -> dict[str, int]:
    """Return the space that new disks can still have in a pool, by the node's name. An unreachable node has none."""
    names, stale = node_names(reader), stale_nodes(reader)
    available = {
        names.get(node, node): 0 if space.problem or node in stale else max(0, space.available_bytes)
        for node, space in pool_capacity(reader, pool).nodes.items()
    }
    return dict(sorted(available.items()))


def to_response(reader: Reader, row: _ListedPool, nodes: list[PoolOnNode]) -> Pool:
    available = available_bytes_by_node(reader, row.id)
    answer = Pool(
        id=row.id,
        name=row.name,
        kind=row.kind.name,
        path=row.path,
        reserve_percent=row.reserve_percent,
        overcommit_percent=row.overcommit_percent,
        encrypted=is_encrypted(reader, row),
        capacity_bytes=row.capacity_bytes,
        free_bytes=row.free_bytes,
        booked_bytes=row.booked_bytes,
        reserved_bytes=row.capacity_bytes * row.reserve_percent // 100,
        problem=row.problem,
        nodes=nodes,
        available_bytes=available,
        largest_disk_bytes=max(available.values(), default=0),
    )
    if (shared := find_shared_pool(reader, row.id)) is None:
        return answer
    reached_by = tuple(node.node for node in nodes if node.heard and not node.problem)
    health = ("error" if shared.is_full else shared.health) if reached_by else "unknown"
    return msgspec.structs.replace(
        answer,
        problem=row.problem if shared.is_claimed else shared_pools.unclaimed_reason(row.name).text,
        health=health if shared.is_claimed else "unclaimed",
        reached_by=reached_by,
        failover_ms=shared_pools.failover_ms(shared),
        waiting_vms=tuple(shared_pools.waiting_vms(reader, shared)),
        shared=describe(reader, shared),
    )


def _for_projects(pool: Pool) -> Pool:
    """Return what a user of single projects learns about a pool: its name, kind and space, but not where it is."""
    shown = ("id", "name", "kind", "reserve_percent", "overcommit_percent", "available_bytes", "largest_disk_bytes")
    sizes = ("capacity_bytes", "free_bytes", "booked_bytes", "reserved_bytes")
    values = {name: getattr(pool, name) for name in (*shown, *sizes, "health", "encrypted")}
    return Pool(**values, path="", nodes=[], problem=pool.problem and _PROBLEM_FOR_PROJECTS)


_RETAINED: Final = """
SELECT d.*, pool.name AS pool_name, ifnull(image.name, '') AS image_name,
  iif(d.pool IN (SELECT pool FROM shared_pool), '', ifnull(node.name, d.node)) AS node_name,
  ifnull((SELECT problem FROM pool_found f WHERE f.pool = d.pool AND f.node = d.node), '') AS problem
FROM disk_kept d
LEFT JOIN pool ON pool.id = d.pool LEFT JOIN image ON image.id = d.image LEFT JOIN node ON node.id = d.node"""


class _ListedDisk(records.RetainedDisk, frozen=True, kw_only=True):
    """A row of ``_RETAINED``: a retained disk with the names of what it refers to."""

    pool_name: str | None
    image_name: str
    node_name: str
    problem: str


def find_disk_id(reader: Reader, text: str) -> str | None:
    """Find a retained disk by id or path. Raises Conflict ``disk-ambiguous`` when several nodes have a file of that
    path, because the wrong one could be deleted."""
    sql = f"SELECT * FROM ({_RETAINED}) WHERE id = ? OR path = ? ORDER BY id LIMIT 10"
    rows = reader.load(_ListedDisk, sql, (text, text))
    if len(rows) > 1:
        names = ", ".join(f"{row.id} on {row.node_name}" for row in rows)
        raise Conflict(
            "disk-ambiguous",
            phrase("several nodes have a retained disk {value}; use the ID: {names}", value=text, names=names),
        )
    return rows[0].id if rows else None


def find_id(reader: Reader, text: str) -> str | None:
    """Find a pool by id or name."""
    pool = records.find_pool(reader, text) or records.find_pool_by_name(reader, text)
    return pool.id if pool else None


@action("GET /v1/pools", cli="storage pool list", permission="pool.read", summary="List storage pools", response=Pools)
class ListPools(ListQuery, frozen=True, kw_only=True):
    """A storage pool is a place for disks on every node: a directory, LVM, a pool of Ceph, an NFS export or a LUN."""

    def fetch(self, reader: Reader) -> Pools:
        columns = {name: sql for name, sql in COLUMNS.items() if not (reader.row_filter and name == "path")}
        rows, cursor = load_page(_ListedPool, reader, listed_rows(reader, "pool", _sql()), columns, self)
        nodes = pools_by_node(reader, *(row.id for row in rows))
        pools = [to_response(reader, row, nodes[row.id]) for row in rows]
        return Pools(list(map(_for_projects, pools)) if reader.row_filter else pools, cursor, reader.applied_index)


@action(
    "GET /v1/pools/{pool}",
    cli="storage pool show",
    permission="pool.read",
    summary="Show a storage pool",
    response=Pool,
)
class ShowPool(Query, frozen=True, kw_only=True):
    """Its space on each node. `vm disk list --all --filter pool=NAME` shows what is in it."""

    etag_rows = (("pool", "id"),)
    pool: Annotated[NameOrId, field("Storage pool, by name or ID.", resource="pool")]

    def fetch(self, reader: Reader) -> Pool:
        pool = get_pool(reader, self.pool).id
        (row,) = reader.load(_ListedPool, f"{_sql()} WHERE id = ? ORDER BY id", (pool,))
        return to_response(reader, row, pools_by_node(reader, pool)[pool])


@action(
    "GET /v1/disks",
    cli="storage disk list",
    permission="disk.read",
    summary="List disks retained from deleted VMs",
    response=RetainedDisks,
)
class ListDisks(ListQuery, frozen=True, kw_only=True):
    """Retained disks use space until you delete them with `storage disk delete`. For the disks of the hosts:
    `storage disk list --physical`."""

    def fetch(self, reader: Reader) -> RetainedDisks:
        names = {
            "id": "id",
            "path": "path",
            "pool": "pool_name",
            "vm": "vm_name",
            "image": "image_name",
            "node": "node_name",
        }
        rows, cursor = load_page(_ListedDisk, reader, _RETAINED, names, self)
        items = [
            RetainedDisk(
                id=row.id,
                path=row.path,
                pool=row.pool_name or "",
                vm=row.vm_name,
                size_gb=row.size_bytes // GIB,
                image=row.image_name,
                node=row.node_name,
                since=rfc3339(row.retained_at_ms),
                state="deleting" if row.deleting else "snapshot" if holds_snapshots(reader, row.path) else "retained",
                problem=_PROBLEM_FOR_PROJECTS if row.problem and reader.row_filter else row.problem,
                project=row.project,
                shared=row.is_shared,
                purge_at=rfc3339(row.purge_at_ms) if row.purge_at_ms else None,
            )
            for row in rows
        ]
        return RetainedDisks(items, cursor, reader.applied_index)
