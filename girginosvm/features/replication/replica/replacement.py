"""Replaces the copy on a VM's standby node by a new one on another node, and keeps the old one as long as it may help.

The new copy gets another secret and port, so the old one cannot connect, also if its node has an old database. The old
one is deleted when both present copies are equal. Until then it can be restored: if the VM's own copy fails before its
node has let go of the old one, and if the new one never becomes complete.
"""

from __future__ import annotations

import msgspec

from girginosvm.core.errors import Conflict, Unavailable
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica import legacy
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.replica.disks import disks_of, request_iso
from girginosvm.features.replication.replica.records import ObservedCopy
from girginosvm.features.shared.vm_view import VmView
from girginosvm.features.storage.pool.records import find_retained_disk_at
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database, Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


class _Vm(Record, frozen=True, kw_only=True):
    id: str
    name: str
    node: str
    vcpu: int
    memory_bytes: int


def replaced_nodes(db: Database, vm: str) -> list[str]:
    """Return the nodes that still have a replaced copy of a VM's disks."""
    return db.column("SELECT node FROM replica_replaced WHERE vm = ? ORDER BY node", (vm,))


def is_reported(db: Database, vm: str, node: str) -> bool:
    """Return whether a node's reports on its copy count: it is a present one, or a replaced one that is kept."""
    sql = "SELECT ifnull(waits, removing = 0) FROM replica LEFT JOIN replica_replaced USING (vm, node) "
    return bool(db.value(sql + "WHERE vm = ? AND node = ?", (vm, node)))


def restorable_node(db: Database, vm: str) -> str:
    """Return the node whose replaced copy was complete and is still kept, or an empty text.

    Once the VM has moved to the new copy, the two have the same number in DRBD, and cannot be a pair.
    """
    sql = (
        "SELECT node FROM replica_replaced JOIN replica USING (vm, node) WHERE vm = ? AND waits AND created "
        "AND node NOT IN (SELECT node FROM replica_incomplete WHERE vm = replica.vm) "
        "AND number NOT IN (SELECT own.number FROM replica own JOIN vm v ON v.id = own.vm AND v.node = own.node "
        "WHERE own.vm = replica.vm) ORDER BY node"
    )
    return db.value(sql, (vm,)) or ""


def fallback_node(db: Reader | Tx, vm: VmView) -> str:
    """Return the node whose replaced copy is the only complete one besides the VM's own, or an empty text."""
    standby = replicas.other_node(db, vm.id, vm.node)
    is_incomplete = db.one("SELECT 1 FROM replica_incomplete WHERE vm = ? AND node = ?", (vm.id, standby))
    found = _last_report(db, vm.id, standby)
    has_data = found is not None and found.disk not in ("inconsistent", "missing")
    return restorable_node(db, vm.id) if not standby or (is_incomplete and not has_data) else ""


def _last_report(db: Database, vm: str, node: str) -> ObservedCopy | None:
    return db.load_one(ObservedCopy, "SELECT * FROM replica_found WHERE vm = ? AND node = ?", (vm, node))


def require_usable_source(db: Reader | Tx, vm: VmView) -> None:
    """Raise an error unless the VM's node is reachable, and uses a copy with all data that it can send."""
    replicas.require_current_own_copy(db, vm)
    node = nodes.node_name(db, vm.node)
    if db.one("SELECT 1 FROM node_away WHERE node = ?", (vm.node,)):
        detail = phrase("cannot replace a copy of VM {name}: its node {node} is unreachable", name=vm.name, node=node)
        raise Conflict("node-unheard", detail)
    own = _last_report(db, vm.id, vm.node)
    is_ready = own is not None and own.is_primary and own.disk == "up-to-date" and not own.problem_code
    if not is_ready or (own and own.peer != replicas.other_node(db, vm.id, vm.node)):
        detail = phrase(
            "cannot replace a copy of VM {name} yet: the one on its node {node} is not ready", name=vm.name, node=node
        )
        raise Unavailable("replica-not-ready", detail, hint="girginosvm ha status --replicas", retry_after_s=5)


@since(level=3, before=legacy.replace_standby)
def replace_standby(tx: Tx, vm: VmView, second: str, *, secret: str) -> None:
    """Give a VM a new copy on the node ``second``, in place of that of its standby node, if it has one."""
    _require_free_paths(tx, vm, second)
    own_number = tx.value("SELECT number FROM replica WHERE vm = ? AND node = ?", (vm.id, vm.node))
    port = replicas.free_port(tx, vm.node, second)
    protections.end_protection(tx, vm.id)
    _retire_standby(tx, vm)
    tx.execute("UPDATE replica_set SET port = ?, secret = ? WHERE vm = ?", (port, secret, vm.id))
    copy = (vm.id, second)
    if tx.one("SELECT 1 FROM replica WHERE vm = ? AND node = ?", copy):
        _renew(tx, vm, second)
        tx.execute("UPDATE replica SET number = 1 - ? WHERE vm = ? AND node = ?", (own_number, *copy))
    else:
        tx.insert("replica", vm=vm.id, node=second, number=1 - own_number, removing=0, keeps=0, booked=1)
    tx.execute("INSERT INTO replica_incomplete VALUES (?, ?) ON CONFLICT DO NOTHING", copy)
    request_iso(tx, *copy)
    clear_text.note_standby_copy(tx, *copy)


