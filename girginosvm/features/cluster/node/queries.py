"""These queries list and show nodes with their state, load and cordons."""

import re
from typing import Annotated, Final

import msgspec

from girginosvm.core.action import AgentRequest, ListQuery, Query, action
from girginosvm.core.errors import NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.host.processor_types import HostProcessor
from girginosvm.core.parsing.units import MIB
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import decode_message
from girginosvm.features.cluster.node import records
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_sql
from girginosvm.features.cluster.node.processors import host_level, host_processor, level_name
from girginosvm.features.cluster.node.reserved_memory import RESERVED_SQL
from girginosvm.features.cluster.node.responses import Cordon, Health, Node, Nodes
from girginosvm.features.cluster.node.service import UNRESPONSIVE_SQL, stale_nodes
from girginosvm.features.shared.answers import to_answer
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.sqlite import Row

_SQL: Final = f"""
SELECT node.*, ifnull(load.vms, 0) AS vms, ifnull(load.memory_bytes, 0) AS used_bytes, ifnull(load.vcpus, 0) AS vcpus,
  ifnull((SELECT bytes FROM ({RESERVED_SQL}) kept WHERE kept.node = node.id), 0) AS failover_bytes,
  {overcommit_sql("node")} AS overcommit_bytes,
  ifnull((SELECT percent FROM node_overcommit WHERE node = node.id), 100) AS overcommit_percent,
  ifnull((SELECT address FROM replication_address WHERE node = node.id), '') AS replication_address,
  ifnull((SELECT kind FROM migration_network WHERE node = node.id), '') AS migration_network,
  (SELECT json_group_array(tag) FROM node_tag WHERE node = node.id) AS tags,
  ifnull(node_domain.domain, '') AS domain, ifnull(said.release, '') AS release, ifnull(said.level, 0) AS level, CASE
    WHEN {UNRESPONSIVE_SQL} OR node.id IN (SELECT value FROM json_each(?)) THEN 'silent'
    ELSE ifnull((SELECT CASE holder WHEN 'person' THEN 'cordoned' WHEN 'maintenance' THEN holder ELSE 'draining' END
      FROM node_cordon WHERE node_cordon.node = node.id ORDER BY holder LIMIT 1), 'ready') END AS state
FROM node LEFT JOIN node_load load ON load.node = node.id LEFT JOIN node_domain ON node_domain.node = node.id
LEFT JOIN node_release said ON said.node = node.id"""
COLUMNS: Final = {
    name: name
    for name in (
        "id",
        "name",
        "state",
        "domain",
        "hostname",
        "cpus",
        "acceleration",
        "kernel",
        "os",
        "vms",
        "release",
        "level",
    )
}
# The command line and the panel show the state ``silent`` as unreachable, so it can be filtered by that word, too.
_SHOWN_STATE: Final = re.compile(r"(\bstate\s*!?=\s*)unreachable\b", re.IGNORECASE)


def cordons_of(reader: Reader, *nodes: str) -> dict[str, list[Cordon]]:
    """Return the cordons of these nodes, by node."""
    by_node: dict[str, list[Cordon]] = {node: [] for node in nodes}
    marks = ", ".join("?" * len(nodes))
    for row in reader.load(
        records.Cordon, f"SELECT * FROM node_cordon WHERE node IN ({marks}) ORDER BY node, holder", nodes
    ):
        by_node[row.node].append(Cordon(holder=row.holder, by=row.actor, why=row.reason, since=rfc3339(row.at_ms)))
    return by_node


def to_response(row: Row, cordons: list[Cordon], processor: HostProcessor | None, *, heard: bool) -> Node:
    """Return the REST answer for a node. ``heard`` is false if only its last known state is available."""
    acceleration_message = decode_message(row["acceleration_reason"], "acceleration")
    return to_answer(
        Node,
        row,
        cordons=cordons,
        tags=tuple(sorted(msgspec.json.decode(row["tags"]))),
        cpu_vendor=processor.vendor if processor else "",
        cpu_level=level_name(host_level(processor)) if processor else "",
        memory_mb=row["memory_bytes"] // MIB,
        memory_used_mb=row["used_bytes"] // MIB,
        memory_reserve_mb=row["reserve_bytes"] // MIB,
        memory_failover_mb=row["failover_bytes"] // MIB,
        memory_overcommit_mb=row["overcommit_bytes"] // MIB,
        acceleration_reason=acceleration_message.text if acceleration_message else row["acceleration_reason"],
        acceleration_said=acceleration_message,
        firmwares=msgspec.json.decode(row["firmwares"]),
        addresses=msgspec.json.decode(row["addresses"]),
        heard=heard,
        seen_at=rfc3339(row["reported_at_ms"]),
    )


def _json_list(texts: frozenset[str]) -> str:
    return msgspec.json.encode(sorted(texts)).decode()


def find_id(reader: Reader, text: str) -> str | None:
    """Find a node by id or name, which may be followed by a domain: ``node-b.local``. A node that is joining has
    not reported itself yet, and is found by its id only."""
    node: str | None = reader.value("SELECT id FROM node WHERE id = ? OR name = ?", (text, text.partition(".")[0]))
    return node or reader.value("SELECT id FROM member WHERE id = ? AND witness = 0", (text,))


@action("GET /v1/nodes", cli="node list", permission="node.read", summary="List nodes", response=Nodes)
class ListNodes(ListQuery, frozen=True, kw_only=True):
    """Nodes with their state, VMs and release."""

    def fetch(self, reader: Reader) -> Nodes:
        stale = stale_nodes(reader)
        request = msgspec.structs.replace(self, filter=_SHOWN_STATE.sub(r"\1silent", self.filter))
        rows, cursor = fetch_page(reader, _SQL, COLUMNS, request, sql_params=(_json_list(stale),))
        cordons = cordons_of(reader, *(row["id"] for row in rows))
        items = [
            to_response(row, cordons[row["id"]], host_processor(reader, row["id"]), heard=row["id"] not in stale)
            for row in rows
        ]
        return Nodes(items, cursor, reader.applied_index)


@action("GET /v1/nodes/{node}", cli="node show", permission="node.read", summary="Show a node", response=Node)
class ShowNode(Query, frozen=True, kw_only=True):
    """Hardware, software, load and state of a node."""

    etag_rows = (("node_cordon", "node"), ("node_domain", "node"), ("node_tag", "node"), ("node_away", "node"))
    node: Annotated[NameOrId, field("Node.", resource="node")]

    def fetch(self, reader: Reader) -> Node:
        stale = stale_nodes(reader)
        row = reader.one(f"SELECT * FROM ({_SQL}) WHERE id = ?", (_json_list(stale), self.node))
        if row is None:
            raise NotFound("node-missing", phrase("node {node} does not exist", node=self.node))
        cordons = cordons_of(reader, self.node)[self.node]
        return to_response(row, cordons, host_processor(reader, self.node), heard=self.node not in stale)


@action(
    "GET /v1/health",
    cli="health",
    permission="self.read",
    summary="Show the health of the connected node",
    response=Health,
)
class ShowHealth(AgentRequest, frozen=True, kw_only=True):
    """Shows whether the node applies changes, and its problems. `doctor` checks more, and suggests fixes."""
