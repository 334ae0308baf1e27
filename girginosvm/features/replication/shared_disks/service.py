"""What other features use of disks on shared pools: their fence, and the standby node of their VM."""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.safeguard.service import is_safeguard_on
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import without_copies
from girginosvm.features.replication.replica.disks import request_iso
from girginosvm.features.replication.shared_disks.records import has_only_fenced_disks, pools_of
from girginosvm.features.shared.vm_view import VmView
from girginosvm.features.storage.shared_pool.records import shared_pools_of
from girginosvm.features.storage.shared_pool.service import fence_obstacle, manual_failover_reason
from girginosvm.state.records import Database
from girginosvm.state.sqlite import Row
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_IN_CLAIMED_POOLS: Final = "node = ? AND pool IN (SELECT pool FROM shared_pool WHERE is_claimed)"
_UNKNOWN_HOST: Final = "lost"  # in place of the ID of a node


def fence_node_clients(tx: Tx, vm: str, node: str) -> None:
    """Take the disks of a VM on shared pools from a node. No other node uses them before that has had its effect.

    On a LUN, the node loses the whole pool until it is admitted again. Call it before the VM gets its next generation.
    """
    for pool in pools_of(tx, vm):
        if pool.kind.fence == "lock":
            tx.execute(
                "INSERT OR REPLACE INTO disk_client (vm, pool, address, node, state, generation, since_ms) "
                "SELECT id, ?2, ?3, ?3, 'fencing', generation, ?4 FROM vm WHERE id = ?1",
                (vm, pool.id, node, tx.log_time_ms),
            )
        else:
            _begin_fence(tx, "vm IN (?, '') AND pool = ? AND node = ?", vm, pool.id, node)


def fence_other_nodes(tx: Tx, vm: str) -> None:
    """Fence each client of a VM that may still exist on a node which neither has the VM nor is getting it."""
    _begin_fence(
        tx,
        "vm = ?2 AND NOT has_ended AND node NOT IN (SELECT node FROM vm WHERE id = ?2 "
        "UNION SELECT target FROM vm_migration WHERE vm = ?2)",
        vm,
    )


def fence_removed_node(tx: Tx, node: str) -> None:
    """Fence all clients of a node that leaves the cluster. Their rows stay, since their end may never be known.

    Before a pool is claimed, hosts may still return with their running VMs.
    """
    _begin_fence(tx, _IN_CLAIMED_POOLS, node)


def unfenced_lost_nodes(db: Database) -> list[str]:
    """Return the nodes with open clients that have not returned between a restore or recovery and a pool's claim."""
    node, lost, clients = "", [], f"SELECT 1 FROM disk_client WHERE +state = 'open' AND {_IN_CLAIMED_POOLS} LIMIT 1"
    while node := db.value("SELECT min(node) FROM disk_client WHERE node > ?", (node,)):
        is_known = db.one("SELECT 1 FROM node WHERE id = ?", (node,)) or _is_joining(db, node)
        if not is_known and db.one(clients, (node,)):
            lost.append(node)
    return lost


@since(level=5, before=lambda *_: False)
def _is_joining(db: Database, node: str) -> bool:
    """A host that returns has its clients from its admission on, and its row as a node only with its first report."""
    return db.one("SELECT 1 FROM member WHERE id = ?", (node,)) is not None


def fence_lost_nodes(tx: Tx) -> None:
    """Fence the clients of those nodes."""
    for node in unfenced_lost_nodes(tx):
        fence_removed_node(tx, node)


def _begin_fence(tx: Tx, condition: str, *params: str) -> None:
    sql = f"UPDATE disk_client SET state = 'fencing', since_ms = ? WHERE +state = 'open' AND {condition}"
    tx.execute(sql, (tx.log_time_ms, *params))


def note_end_of_guest(tx: Tx, vm: str, node: str) -> None:
    """Record that a node has seen the end of its QEMU for a VM, whose clients then need no fence."""
    tx.execute("UPDATE disk_client SET has_ended = 1 WHERE vm = ? AND node = ? AND +state = 'open'", (vm, node))


def store_brought_client(tx: Tx, row: Row) -> None:
    """Store a client of a VM that joins the cluster with its node. One that was fenced here stays fenced."""
    tx.execute(
        "INSERT INTO disk_client (vm, pool, address, node, state, since_ms) SELECT id, ?, ?, node, 'open', ? FROM vm "
        "WHERE id = ? ON CONFLICT DO UPDATE SET node = excluded.node",
        (row["pool"], row["address"], tx.log_time_ms, row["vm"]),
    )


