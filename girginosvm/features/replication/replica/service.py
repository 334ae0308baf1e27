"""What other features use of replicated disks: where they are, and the end of their replication."""

from __future__ import annotations

from typing import Final

from girginosvm.core.errors import Conflict, NotFound, ResourceExhausted, SafetyCheckFailed, Unavailable
from girginosvm.core.storage.disks import DRBD_PREFIX
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.replica.failures import BOOT_WAIT
from girginosvm.features.shared.needed_copies import needed_copy_error, needed_node
from girginosvm.features.shared.vm_view import VmView
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# These are the ports that the manual names. Each replicated VM needs one on its nodes.
PORTS: Final = range(7789, 7989)
SECRET_BYTES: Final = 24  # DRBD takes at most 63 characters
_FIRST_MINOR: Final = 1000
_NOT_ARRIVED, _TAKEN_OVER = 0, 2  # kinds of leftovers


def device_path(minor: int) -> str:
    """Return the path of a replicated disk's block device, which QEMU uses on every node."""
    return f"{DRBD_PREFIX}{minor}"


def device_paths(db: Reader | Tx, vm: str) -> dict[int, str]:
    """The devices of a VM's replicated disks by number. Empty if it has none, or if they are being removed."""
    rows = db.all(
        "SELECT n, minor FROM replica_disk WHERE vm = ? AND EXISTS (SELECT 1 FROM replica r WHERE r.vm = ? "
        "AND removing = 0) ORDER BY n",
        (vm, vm),
    )
    return {row["n"]: device_path(row["minor"]) for row in rows}


def uses_replicas(db: Reader | Tx, vm: str) -> bool:
    """Return whether a VM runs from replicated disks. While those are prepared or removed, it uses other disks."""
    devices = device_paths(db, vm)
    disks = db.all("SELECT n, path FROM vm_disk WHERE vm = ? ORDER BY n", (vm,)) if devices else []
    return any(devices.get(disk["n"]) == disk["path"] for disk in disks)


def replica_nodes(db: Reader | Tx, vm: str) -> tuple[str, ...]:
    """The nodes with a copy of the VM's disks."""
    rows = db.column("SELECT node FROM replica WHERE vm = ? AND removing = 0 ORDER BY number", (vm,))
    return tuple(rows)


def replica_names(db: Reader | Tx, vm: str) -> str:
    """The names of the nodes with a copy, for messages."""
    return " and ".join(nodes.node_name(db, node) for node in replica_nodes(db, vm))


def names_of_vms_with_copy(db: Reader | Tx, node: str) -> tuple[str, ...]:
    """The names of the VMs of which a node has a copy, on whichever node they run."""
    rows = db.column(
        "SELECT s.name FROM replica JOIN replica_set s ON s.vm = replica.vm WHERE node = ? AND port > 0 "
        "ORDER BY s.name, s.vm",
        (node,),
    )
    return tuple(rows)


def names_of_separated_vms(reader: Reader, node: str) -> tuple[str, ...]:
    """The names of the VMs of which a node has a copy that is not connected to an equal one."""
    rows = reader.column(
        "SELECT s.name FROM replica r JOIN replica_set s ON s.vm = r.vm LEFT JOIN replica_found f ON f.vm = r.vm "
        "AND f.node = r.node WHERE r.node = ? AND removing = 0 AND (ifnull(f.disk, '') <> 'up-to-date' "
        "OR f.connection <> 'connected') AND port > 0 ORDER BY s.name, s.vm",
        (node,),
    )
    return tuple(rows)