def _require_free_paths(tx: Tx, vm: VmView, node: str) -> None:
    """A copy has the same paths on each node. A host that has joined again may have its old one as retained disks."""
    for disk in disks_of(tx, vm.id):
        if find_retained_disk_at(tx, node, disk.backing):
            detail = phrase(
                "node {node} has an earlier copy of VM {name}, which may have writes that no other one has",
                node=nodes.node_name(tx, node),
                name=vm.name,
            )
            hint = phrase("delete its retained disks first (girginosvm storage disk list), or choose another node")
            raise Conflict("replica-leftover", detail, hint=hint)


def _renew(tx: Tx, vm: VmView, node: str) -> None:
    """Let a node delete its replaced copy, and then begin a new one."""
    copy = (vm.id, node)
    if node not in replaced_nodes(tx, vm.id) or tx.one(
        "SELECT 1 FROM replica_diverged WHERE vm = ? AND node = ?", copy
    ):
        detail = phrase(
            "node {node} has an earlier copy of VM {name}, which may have writes that no other one has",
            node=nodes.node_name(tx, node),
            name=vm.name,
        )
        raise Conflict("replica-leftover", detail, hint=phrase("choose another node with --node"))
    tx.execute("UPDATE replica SET removing = 0, keeps = 0, created = 0, detached = 0 WHERE vm = ? AND node = ?", copy)
    tx.execute("UPDATE replica_replaced SET waits = 0 WHERE vm = ? AND node = ?", copy)
    tx.execute("DELETE FROM replica_found WHERE vm = ? AND node = ?", copy)


def _retire_standby(tx: Tx, vm: VmView) -> None:
    """Take the standby node's copy out of the set. It becomes a retained disk if the VM goes while it is kept."""
    copy = (vm.id, replicas.other_node(tx, vm.id, vm.node))
    if not copy[1]:
        return
    if tx.one("SELECT 1 FROM replica_found WHERE vm = ? AND node IN (?, ?) AND connection = 'off'", (*copy, vm.node)):
        mark_diverged(tx, *copy)
    if tx.one("SELECT 1 FROM replica_set WHERE vm = ? AND discards = ?", copy):
        tx.execute("DELETE FROM replica_diverged WHERE vm = ? AND node = ?", copy)
    tx.execute("UPDATE replica SET removing = 1, keeps = created WHERE vm = ? AND node = ?", copy)
    sizes = msgspec.json.encode({disk.backing: disk.size_bytes for disk in disks_of(tx, vm.id)}).decode()
    tx.execute(
        "INSERT OR REPLACE INTO replica_replaced SELECT vm, ?2, port, secret, 1, ?3 FROM replica_set WHERE vm = ?1",
        (*copy, sizes),
    )


def restore(tx: Tx, vm: VmView, node: str) -> None:
    """Make the replaced copy on ``node`` that of the standby node again. The new one is then the replaced one."""
    protections.end_protection(tx, vm.id)
    _retire_standby(tx, vm)
    _reinstate(tx, vm, node)
    reason = phrase("the VM needs its earlier copy on {node}", node=nodes.node_name(tx, node))
    operations.overtake(tx, f"{vm.id} copy", reason.text, reason)
    text = event_text("vm.old-copy-restored", name=vm.name, node=nodes.node_name(tx, node))
    tx.event("vm.old-copy-restored", "vm", vm.id, text)


def _reinstate(tx: Tx, vm: VmView, node: str) -> None:
    copy = (vm.id, node)
    tx.execute(
        "UPDATE replica_set SET (port, secret) = (SELECT port, secret FROM replica_replaced WHERE vm = ?1 "
        "AND node = ?2) WHERE vm = ?1",
        copy,
    )
    tx.execute("DELETE FROM replica_replaced WHERE vm = ? AND node = ?", copy)
    tx.execute("UPDATE replica SET removing = 0, keeps = 0 WHERE vm = ? AND node = ?", copy)
    request_iso(tx, *copy)


def incomplete_node(db: Database, vm: str) -> str:
    """Return the node whose copy belongs to a VM, and has never been up to date, or an empty text."""
    sql = (
        "SELECT node FROM replica_incomplete JOIN replica USING (vm, node) WHERE vm = ? AND NOT removing ORDER BY node"
    )
    return db.value(sql, (vm,)) or ""


def describe_wait(db: Reader | Tx, vm: str) -> Message | None:
    """Return what the new copy of a VM waits for, as the step of an operation, or None if there is no such copy."""
    target, source = incomplete_node(db, vm), db.value("SELECT node FROM vm WHERE id = ?", (vm,))
    if not (target and source):
        return None
    found, node = _last_report(db, vm, target), nodes.node_name(db, target)
    if found is None:
        return message("step.copy-created", node=node)
    if found.connection == "connected":
        return message("step.copy-sent", node=node, percent=str(found.synced_percent))
    return describe_missing_connection(db, vm, source)