def return_to_host(tx: Tx, former: str, node: str) -> None:
    """Give the clients of a host to its new node, which can see their end."""
    tx.execute("UPDATE disk_client SET node = ? WHERE node = ?", (node, former))


def disown_clients(tx: Tx, node: str) -> None:
    """Treat the clients that a node has got from an archive as those of a lost host. Its own guests bring theirs."""
    tx.execute("UPDATE disk_client SET node = ? WHERE node = ?", (_UNKNOWN_HOST, node))


def set_standby(tx: Tx, vm: VmView, standby: str) -> None:
    """Give a prepared VM another standby node. It is protected again when it has a lease from that one."""
    protections.end_protection(tx, vm.id)
    without_copies.set_nodes(tx, vm.id, (vm.node, standby))
    request_iso(tx, vm.id, standby)
    tx.event(
        "vm.standby-set", "vm", vm.id, event_text("vm.standby-set", name=vm.name, node=nodes.node_name(tx, standby))
    )


def remember_choice(tx: Tx, vm: str, standby: str) -> None:
    """Record the standby node that a user has named, which is then not replaced because of its failure domain."""
    tx.execute("INSERT OR REPLACE INTO chosen_standby VALUES (?, ?)", (vm, standby))


def record_takeover(tx: Tx, vm: str, *, old: str, new: str) -> None:
    """Fence the old node of a VM. If the VM is prepared, the new node keeps its interfaces closed for now."""
    fence_node_clients(tx, vm, old)
    if protections.has_shared_standby(tx, vm):
        standby = protections.standby_node(tx, vm, old)
        tx.execute("INSERT INTO shared_takeover VALUES (?, '') ON CONFLICT DO NOTHING", (vm,))
        if standby not in ("", new):
            tx.execute("UPDATE shared_takeover SET grantor = ? WHERE vm = ?", (standby, vm))
        without_copies.set_nodes(tx, vm, (old, new))
        without_copies.forget_writer(tx, vm)


def is_taken_over(db: Database, vm: str) -> bool:
    """Return whether the node that has taken a prepared VM over has yet to open its interfaces."""
    return db.one("SELECT 1 FROM shared_takeover WHERE vm = ?", (vm,)) is not None


def awaited_grantor(db: Database, vm: str) -> str:
    """Return the former standby node whose last grant for the old guest of a VM may not have ended, if it is online.

    For one that is unreachable, the user has vouched with `vm recover --failover`.
    """
    sql = (
        f"SELECT grantor FROM shared_takeover t JOIN {protections.ALL_NODES} r ON r.vm = t.vm AND r.node = grantor "
        "WHERE t.vm = ? AND r.is_leaving AND grantor NOT IN (SELECT node FROM node_away)"
    )
    return db.value(sql, (vm,)) or ""


def takeover_obstacle(db: Database, vm: str) -> Message | None:
    """Return why no fence can give the disks of a VM to another node, or None."""
    if not has_only_fenced_disks(db, vm):
        return phrase("it has a disk that only its own node reaches")
    return next(filter(None, (fence_obstacle(db, pool.id) for pool in pools_of(db, vm))), None)


def old_qemu_risk(db: Database, vm: str) -> Message | None:
    """Return why an old guest on the node of a VM could damage its disks on NFS after a failover, or None."""
    node = db.value(
        "SELECT node.name FROM vm CROSS JOIN vm_disk d ON d.vm = vm.id CROSS JOIN pool_old_qemu q "
        "ON q.pool = d.pool AND q.node = vm.node CROSS JOIN node ON node.id = vm.node WHERE vm.id = ? LIMIT 1",
        (vm,),
    )
    if node is None:
        return None
    return phrase(
        "the QEMU of node {node} does not lock the disks of a migrated guest on NFS in time; install QEMU 10 there",
        node=node,
    )


def _costly_fence(db: Database, vm: str) -> Message | None:
    return next(filter(None, map(manual_failover_reason, shared_pools_of(db, vm))), None)


def failover_obstacle(db: Database, vm: str) -> Message | None:
    """Return why the disks of a VM may not go to another node unless a user has made sure that its host is off."""
    return (
        takeover_obstacle(db, vm)
        or _costly_fence(db, vm)
        or (old_qemu_risk(db, vm) if is_safeguard_on(db, "nfs-qemu") else None)
    )
