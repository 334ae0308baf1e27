"""What other features use of the protection of VMs: their standby nodes, and whether those may take them over.

Only this module knows where that is stored, which is in the tables of replicated disks. Queries of other features join
the subqueries below. Each of these reads one table, so that SQLite uses its indexes.
"""

from __future__ import annotations

from typing import Final

from girginosvm.core.texts.messages import event_text
from girginosvm.features.cluster.membership.votes import count_votes
from girginosvm.features.cluster.node import service as nodes
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# A VM is *prepared* from the request of `ha protect` on, also while it has lost its standby node.
PREPARED_VMS: Final = "SELECT vm FROM replica_set"
# Those on shared pools. They have no copies, and so no port.
SHARED_VMS: Final = "SELECT vm FROM replica_set WHERE port = 0"
# A row for each prepared VM. ``secret`` is encrypted, and signs its leases.
PROTECTIONS: Final = "(SELECT vm, name, secret, protected, epoch FROM replica_set)"
# The nodes of each prepared VM: its own one and its standby node.
NODES: Final = "(SELECT vm, node, number FROM replica WHERE removing = 0)"
# The same with the nodes that have lost their part, and have yet to clean up.
ALL_NODES: Final = "(SELECT vm, node, removing AS is_leaving FROM replica)"
# What each of these nodes has last reported about the VM's disks, in the terms of ``ObservedFence``.
REPORTS: Final = """(SELECT vm, node, disk, connection = 'connected' AS is_connected, is_primary AS may_write,
  problem_code, problem FROM replica_found)"""

# The tables that a reconciler has to watch for each of these.
PROTECTION_TABLES: Final = ("replica_set",)
NODE_TABLES: Final = ("replica",)
REPORT_TABLES: Final = ("replica_found",)


class Protection(Record, frozen=True, kw_only=True):
    """Whether the standby node may take a prepared VM over. ``epoch`` rises whenever that is set or cleared."""

    vm: str
    name: str
    protected: bool
    epoch: int


def find_protection(db: Database, vm: str) -> Protection | None:
    """Return the protection of a VM, or None if it is not prepared."""
    return db.load_one(Protection, f"SELECT * FROM {PROTECTIONS} WHERE vm = ?", (vm,))


def is_protected(db: Database, vm: str) -> bool:
    """Return whether the standby node may take a VM over."""
    protection = find_protection(db, vm)
    return protection is not None and protection.protected


@since(level=5, before=lambda db, vm: False)
def can_migrate_protected(db: Reader | Tx, vm: str) -> bool:
    """Return whether the guest of a VM is on its way to another node, which need not end the protection.

    The guest that arrives is paused until the log has moved the VM, and a takeover discards it.
    """
    sql = "SELECT 1 FROM vm_migration WHERE vm = ? AND source <> target AND NOT is_offline"
    return db.one(f"{sql} AND vm NOT IN (SELECT vm FROM vm_handover)", (vm,)) is not None


def is_without_copies(db: Database, vm: str) -> bool:
    """Return whether a VM is prepared on shared pools, or was, and a node has yet to clean up."""
    return db.one(f"{SHARED_VMS} AND vm = ?", (vm,)) is not None


def has_shared_standby(db: Database, vm: str) -> bool:
    """Return whether a VM is prepared on shared pools, so that any node can be its standby node."""
    return is_without_copies(db, vm) and bool(nodes_of(db, vm))


def nodes_of(db: Database, vm: str) -> tuple[str, ...]:
    """Return the node and the standby node of a prepared VM, in an order that a move does not change."""
    return tuple(db.column(f"SELECT node FROM {NODES} WHERE vm = ? ORDER BY number", (vm,)))


def standby_node(db: Database, vm: str, own_node: str) -> str:
    """Return the standby node of a VM that is on ``own_node``, or an empty text."""
    return next((node for node in nodes_of(db, vm) if node != own_node), "")


def other_nodes(db: Database, vm: str, own_node: str) -> list[str]:
    """Return the standby node of a VM that is on ``own_node``, and the former ones that have yet to clean up."""
    return db.column(f"SELECT node FROM {ALL_NODES} WHERE vm = ? AND node <> ? ORDER BY node", (vm, own_node))


def protected_by(db: Database, standby: str) -> dict[str, str]:
    """Return, by ID, the node of each protected VM that ``standby`` would take over."""
    return db.mapping(
        f"SELECT vm.id, vm.node FROM {NODES} r JOIN {PROTECTIONS} s ON s.vm = r.vm JOIN vm ON vm.id = r.vm "
        "WHERE r.node = ? AND vm.node <> r.node AND s.protected ORDER BY vm.id",
        (standby,),
    )


def lacks_disks(db: Database, vm: str, node: str) -> bool:
    """Return whether a node has reported that it cannot use the disks of a prepared VM."""
    return db.one(f"SELECT 1 FROM {REPORTS} WHERE vm = ? AND node = ? AND disk = 'missing'", (vm, node)) is not None


def absent_voters(db: Reader | Tx, vm: str) -> str:
    """Return the names of the voting nodes whose absence has ended the protection of a VM, or an empty text."""
    return db.value("SELECT absent_voters FROM replica_set WHERE vm = ? AND NOT protected", (vm,)) or ""


def begin_protection(tx: Tx, protection: Protection) -> None:
    """Allow a failover."""
    tx.execute("UPDATE replica_set SET protected = 1, epoch = epoch + 1 WHERE vm = ?", (protection.vm,))
    tx.event("vm.protected", "vm", protection.vm, event_text("vm.protected", name=protection.name))


def end_protection(tx: Tx, vm: str) -> None:
    """Forbid a failover until the VM's node has checked everything again."""
    if row := tx.one("SELECT name FROM replica_set WHERE vm = ? AND protected = 1", (vm,)):
        tx.event("vm.unprotected", "vm", vm, event_text("vm.unprotected", name=row["name"]))
    tx.execute("UPDATE replica_set SET protected = 0, epoch = epoch + 1 WHERE vm = ?", (vm,))
    _record_absent_voters(tx, vm)


@since(level=3)
def _record_absent_voters(tx: Tx, vm: str) -> None:
    """Keep the names of the voters that the protection lacks. They are back by the time that a failover is held."""
    votes = count_votes(tx)
    names = () if votes.has_spare else sorted(nodes.node_name(tx, member) for member in votes.absent)
    tx.execute("UPDATE replica_set SET absent_voters = ? WHERE vm = ?", (", ".join(names), vm))


@since(level=5)
def raise_epoch(tx: Tx, vm: str) -> None:
    """Let a protection begin anew without a gap, so that what was measured or proposed before has no effect."""
    tx.execute("UPDATE replica_set SET epoch = epoch + 1 WHERE vm = ? AND protected", (vm,))


def end_all_protections(tx: Tx) -> None:
    """Forbid the failover of all VMs, without an event for each."""
    tx.execute("UPDATE replica_set SET protected = 0, epoch = epoch + 1")


def forget_protection(tx: Tx, vm: str) -> None:
    """Drop the protection that a VM has had in the cluster from which it comes."""
    tx.execute("UPDATE replica_set SET protected = 0 WHERE vm = ?", (vm,))