def describe_missing_connection(db: Reader | Tx, vm: str, source: str) -> Message:
    """Return the step of an operation that waits until the copy on the node ``source`` is connected."""
    node = nodes.node_name(db, replicas.other_node(db, vm, source))
    port = str(db.value("SELECT port FROM replica_set WHERE vm = ?", (vm,)))
    return message("step.copy-connects", source=nodes.node_name(db, source), node=node, port=port)


def give_up_new_copy(tx: Tx, vm_id: str, code: str, reason: Message) -> bool:
    """Fail the operation for a new copy, and go back to the old copy if it is still kept. Returns whether it has.

    It does not while the VM's own copy has an error, since the new one may have become complete a moment ago.
    """
    vm, new = tx.load_one(_Vm, "SELECT * FROM vm WHERE id = ?", (vm_id,)), incomplete_node(tx, vm_id)
    if vm is None or new in ("", vm.node) or replicas.is_detached(tx, vm.id, vm.node):
        return False
    old = restorable_node(tx, vm.id)
    operations.finish(tx, f"{vm.id} copy", 1, code=code, problem=reason.text, problem_message=reason)
    protections.end_protection(tx, vm.id)
    _retire_standby(tx, vm)
    tx.execute("DELETE FROM replica_diverged WHERE vm = ? AND node = ?", (vm.id, new))
    # The VM's node may be setting the new copy up, and writing alone. This makes it report what it really does.
    tx.execute("UPDATE replica_found SET peer = ? WHERE vm = ? AND node = ?", (new, vm.id, vm.node))
    replicas.record_lone_writes(tx, vm.id)
    if old:
        _reinstate(tx, vm, old)
        _allow_resync(tx, vm, old)
    text = event_text(
        "vm.new-copy-given-up",
        name=vm.name,
        node=nodes.node_name(tx, new),
        nodes=replicas.replica_names(tx, vm.id),
        why=[reason],
    )
    tx.event("vm.new-copy-given-up", "vm", vm.id, text)
    return True


def _allow_resync(tx: Tx, vm: VmView, old: str) -> None:
    """Let an old copy be overwritten, unless it may have writes of its own or the VM's node cannot vouch for its data.

    DRBD 9 has forgotten that copy to make room for the new one, and now takes the two for a split brain.
    """
    is_in_doubt = tx.one(
        "SELECT 1 FROM replica_diverged WHERE vm = ? AND node = ? UNION ALL SELECT 1 FROM node_away WHERE node = ?",
        (vm.id, old, vm.node),
    )
    replicas.discard_copy(tx, vm.id, "" if is_in_doubt else old)


def release_incomplete_copies(tx: Tx, vm: str, *, peer: str) -> None:
    """Let the nodes delete the replaced copies that were never complete, except the one on ``peer``."""
    for node in tx.column(
        "SELECT node FROM replica_replaced JOIN replica_incomplete USING (vm, node) WHERE vm = ? AND waits "
        "AND node <> ? AND node NOT IN (SELECT node FROM replica_diverged WHERE vm = ?) ORDER BY node",
        (vm, peer, vm),
    ):
        tx.execute("UPDATE replica_replaced SET waits = 0 WHERE vm = ? AND node = ?", (vm, node))
        tx.execute("UPDATE replica SET keeps = 0 WHERE vm = ? AND node = ?", (vm, node))


def restore_if_in_use(tx: Tx, vm: str) -> None:
    """Take a replacement back, since the VM's own copy has failed, unless its node has reported the change as done."""
    row, node = tx.load_one(_Vm, "SELECT * FROM vm WHERE id = ?", (vm,)), restorable_node(tx, vm)
    own = _last_report(tx, vm, row.node) if row else None
    if row and own and node and own.peer == node:
        restore(tx, row, node)


@since(level=3)
def mark_diverged(tx: Tx, vm: str, node: str) -> None:
    """Record that a copy may have writes which the VM's own one lacks. If it is replaced, it is retained."""
    tx.execute("INSERT INTO replica_diverged VALUES (?, ?) ON CONFLICT DO NOTHING", (vm, node))


def record_equal_copies(tx: Tx, vm: str) -> None:
    """Record that both present copies of a VM are up to date and connected, so that no replaced one is needed."""
    present = "vm = ?1 AND node IN (SELECT node FROM replica WHERE vm = ?1 AND removing = 0)"
    tx.execute(f"DELETE FROM replica_incomplete WHERE {present}", (vm,))
    tx.execute(f"DELETE FROM replica_diverged WHERE {present}", (vm,))
    replicas.release_replaced_copies(tx, vm)


def replace_after_s(db: Database) -> int:
    """Return how long a standby node may be unreachable until its copies are replaced; 0: for ever."""
    return int(db.value("SELECT after_s FROM replacement_policy WHERE id = 1") or 0)


def set_replace_after(tx: Tx, seconds: int) -> None:
    """Set how long a standby node may be unreachable until its copies are replaced; 0: for ever."""
    tx.execute("UPDATE replacement_policy SET after_s = ?", (seconds,))
