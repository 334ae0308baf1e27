"""Other features use these functions to place VMs, to ask for the state of nodes, and to check their reports."""

from collections.abc import Mapping
from types import MappingProxyType
from typing import Final

import msgspec

from girginosvm.core import feature_levels
from girginosvm.core.access import Role
from girginosvm.core.errors import (
    Conflict,
    HostError,
    NotFound,
    PreconditionFailed,
    Problem,
    ResourceExhausted,
    Unavailable,
    WrongNode,
)
from girginosvm.core.texts.messages import event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node.capabilities import idle_huge_bytes
from girginosvm.features.cluster.node.messages import PlacementMessage, without_cordon_note
from girginosvm.features.cluster.node.overcommitted_memory import overcommit_sql
from girginosvm.features.cluster.node.placement import (
    REPORT_TIMEOUT_MS,
    Candidate,
    choose_node,
    explain,
    is_state_current,
    main_reason,
)
from girginosvm.features.cluster.node.placement_types import GroupMembers, PlacementRequest, PlacementResult, PoolSpace
from girginosvm.features.cluster.node.records import Cordon, Node, find_node
from girginosvm.features.cluster.node.reserved_memory import RESERVE_HINT, reserved_by_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_TEXT_LIST = msgspec.json.Decoder(tuple[str, ...])
# A condition on a row of ``node``: the leader cannot reach the node, or its heartbeats are missing. A single node sends
# none, and it is the one that answers.
UNRESPONSIVE_SQL: Final = f"""((SELECT count(*) FROM node) > 1 AND (
  EXISTS (SELECT 1 FROM node_away WHERE node_away.node = node.id) OR
  node.reported_at_ms < (SELECT at_ms FROM machine_state) - {REPORT_TIMEOUT_MS}))"""


def addresses(db: Database, node: str) -> tuple[str, ...]:
    """Return the IP addresses that a node has reported. There are none before its first report."""
    row = find_node(db, node)
    return _TEXT_LIST.decode(row.addresses) if row else ()


def firmwares(db: Database, node: str) -> tuple[str, ...]:
    """Return the kinds of firmware that a node has reported. There are none before its first report."""
    row = find_node(db, node)
    return _TEXT_LIST.decode(row.firmwares) if row else ()


def failure_domains(reader: Reader) -> dict[str, str]:
    """Return the failure domain of each node by its ID. It is empty for a node without one."""
    return reader.mapping("SELECT id, ifnull(domain, '') FROM node LEFT JOIN node_domain ON node = id ORDER BY id")


def node_name(db: Database, node: str) -> str:
    """Return the name of a node, or its id before its first report."""
    return db.value("SELECT name FROM node WHERE id = ?", (node,)) or node


def node_names(db: Database) -> dict[str, str]:
    """Return the names of all nodes by their IDs."""
    return db.mapping("SELECT id, name FROM node ORDER BY id")


def unresponsive_nodes(reader: Reader) -> tuple[str, ...]:
    """Return the names of the nodes that the leader cannot reach, or whose heartbeats are missing."""
    return tuple(reader.column(f"SELECT name FROM node WHERE {UNRESPONSIVE_SQL} ORDER BY name"))


def stale_nodes(reader: Reader) -> frozenset[str]:
    """Return the nodes for which the answering node has only the last known state."""
    local_node, is_cut_off = reader.viewpoint.node, reader.viewpoint.cut_off
    unresponsive = reader.mapping(f"SELECT id, {UNRESPONSIVE_SQL} AS is_unresponsive FROM node ORDER BY id")
    return frozenset(
        node
        for node, is_unresponsive in unresponsive.items()
        if not is_state_current(
            is_local=node == local_node, is_unresponsive=bool(is_unresponsive), is_cut_off=is_cut_off
        )
    )


def unreachable_nodes(reader: Reader) -> frozenset[str]:
    """Return the nodes that the leader cannot reach."""
    return frozenset(reader.column("SELECT node FROM node_away ORDER BY node"))


def unreachable_name(tx: Tx, node: str) -> str:
    """Return the name of a node if the leader cannot reach it, and otherwise an empty text.

    The node that sent the request counts as reachable.
    """
    name = tx.value("SELECT name FROM node JOIN node_away ON node_away.node = node.id WHERE node.id = ?", (node,))
    return name if name and node != tx.node else ""


def unreachable_since_ms(tx: Reader | Tx, node: str) -> int:
    """Return the log time since which the leader cannot reach a node, or the time of this entry if it can."""
    since_ms: int | None = tx.value("SELECT since_ms FROM node_away WHERE node = ?", (node,))
    return tx.log_time_ms if since_ms is None else since_ms


