"""Other features use these functions to request and delete backups of the center."""

from __future__ import annotations

from typing import Final

from girginosvm.core.backup.archives import archive_name
from girginosvm.features.backup.center_backup.records import StoredBackup, select_backups
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.destination.records import find_destination
from girginosvm.features.backup.destination.service import may_write, require_writable
from girginosvm.features.cluster.membership.service import membership_of
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.shared.restore_pause import is_paused, present_line
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

RESOURCE: Final = "backup"
CREATION: Final = 1  # the generations of a backup's operations
DELETION: Final = 2


def request_center_backup(tx: Tx, *, node: str, destination: str = "", policy: str = "", keep: int = 0) -> StoredBackup:
    """Let a member back up the center, to a destination (its ID) or into its own directory.

    When the backup is complete, those of ``policy`` on that destination are deleted except for the newest ``keep``;
    0 keeps all. If it fails, its operation has the reason, and its row is deleted.
    """
    if find_destination(tx, destination):
        require_writable(tx, destination)
    backup = tx.new_id()
    name = archive_name(tx.log_time_ms, backup, _line_for_name(tx))
    operation = operations.start(
        tx, kind="backup.run", resource=RESOURCE, subject_id=backup, name=name, node=node, generation=CREATION
    )
    return insert_backup(
        tx, backup, name, node, destination=destination, policy=policy, keep=keep, state="running", operation=operation
    )


@since(level=4, before=lambda tx: 0)
def _line_for_name(tx: Tx) -> int:
    return present_line(tx)


def insert_backup(tx: Tx, backup: str, name: str, node: str, **columns: str | int) -> StoredBackup:
    """Insert a row. Without other columns it is a complete archive in the node's directory."""
    row: dict[str, str | int] = dict.fromkeys(("cluster", "destination", "policy", "operation", "release", "key"), "")
    row |= {"keep": 0, "daily": 0, "size_bytes": 0, "state": "ready", "taken_at_ms": tx.log_time_ms}
    tx.insert("center_backup", id=backup, created_index=tx.index, name=name, node=node, **(row | columns))
    return tx.load(StoredBackup, "SELECT * FROM center_backup WHERE id = ?", (backup,))[0]


def remove_center_backup(tx: Tx, backup: StoredBackup) -> str:
    """Delete an archive, and return the ID of the operation. At a destination, its file stays for some days."""
    if find_destination(tx, backup.destination):
        require_writable(tx, backup.destination)
    operation = start_deletion(tx, backup)
    if backup.destination and backup.state == "ready" and deleted.is_delayed(tx, backup.destination):
        operations.finish(tx, backup.id, DELETION)
        tx.execute(
            "UPDATE center_backup SET state = 'ready', operation = ? WHERE id = ?", (backup.operation, backup.id)
        )
        deleted.set_aside(tx, "center", backup.id)
    return operation


def start_deletion(tx: Tx, backup: StoredBackup) -> str:
    """Let a node delete the file of an archive now, also one that it still writes. Returns the ID of the operation."""
    node = tx.node if membership_of(tx, backup.node) == "gone" else backup.node
    operation = operations.start(
        tx, kind="backup.rm", resource=RESOURCE, subject_id=backup.id, name=backup.name, node=node, generation=DELETION
    )
    tx.execute(
        "UPDATE center_backup SET state = 'deleting', node = ?, operation = ? WHERE id = ?",
        (node, operation, backup.id),
    )
    return operation


def backups_of_policy(tx: Tx, policy: str, destination: str) -> list[StoredBackup]:
    """Return the complete backups of a policy on a destination, the newest first."""
    return select_backups(tx, "policy = ? AND destination = ? AND state = 'ready'", policy, destination)


def apply_retention(tx: Tx, newest: StoredBackup) -> None:
    """Delete the backups of its policy that a complete backup makes superfluous."""
    if find_destination(tx, newest.destination) and not may_write(tx, newest.destination):  # since it was requested
        return
    if newest.policy and newest.keep and not is_paused(tx):
        others = [row for row in backups_of_policy(tx, newest.policy, newest.destination) if row.id != newest.id]
        for backup in others[newest.keep - 1 :]:
            remove_center_backup(tx, backup)


@since(level=4)
def remove_replaced(tx: Tx, newest: str, since_ms: int) -> None:
    """Delete the archives that a policy has written since that time, before the one with the ID ``newest``."""
    condition = (
        "state = 'ready' AND (policy, destination) = (SELECT policy, destination FROM center_backup WHERE id = ?1) "
        "AND created_index < (SELECT created_index FROM center_backup WHERE id = ?1) "
        "AND (SELECT created_at_ms FROM operation o WHERE o.id = operation) >= CAST(?2 AS INTEGER)"
    )
    for backup in select_backups(tx, condition, newest, str(since_ms)):
        remove_center_backup(tx, backup)


def forget_node(tx: Tx, node: str) -> None:
    """Forget the files and the work of a removed node. What it has written to destinations stays."""
    tx.execute("DELETE FROM center_backup WHERE node = ? AND (destination = '' OR state = 'running')", (node,))
    tx.execute("UPDATE center_backup SET state = 'ready' WHERE node = ?", (node,))


def forget_all_nodes(tx: Tx, _: str) -> None:
    """Forget the files and the work of all nodes after a restore. Each host reports its files again."""
    for node in dict.fromkeys(tx.column("SELECT node FROM center_backup ORDER BY id")):
        forget_node(tx, node)


def hand_deletion_over(tx: Tx, operation: str, node: str) -> None:
    """Let another node continue the deletion of an archive."""
    tx.execute("UPDATE center_backup SET node = ? WHERE operation = ?", (node, operation))
