"""What other features do with backups of VMs: request, read, mark and delete them."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Annotated, Final

import msgspec

from girginosvm.core.errors import Conflict, InUse
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.destination.records import all_destinations, get_destination
from girginosvm.features.backup.destination.service import require_writable
from girginosvm.features.backup.vm_backup import places, runs
from girginosvm.features.backup.vm_backup.records import StoredBackup, find_backup, find_run, get_backup
from girginosvm.features.cluster.chore.working_node import ABSENT_NODES_SQL, assign_working_node
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.records import find_node
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.vm.vm.records import disks_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import being_backed_up, require_usable
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

BackupRef = Annotated[
    str, field("ID of the backup, or its first characters.", resource="vm-backup", min_length=1, max_length=63)
]
MAX_DISKS_TIB: Final = 8
LOST_DATA: Final = "data at the destination is missing or has been changed"
NOT_FOUND: Final = "the last scan has not found it at the destination"
MAY_SHARE_DAMAGE: Final = "it may need damaged data, because its repository has not been repaired yet"
_USERS_SQL: Final = (
    "SELECT o.kind FROM backup_use u JOIN operation o ON o.id = u.operation WHERE o.state = 'running' AND u.backup "
)


class BackupStarted(msgspec.Struct, frozen=True):
    """The request was accepted. ``operation`` ends when ``node`` has made or deleted the backup."""

    backup: str
    vm: str
    operation: str
    node: str


def request_backup(
    tx: Tx, vm: str, destination: str, *, policy: str = "", bandwidth_bytes_s: int = 0, deadline_ms: int = 0
) -> BackupStarted:
    """Let the node of a VM back it up. It begins when a worker is free and the VM is not being changed.

    Raises before any change; Unavailable ``vm-busy`` if another backup of the VM is being made.
    """
    row = get_vm(tx, vm, allow_deleting=False)
    require_usable(tx, row)
    require_writable(tx, destination)
    if row.adopted:
        detail = phrase("VM {name} was adopted: girginosvm does not back it up", name=row.name)
        raise Conflict("vm-adopted", detail, hint=f"girginosvm vm convert {row.name}")
    if sum(disk.size_bytes for disk in disks_of(tx, vm)) > MAX_DISKS_TIB * 1024 * GIB:
        detail = phrase("cannot back up VM {name}: its disks exceed {limit} TiB", name=row.name, limit=MAX_DISKS_TIB)
        raise Conflict("disk-unsupported", detail)
    if node := nodes.unreachable_name(tx, row.node):
        detail = phrase("cannot back up VM {name} now: its node {node} is unreachable", name=row.name, node=node)
        raise Conflict("node-unheard", detail)
    if find_run(tx, vm) is not None:
        raise being_backed_up(row)
    backup = tx.new_id()
    operation = operations.start(
        tx,
        kind=runs.KIND,
        resource="vm",
        subject_id=runs.subject_of(vm),
        name=row.name,
        node=row.node,
        generation=tx.index,
        step=message("step.backup-queued"),
    )
    tx.insert(
        "backup_run",
        vm=vm,
        id=backup,
        created_index=tx.index,
        node=row.node,
        destination=destination,
        policy=policy,
        bandwidth_bytes_s=bandwidth_bytes_s,
        deadline_ms=deadline_ms,
        operation=operation,
    )
    return BackupStarted(backup, vm, operation, row.node)


def get_usable_backup(db: Database, backup: str) -> StoredBackup:
    """Return a backup that can be read, even if it is damaged. Raises Conflict while it is being deleted."""
    row = get_backup(db, backup)
    if row.deleter:
        raise Conflict("backup-unusable", phrase("backup {backup} is being deleted", backup=backup))
    return row


def get_readable_backup(db: Database, backup: str) -> StoredBackup:
    """Return the place from which a backup is read: the one with this ID, unless another is known to be better."""
    return readable_places(db, get_usable_backup(db, backup))[0]


def readable_places(db: Database, backup: StoredBackup) -> list[StoredBackup]:
    """Return a backup and its other places. Those that are damaged, or on an absent or removed node, come last."""

    def doubts(place: StoredBackup) -> tuple[bool, bool]:
        is_away = db.value(f"SELECT 1 WHERE ? IN ({ABSENT_NODES_SQL})", (needed_node(db, place),))
        return bool(is_away) or has_lost_its_node(db, place), bool(place.damage)

    # A VM that has left its customer can have places in two projects.
    others = [place for place in places.other_places(db, backup) if place.project == backup.project]
    return sorted([backup, *others], key=doubts) if others else [backup]


def needed_node(db: Database, backup: StoredBackup) -> str:
    """Return the only node that is known to have a backup, or an empty text if every node can read it.

    A directory may be on the own disk of the node that has written it.
    """
    is_on_one_node = get_destination(db, backup.destination).is_on_own_disk
    return backup.node if is_on_one_node and find_node(db, backup.node) else ""


def has_lost_its_node(db: Database, backup: StoredBackup) -> bool:
    """Whether a backup is on the own disk of a host that was removed from the cluster."""
    return get_destination(db, backup.destination).is_on_own_disk and find_node(db, backup.node) is None


def follow_host(tx: Tx, former: str, node: str) -> None:
    """Give the backups on the own disk of a host to the node as which that host has returned."""
    for destination in all_destinations(tx):
        if destination.is_on_own_disk:
            sql = "UPDATE vm_backup SET node = ? WHERE destination = ? AND node = ?"
            tx.execute(sql, (node, destination.id, former))
            deleted.follow_host(tx, destination.id, former, node)


def choose_node(db: Database, backup: StoredBackup) -> str:
    """Return a node that can read a backup: if possible one that responds, and the one that has written it."""
    return needed_node(db, backup) or assign_working_node(db, backup.node)


def hold_backup(tx: Tx, backup: str, operation: str) -> None:
    """Keep a backup from being deleted, and its repository from being pruned, until an operation has ended."""
    forget_ended_holds(tx)
    tx.execute("INSERT OR IGNORE INTO backup_use VALUES (?, ?)", (backup, operation))


def forget_ended_holds(tx: Tx) -> None:
    """Delete the holds of operations that have ended. They have no effect any more."""
    tx.execute(
        "DELETE FROM backup_use WHERE NOT EXISTS "
        "(SELECT 1 FROM operation o WHERE o.id = backup_use.operation AND o.state = 'running')"
    )


def hold_places(tx: Tx, backup: str, operation: str) -> None:
    """Hold a backup at all of its places, for an operation whose node chooses among them."""
    hold_backup(tx, backup, operation)
    if row := find_backup(tx, backup):
        for place in places.other_places(tx, row):
            hold_backup(tx, place.id, operation)


def release_backups(tx: Tx, operation: str) -> None:
    """End the holds of an operation that continues with other work."""
    tx.execute("DELETE FROM backup_use WHERE operation = ?", (operation,))


def holds_other_backup(db: Database, operation: str, backup: str) -> bool:
    """Whether an operation holds backups, and this one is not among them."""
    return bool(db.value("SELECT min(backup <> ?) FROM backup_use WHERE operation = ?", (backup, operation)))


def user_of(db: Database, backup: str) -> str:
    """Return the kind of a running operation that reads a backup, or an empty text."""
    return db.value(f"{_USERS_SQL} = ? ORDER BY o.id LIMIT 1", (backup,)) or ""


def is_repository_held(db: Database, destination: str, repository: str) -> bool:
    """Whether a running operation reads a backup in this repository."""
    backups = "SELECT id FROM vm_backup WHERE destination = ? AND repository = ?"
    return bool(db.value(f"{_USERS_SQL} IN ({backups}) LIMIT 1", (destination, repository)))


def remove_backup(tx: Tx, backup: str) -> BackupStarted:
    """Delete a backup at one destination. As a rule its files stay for some days, and it can be brought back.

    Otherwise a node deletes them now, and if that fails, the backup stays in the list.
    Raises InUse ``backup-in-use``, before any change, if it is protected or is being read.
    """
    row = get_backup(tx, backup)
    if row.protected:
        raise InUse(
            "backup-in-use",
            phrase("backup {backup} is protected", backup=backup),
            hint=f"girginosvm vm backup protect {backup} --off",
        )
    if kind := user_of(tx, backup):
        detail = phrase("cannot delete backup {backup} yet: {kind} has not ended", backup=backup, kind=kind)
        raise InUse("backup-in-use", detail, hint="girginosvm operation list")
    if row.deleter:
        operation = tx.value("SELECT min(id) FROM operation WHERE subject_id = ? AND state = 'running'", (backup,))
        return BackupStarted(backup, row.vm, operation, row.deleter)
    is_of_selftest = tx.one("SELECT 1 FROM selftest_object WHERE id = ?", (row.vm,))
    if not is_of_selftest and deleted.is_delayed(tx, row.destination):
        started = _finished_deletion(tx, row)
        deleted.set_aside(tx, "vm", backup)
    elif any(places.have_same_files(tx, row, other) for other in places.other_places(tx, row)):
        started = _finished_deletion(tx, row)
        tx.execute("DELETE FROM vm_backup WHERE id = ?", (backup,))
    else:
        started = start_deletion(tx, row)
    return started


def end_protection(tx: Tx, backup: str) -> None:
    """End the protection of a backup, if it has one, and log that."""
    if tx.execute("UPDATE vm_backup SET protected = 0 WHERE id = ? AND protected", (backup,)):
        row = get_backup(tx, backup)
        text = event_text("vm.backup-unprotected", backup=backup, name=row.vm_name)
        tx.event("vm.backup-unprotected", "vm", row.vm, text, backup=backup)


def _finished_deletion(tx: Tx, row: StoredBackup) -> BackupStarted:
    """Clients wait for the operation of a deletion, also if no node has anything to do."""
    started = start_deletion(tx, row)
    operations.finish_kind(tx, row.id, 0, "vm.backup-delete")
    return started


def start_deletion(tx: Tx, row: StoredBackup) -> BackupStarted:
    """Let a node remove the files of a listed backup now."""
    backup, node = row.id, choose_node(tx, row)
    away = nodes.unreachable_name(tx, node)
    tx.execute("UPDATE vm_backup SET deleter = ? WHERE id = ?", (node, backup))
    operation = operations.start(
        tx,
        kind="vm.backup-delete",
        resource="vm-backup",
        subject_id=backup,
        name=row.vm_name,
        node=node,
        generation=0,
        step=message("step.node-away", node=away) if away else None,
    )
    return BackupStarted(backup, row.vm, operation, node)


def mark_verified(tx: Tx, backups: Iterable[str]) -> None:
    """Record that all data of these backups was read without an error."""
    for backup in backups:
        tx.execute("UPDATE vm_backup SET verified_at_ms = ?, damage = '' WHERE id = ?", (tx.log_time_ms, backup))


def clear_damage(tx: Tx, backups: Iterable[str]) -> None:
    """List these backups as complete again, without calling them verified."""
    for backup in backups:
        tx.execute("UPDATE vm_backup SET damage = '' WHERE id = ?", (backup,))


def mark_damaged(tx: Tx, backups: Iterable[str], damage: str) -> None:
    """Record what is wrong with these backups. If the newest one is among them, the next one reads all data."""
    for backup in backups:
        if tx.execute("UPDATE vm_backup SET damage = ?1 WHERE id = ?2 AND damage <> ?1", (damage, backup)):
            row = get_backup(tx, backup)
            text = event_text("vm.backup-damaged", backup=backup, name=row.vm_name, why=damage)
            tx.event("vm.backup-damaged", "vm", row.vm, text, backup=backup)


def hand_deletion_over(tx: Tx, operation: str, node: str) -> None:
    """Let another node continue the deletion of a backup."""
    sql = "UPDATE vm_backup SET deleter = ? WHERE id = (SELECT subject_id FROM operation WHERE id = ?)"
    tx.execute(sql, (node, operation))


def hand_scan_over(tx: Tx, operation: str, node: str) -> None:
    """Let another node continue a scan."""
    tx.execute("UPDATE backup_scan SET node = ? WHERE operation = ?", (node, operation))