def vm_names_on(db: Reader | Tx, node: str) -> tuple[str, ...]:
    """Return the names of the VMs on a node."""
    return tuple(db.column("SELECT name FROM vm WHERE node = ? ORDER BY name, id", (node,)))


def vm_counts(reader: Reader) -> dict[str, int]:
    """Return the number of VMs on each node that has some, by node id."""
    return reader.mapping("SELECT node, count(*) FROM vm GROUP BY node ORDER BY node")


def node_releases(db: Reader | Tx) -> tuple[feature_levels.NodeRelease, ...]:
    """Return the release of every member, in order of id. It is empty for a member that has not reported it."""
    rows = db.all(
        "SELECT id, coalesce(member.name, node.name, id) AS name, ifnull(release, '') AS release, "
        "ifnull(level, 0) AS level, max(ifnull(node.reported_at_ms, 0), ifnull(said.at_ms, 0), "
        "ifnull(member.at_ms, 0)) AS seen_ms FROM (SELECT id FROM member UNION SELECT node FROM node_release) "
        "LEFT JOIN member USING (id) LEFT JOIN node USING (id) LEFT JOIN node_release said ON said.node = id "
        "ORDER BY id"
    )
    return tuple(feature_levels.NodeRelease(**row) for row in rows)


class _Release(Record, frozen=True, kw_only=True):
    release: str
    level: int


def record_release(tx: Tx, node: str, release: str, level: int) -> None:
    """Store the release that a node runs, and write an event if it has changed."""
    before = tx.load_one(_Release, "SELECT release, level FROM node_release WHERE node = ?", (node,))
    tx.execute("INSERT OR REPLACE INTO node_release VALUES (?, ?, ?, ?)", (node, release, level, tx.log_time_ms))
    if before is not None and (before.release, before.level) != (release, level):
        text = event_text("node.release", name=node_name(tx, node), release=release, level=level, before=before.release)
        tx.event("node.release", "node", node, text, release=release, level=level)


def delete_release(tx: Tx, node: str) -> None:
    """Delete the release of a node that was removed."""
    tx.execute("DELETE FROM node_release WHERE node = ?", (node,))


def require_own_node(tx: Tx, node: str) -> None:
    """Raise WrongNode unless the log entry was sent by the node that it reports about.

    Such a refusal is stored as an event.
    """
    if tx.node != node:
        raise WrongNode(
            "not-your-row", phrase("node {node} spoke for node {other_node}", node=tx.node, other_node=node)
        )


def reject_stale_report(tx: Tx, node: str, subject: str, sequence: int) -> None:
    """Raise PreconditionFailed ``report-late`` if the node has sent a newer report on the subject. Reports with the
    number 0 are not checked."""
    if not sequence:
        return
    last = tx.value("SELECT sequence FROM report WHERE node = ? AND subject = ?", (node, subject))
    if last is not None and last >= sequence:
        detail = phrase(
            "node {node} has already sent report {last} about {subject}; this is report {sequence}",
            node=node,
            last=last,
            subject=subject,
            sequence=sequence,
        )
        raise PreconditionFailed("report-late", detail)
    tx.execute("INSERT OR REPLACE INTO report VALUES (?, ?, ?)", (node, subject, sequence))


def delete_report_numbers(tx: Tx, subject: str) -> None:
    """Delete the report numbers of a subject that was deleted."""
    tx.execute("DELETE FROM report WHERE subject = ?", (subject,))


def get_node(db: Database, node: str) -> Node:
    """Return a node. Raises NotFound ``node-missing``."""
    row = find_node(db, node)
    if row is None:
        raise NotFound("node-missing", phrase("node {node} does not exist", node=node))
    return row


def cordon(tx: Tx, node: str, holder: str) -> bool:
    """Place no new VMs on a node as long as ``holder`` or another holder has it cordoned.

    The reason of the request is stored with the cordon. Returns False if this holder has a cordon already.
    """
    if tx.one("SELECT 1 FROM node_cordon WHERE node = ? AND holder = ?", (node, holder)):
        return False
    tx.insert("node_cordon", node=node, holder=holder, why=tx.reason, actor=tx.actor.name, at_ms=tx.log_time_ms)
    return True


def has_other_node(tx: Tx, node: str) -> bool:
    """Return whether the cluster has another node for VMs."""
    row = tx.one(
        "SELECT 1 FROM node LEFT JOIN member USING (id) WHERE id <> ? AND ifnull(witness, 0) = 0 LIMIT 1", (node,)
    )
    return row is not None