def has_copy(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a node has a copy of a VM's disks, also one that it has to remove."""
    return db.one("SELECT 1 FROM replica WHERE vm = ? AND node = ?", (vm, node)) is not None


def is_copy_down(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a node has reported that it cannot bring its copy up: it has neither disk nor connection."""
    sql = (
        "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND is_primary = 0 AND disk = 'missing' "
        "AND connection <> 'connected'"
    )
    return db.one(sql, (vm, node)) is not None and not protections.is_without_copies(db, vm)


def other_node(db: Reader | Tx, vm: str, node: str) -> str:
    """Return the node that has the other copy of a VM's disks, or an empty text."""
    return next((other for other in replica_nodes(db, vm) if other != node), "")


def is_detached(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a copy has had an error, and has not caught up since."""
    return db.one("SELECT 1 FROM replica WHERE vm = ? AND node = ? AND detached = 1", (vm, node)) is not None


def waits_for_other_copy(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a node does not use its copy without the other one: after an error, or just after its boot."""
    sql = "SELECT 1 FROM replica_found WHERE vm = ? AND node = ? AND problem_code = ?"
    return is_detached(db, vm, node) or db.one(sql, (vm, node, BOOT_WAIT)) is not None


def lacks_writes(db: Reader | Tx, vm: str, standby: str) -> bool:
    """Return whether the standby node's copy is known to have missed writes: it was away, or has had an error."""
    wrote_alone = db.one("SELECT 1 FROM replica_set WHERE vm = ? AND wrote_alone = 1", (vm,)) is not None
    return (wrote_alone and not protections.is_protected(db, vm)) or is_detached(db, vm, standby)


@since(level=3)
def require_current_own_copy(db: Reader | Tx, row: VmView) -> None:
    """Raise SafetyCheckFailed ``replica-needed`` if a VM depends on the copy of its standby node."""
    if standby := needed_node(db, row.id):
        raise needed_copy_error(row.name, nodes.node_name(db, row.node), nodes.node_name(db, standby))


@since(level=4)
def require_no_split_after_error(db: Reader | Tx, row: VmView) -> None:
    """Raise SafetyCheckFailed ``replica-needed`` if a VM waits for its other copy, which DRBD refuses to connect.

    Its own copy is repaired, but cannot catch up, so the usual advice to wait would not help.
    """
    sql = (
        "SELECT 1 FROM replica_found own JOIN replica_found other USING (vm) WHERE vm = ? AND own.node = ? "
        "AND other.node = ? AND own.disk = 'consistent' AND other.disk <> 'missing' "
        "AND 'off' IN (own.connection, other.connection)"
    )
    standby = needed_node(db, row.id)
    if not db.one(sql, (row.id, row.node, standby)):
        return
    name = nodes.node_name(db, standby)
    hint = phrase(
        "DRBD keeps the copies apart; to give up all writes that only {standby} has: "
        "girginosvm ha repair {name} --discard {standby} --force",
        name=row.name,
        standby=name,
    )
    cause = needed_copy_error(row.name, nodes.node_name(db, row.node), name).cause
    raise SafetyCheckFailed("replica-needed", cause, hint=hint)


def record_lone_writes(tx: Tx, vm: str) -> None:
    """Record that the VM's node writes without the other copy, which `vm recover --from-replica` has to know."""
    tx.execute("UPDATE replica_set SET wrote_alone = 1 WHERE vm = ? AND port > 0", (vm,))


@since(level=5, before=lambda db, vm, node: False)
def has_abandoned_guest(db: Reader | Tx, vm: str, node: str) -> bool:
    """Return whether a node has yet to remove a guest that will never continue, and the VM is or may come there.

    Such a node may still be DRBD's primary, as the target of a migration is, while the other node writes.
    """
    sql = "SELECT 1 FROM vm_leftover l JOIN vm ON vm.id = l.vm WHERE l.vm = ? AND l.node = ? AND l.moved = "
    is_left = db.one(f"{sql} iif(vm.node = l.node, {_TAKEN_OVER}, {_NOT_ARRIVED})", (vm, node)) is not None
    return is_left and uses_replicas(db, vm)


def discard_copy(tx: Tx, vm: str, node: str, *, has_last_write: bool = False) -> None:
    """Connect the copies again, and overwrite the one on ``node`` where they differ.

    With an empty ``node`` neither copy is overwritten. ``has_last_write``: the guest has written on ``node`` until now,
    and the other host may have the last write only in a cache.
    """
    _note_last_write(tx, vm, node if has_last_write else "")
    tx.execute("UPDATE replica_set SET attempt = attempt + 1, discards = ? WHERE vm = ? AND port > 0", (node, vm))


@since(level=5)
def _note_last_write(tx: Tx, vm: str, node: str) -> None:
    forget_last_write(tx, vm)
    if node and uses_replicas(tx, vm) and has_copy(tx, vm, node):
        tx.insert("replica_last_write", vm=vm, node=node)


def forget_last_write(tx: Tx, vm: str) -> None:
    """Record that the VM's node has the last write of its former node on its own disk."""
    tx.execute("DELETE FROM replica_last_write WHERE vm = ?", (vm,))


def reconnect(tx: Tx, vm: str) -> int:
    """Attach and connect the copies of a VM again, or of all VMs if ``vm`` is empty. Returns the number of VMs."""
    _request_attach(tx, vm)
    return tx.execute("UPDATE replica_set SET attempt = attempt + 1 WHERE ? IN ('', vm) AND port > 0", (vm,))


@since(level=3)
def _request_attach(tx: Tx, vm: str) -> None:
    tx.execute("UPDATE replica SET attach_requested = 1 WHERE ? IN ('', vm) AND detached = 1", (vm,))


def force_primary(tx: Tx, vm: str, node: str) -> None:
    """Allow ``node`` to use its copy once, although it may lack writes. An empty ``node`` withdraws that."""
    tx.execute("UPDATE replica_set SET forced = ? WHERE vm = ?", (node, vm))


def forget_discards(tx: Tx) -> None:
    """Forget for all VMs which copy may be overwritten."""
    tx.execute("UPDATE replica_set SET discards = ''")


def remove_replicas(tx: Tx, vm: str) -> None:
    """Let all nodes delete their copies of a VM's disks."""
    release_replaced_copies(tx, vm)
    tx.execute("UPDATE replica SET removing = 1 WHERE vm = ?", (vm,))
    _fail_new_copy(tx, vm)


@since(level=3)
def release_replaced_copies(tx: Tx, vm: str) -> None:
    """Let the nodes delete the replaced copies that they keep. One that may have writes of its own is retained."""
    for node in tx.column("SELECT node FROM replica_replaced WHERE vm = ? AND waits ORDER BY node", (vm,)):
        copy = (vm, node)
        tx.execute("UPDATE replica_replaced SET waits = 0 WHERE vm = ? AND node = ?", copy)
        tx.execute("UPDATE replica_set SET discards = '' WHERE vm = ? AND discards = ?", copy)
        if tx.one("SELECT 1 FROM replica_diverged WHERE vm = ? AND node = ?", copy):
            name = tx.value("SELECT name FROM replica_set WHERE vm = ?", (vm,))
            text = event_text("vm.old-copy-retained", name=name, node=nodes.node_name(tx, node))
            tx.event("vm.old-copy-retained", "vm", vm, text)
        else:
            tx.execute("UPDATE replica SET keeps = 0 WHERE vm = ? AND node = ?", copy)


@since(level=3)
def _fail_new_copy(tx: Tx, vm: str) -> None:
    """Fail the operation that waits for a new second copy to become complete."""
    problem = phrase("the replication of its disks was ended")
    operations.overtake(tx, f"{vm} copy", problem.text, problem)


def end_replication(tx: Tx, vm: str, node: str) -> None:
    """Remove the copies of a VM that has changed to ordinary disks on ``node``."""
    _keep_standby_copy(tx, vm, node)
    remove_replicas(tx, vm)


@since(level=4)
def _keep_standby_copy(tx: Tx, vm: str, node: str) -> None:
    """Keep the other copy until ``node`` has confirmed that its own has not failed: the new disks share its pool.

    A new copy whose volumes may not exist yet is not kept.
    """
    tx.execute(
        "UPDATE replica SET keeps = 1, undecided = 1 WHERE vm = ?1 AND node <> ?2 AND removing = 0 "
        "AND (created OR node NOT IN (SELECT node FROM replica_incomplete WHERE vm = ?1))",
        (vm, node),
    )


def release_deleted_vm(tx: Tx, vm: str, node: str, *, keeps_disks: bool) -> None:
    """Remove the copies of a VM that is deleted. With ``keeps_disks``, the copy on ``node`` becomes a retained disk."""
    if keeps_disks:
        tx.execute("UPDATE replica SET keeps = 1 WHERE vm = ? AND node = ? AND removing = 0", (vm, node))
        _keep_other_copy(tx, vm, node)
    remove_replicas(tx, vm)


@since(level=3)
def _keep_other_copy(tx: Tx, vm: str, node: str) -> None:
    """Keep the other copy until ``node`` has confirmed that its own has all data. Its last report may be too old.

    A replaced copy that is still kept is retained in any case.
    """
    tx.execute("UPDATE replica_replaced SET waits = 0 WHERE vm = ?", (vm,))
    tx.execute("UPDATE replica SET keeps = 1, undecided = 1 WHERE vm = ? AND node <> ? AND removing = 0", (vm, node))


def rename(tx: Tx, vm: str, name: str) -> None:
    """Record the new name of a VM. Its replicas keep the name, since they may outlast the VM."""
    tx.execute("UPDATE replica_set SET name = ? WHERE vm = ?", (name, vm))


def require_replicas(tx: Tx, row: VmView) -> None:
    """Raise NotFound ``not-replicated`` unless a VM runs from replicated disks."""
    if not uses_replicas(tx, row.id):
        hint = f"girginosvm vm recover --failover {row.name}" if protections.has_shared_standby(tx, row.id) else ""
        raise NotFound("not-replicated", phrase("the disks of VM {name} are not replicated", name=row.name), hint=hint)


def require_no_replicas(tx: Tx, row: VmView) -> None:
    """Raise an error when a VM has replicated disks, or still had them a moment ago."""
    if replica_nodes(tx, row.id):
        detail = phrase(
            "the disks of VM {name} are already replicated on {names}", name=row.name, names=replica_names(tx, row.id)
        )
        raise Conflict("replica-exists", detail)
    if left := tx.one("SELECT node FROM replica WHERE vm = ? ORDER BY node LIMIT 1", (row.id,)):
        detail = phrase(
            "node {node} is still deleting an earlier copy of VM {name}",
            node=nodes.node_name(tx, left["node"]),
            name=row.name,
        )
        raise Unavailable("replica-leftover", detail, retry_after_s=5)


def require_local_disks(tx: Tx, row: VmView, what: Message | str) -> None:
    """Raise Conflict ``replica-exists`` if the disks of a VM are replicated.

    ``what`` completes "the VM cannot ..." in the error.
    """
    if replica_nodes(tx, row.id):
        hint = phrase("end the replication for this: girginosvm ha unprotect {name}", name=row.name)
        raise Conflict(
            "replica-exists",
            phrase("VM {name} cannot {what} while its disks are replicated", name=row.name, what=what),
            hint=hint,
        )


def free_port(tx: Tx, first: str, second: str) -> int:
    """Return a port that no replicated VM uses on these two nodes. Raises ResourceExhausted if there is none."""
    rows = tx.all(
        "SELECT port FROM replica_set JOIN replica USING (vm) WHERE node IN (?, ?) ORDER BY vm, node", (first, second)
    )
    # A replaced copy may still listen on its port, and the VM's node may go back to it.
    earlier = tx.column(
        "SELECT port FROM replica_replaced o JOIN replica r ON r.vm = o.vm WHERE r.node IN (?, ?) "
        "ORDER BY o.vm, o.node, r.node",
        (first, second),
    )
    waiting = tx.column("SELECT port FROM waiting_copy WHERE node IN (?, ?) ORDER BY vm, node", (first, second))
    used = {*(row["port"] for row in rows), *earlier, *waiting}
    port = next((port for port in PORTS if port not in used), 0)
    if not port:
        names = phrase(
            "{node} and {other_node}", node=nodes.node_name(tx, first), other_node=nodes.node_name(tx, second)
        )
        detail = phrase("all {count} ports for replicated disks are in use on {names}", count=len(PORTS), names=names)
        raise ResourceExhausted("replica-ports", detail, hint=phrase("choose another node with --node"))
    return port


def free_minor(tx: Tx) -> int:
    """Return the lowest free minor number for a DRBD device.

    A disk has the same number on every node, so that the VM can run on each. After a restore of the center, hosts use
    numbers that the database does not know.
    """
    first = tx.value("SELECT max(first_minor) FROM cluster_restore WHERE confirmed_at_ms = 0") or _FIRST_MINOR
    row = tx.all(
        "WITH used AS (SELECT minor FROM replica_disk UNION ALL SELECT minor FROM disk_change UNION ALL "
        "SELECT value ->> 'minor' FROM waiting_copy, json_each(copy, '$.disks')) "
        "SELECT minor + 1 AS minor FROM (SELECT ?1 AS minor UNION ALL SELECT minor FROM used WHERE minor > ?1) "
        "WHERE minor + 1 NOT IN (SELECT minor FROM used) ORDER BY minor LIMIT 1",
        (first - 1,),
    )[0]
    return int(row["minor"])