@since(version=2)
def move_vms_away(tx: Tx, node: str, holder: str, *, moves: bool) -> None:
    """Set whether the running VMs of a node move to other nodes as long as ``holder`` has it cordoned."""
    tx.execute("UPDATE node_cordon SET moves_vms = ? WHERE node = ? AND holder = ?", (int(moves), node, holder))


def uncordon(tx: Tx, node: str, holder: str) -> bool:
    """Remove the cordon of ``holder``. Returns False when there was none."""
    return bool(tx.execute("DELETE FROM node_cordon WHERE node = ? AND holder = ?", (node, holder)))


def mark_unreachable(tx: Tx, node: str) -> None:
    """Mark a node as unreachable. Its last known state and its VMs stay in the database."""
    if tx.one("SELECT 1 FROM node WHERE id = ?", (node,)):
        tx.execute("INSERT INTO node_away VALUES (?, ?) ON CONFLICT DO NOTHING", (node, tx.log_time_ms))


def move_settings_to(tx: Tx, old_node: str, new_node: str) -> None:
    """Give a node the settings of the lost one with its name: its failure domain, cordon and maintenance."""
    tx.execute("UPDATE node_domain SET node = ? WHERE node = ?", (new_node, old_node))
    sql = "UPDATE node_cordon SET node = ? WHERE node = ? AND holder IN ('person', 'maintenance')"
    tx.execute(sql, (new_node, old_node))
    removals.follow_name(tx, old_node, new_node)


def has_own_data(db: Reader | Tx, node: str) -> bool:
    """Return whether a node has VMs or retained disks, which exist on no other node."""
    row = db.one(
        "SELECT 1 FROM vm WHERE node = ? UNION ALL SELECT 1 FROM disk_kept WHERE node = ? "
        "AND pool NOT IN (SELECT pool FROM shared_pool) LIMIT 1",
        (node, node),
    )
    return row is not None


def delete_node(tx: Tx, node: str) -> None:
    """Delete a node, with its VMs and everything else that depends on it. The node itself keeps its own data, unless it
    has sent the request: it can join again with its VMs."""
    if tx.node != node and has_own_data(tx, node):
        tx.halt_node(node)
    operations.fail_operations_of(tx, node)
    removals.delete(tx, "node", node)


def place(
    tx: Tx, request: PlacementRequest, pools: Mapping[str, PoolSpace], group_members: Mapping[str, GroupMembers]
) -> PlacementResult:
    """Choose the node for a VM. ``pools`` has the requested pool on each node, and ``group_members`` the VMs of the
    same anti-affinity group. When no node can take the VM the error has all reasons."""
    # The node that sent the request is reachable.
    return require_placed(choose_node(request, _candidates(tx, tx.node, pools, group_members)))


def require_placed(result: PlacementResult) -> PlacementResult:
    """Return a result that has a node. Otherwise raise the error with all reasons."""
    if not result.candidates:
        raise Unavailable(
            "no-node", phrase("no node is ready for VMs yet; try again in a few seconds"), retry_after_s=2
        )
    if not result.node:
        raise _placement_error(result)
    return result


def preview_placement(
    reader: Reader | Tx,
    request: PlacementRequest,
    pools: Mapping[str, PoolSpace],
    group_members: Mapping[str, GroupMembers],
    extra_memory: Mapping[str, int] = MappingProxyType({}),
) -> PlacementResult:
    """Return the result that ``place`` would have now. It raises no error if no node fits.

    ``extra_memory`` has the bytes that other VMs will take on each node before this one.
    """
    # A single node sends no heartbeats, and it is the one that answers.
    nodes = reader.column("SELECT id FROM node ORDER BY id LIMIT 2")
    local_node = nodes[0] if len(nodes) == 1 else ""
    candidates = tuple(
        msgspec.structs.replace(node, provisioned_bytes=node.provisioned_bytes + extra_memory.get(node.id, 0))
        for node in _candidates(reader, local_node, pools, group_members)
    )
    return choose_node(request, candidates)


class _NodeWithLoad(Record, frozen=True, kw_only=True):
    id: str
    name: str
    domain: str
    memory_bytes: int
    reserve_bytes: int
    booked_bytes: int
    firmwares: str
    reported_at_ms: int
    unreachable_since_ms: int | None


def unschedulable_nodes(db: Database) -> dict[str, PlacementMessage]:
    """Return the nodes that get no new VMs, each with the most important reason."""
    cordons = db.load(Cordon, "SELECT * FROM node_cordon ORDER BY node, holder DESC")
    reasons = {cordon.node: _cordon_reason(cordon) for cordon in cordons}
    reasons |= dict.fromkeys(db.column("SELECT node FROM node_without_kvm ORDER BY node"), PlacementMessage("kvm-lost"))
    members = db.mapping("SELECT id, witness FROM member WHERE witness OR state <> 'member' ORDER BY id")
    reasons |= {node: PlacementMessage("witness" if is_witness else "joining") for node, is_witness in members.items()}
    return reasons | {node: PlacementMessage("gone") for node in db.column("SELECT id FROM member_gone ORDER BY id")}


def _candidates(
    db: Reader | Tx, local_node: str, pools: Mapping[str, PoolSpace], group_members: Mapping[str, GroupMembers]
) -> tuple[Candidate, ...]:
    unschedulable = unschedulable_nodes(db)
    if isinstance(db, Reader) and db.role is Role.NONE:
        unschedulable = {node: without_cordon_note(reason) for node, reason in unschedulable.items()}
    rows = db.load(
        _NodeWithLoad,
        f"SELECT id, name, node.memory_bytes + {overcommit_sql('node')} AS memory_bytes, "
        "reserve_bytes, firmwares, reported_at_ms, "
        "ifnull(load.memory_bytes, 0) AS booked_bytes, ifnull(node_domain.domain, '') AS domain, "
        "since_ms AS unreachable_since_ms FROM node "
        "LEFT JOIN node_load load ON load.node = node.id LEFT JOIN node_domain ON node_domain.node = node.id "
        "LEFT JOIN node_away ON node_away.node = node.id ORDER BY node.id",
    )
    no_members, idle_huge, reserved = GroupMembers(), idle_huge_bytes(db), reserved_by_node(db)
    busy = db.mapping("SELECT node, level FROM node_busy ORDER BY node")
    return tuple(
        Candidate(
            id=row.id,
            name=row.name,
            domain=row.domain,
            memory_bytes=row.memory_bytes,
            reserve_bytes=row.reserve_bytes,
            provisioned_bytes=row.booked_bytes,
            idle_huge_bytes=idle_huge.get(row.id, 0),
            failover_bytes=reserved.get(row.id, 0),
            busy_level=busy.get(row.id, 0),
            firmwares=_TEXT_LIST.decode(row.firmwares),
            unschedulable=unschedulable.get(row.id),
            unreachable_ms=-1
            if row.unreachable_since_ms is None or row.id == local_node
            else db.log_time_ms - row.unreachable_since_ms,
            report_age_ms=0 if row.id == local_node else db.log_time_ms - row.reported_at_ms,
            pool=pools.get(row.id),
            group_members=group_members.get(row.id, no_members),
        )
        for row in rows
    )


def _cordon_reason(row: Cordon) -> PlacementMessage:
    if row.holder == "shutdown":
        return PlacementMessage("shutting-down")
    code = {"maintenance": "maintenance", "drain": "drained"}.get(row.holder, "cordoned")
    return PlacementMessage(f"{code}-why", {"why": row.reason}) if row.reason else PlacementMessage(code)


def _placement_error(result: PlacementResult) -> Problem:
    candidates = tuple(candidate for candidate in result.candidates if candidate.code != "elsewhere")
    if not candidates:
        return Conflict("no-other-node", phrase("the cluster has no other node for VMs"))
    code, detail = main_reason(candidates), explain(candidates)
    match code:
        case "pool-unknown":
            return Unavailable("pool-unknown", detail, retry_after_s=2)
        case "pool-faulty":
            return HostError("pool-faulty", detail)
        case "memory-short" if any(candidate.message_code == "memory-reserved" for candidate in candidates):
            return ResourceExhausted(code, detail, hint=RESERVE_HINT)
        case "memory-short" | "numa-node-full" | "host-device-short" | "pool-full":
            return ResourceExhausted(code, detail)
        case "cpu-incompatible" if any(candidate.message_code == "cpu-unknown" for candidate in candidates):
            return Unavailable("cpu-incompatible", detail, retry_after_s=2)
        case "cpu-incompatible":
            hint = phrase(
                "choose a model that all nodes offer (girginosvm node list --cpu-models); a guest gets it with a reboot"
            )
            if any(candidate.message_code == "cpu-features" for candidate in candidates):
                hint = phrase(
                    "{hint}; if the guest does not use these features, an administrator can override the check with "
                    "`vm migrate --ignore-cpu-features`, or for all VMs with `cluster cpu-model set --ignore-feature`",
                    hint=hint,
                )
            return Conflict(code, detail, hint=hint)
        case _:
            return Conflict(code, detail)
