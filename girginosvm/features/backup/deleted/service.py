"""Takes backups out of their lists without touching their files, and brings them back."""

from __future__ import annotations

from typing import Final

import msgspec

from girginosvm.core.access import Role
from girginosvm.core.errors import Forbidden
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import find_project, project_named
from girginosvm.features.access.customer.service import ensure_project, project_for_stranger
from girginosvm.features.backup.center_backup import rows as archives
from girginosvm.features.backup.deleted.records import DeletedRow, Kind, find_deleted_archive, keys_at, load_rules
from girginosvm.features.backup.destination.records import find_destination, get_destination
from girginosvm.features.backup.vm_backup import places
from girginosvm.features.shared.actors import sender_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_MIN_RESUMED_MS: Final = 86_400_000


def is_delayed(tx: Tx, destination: str) -> bool:
    """Whether the files of a backup that is deleted now stay at its destination, for a time or for good."""
    row = find_destination(tx, destination)
    return row is not None and (bool(load_rules(tx).delay_ms(tx.log_time_ms)) or not row.settings.may_delete)


def set_aside(tx: Tx, kind: Kind, backup: str) -> None:
    """Move a backup from its list to the deleted ones, and log that."""
    row = (places.row_of if kind == "vm" else archives.row_of)(tx, backup)
    name, destination = row["vm_name" if kind == "vm" else "name"], get_destination(tx, row["destination"])
    purge_at_ms = tx.log_time_ms + load_rules(tx).delay_ms(tx.log_time_ms) if destination.settings.may_delete else 0
    if kind == "vm" or find_deleted_archive(tx, destination.id, name) is None:
        project = project_named(tx, row.get("project", ""))
        tx.insert(
            "deleted_backup",
            id=backup,
            created_index=tx.index,
            kind=kind,
            name=name,
            vm=row.get("vm", ""),
            project_id=project.id if project else "",
            destination=destination.id,
            repository=row.get("repository", ""),
            key=row["key"],
            taken_at_ms=row["taken_at_ms"],
            deleted_at_ms=tx.log_time_ms,
            deleted_by=sender_name(tx),
            purge_at_ms=purge_at_ms,
            location=destination.settings.location,
            listed_row=msgspec.json.encode(row, order="sorted").decode(),
        )
    (places.unlist if kind == "vm" else archives.unlist)(tx, backup)
    details = {"purge_at": rfc3339(purge_at_ms) if purge_at_ms else ""}
    if kind == "vm":
        text = event_text("vm.backup-deleted", backup=backup, name=name)
        tx.event("vm.backup-deleted", "vm-backup", backup, text, vm=row["vm"], **details)
    else:
        tx.event("backup.deleted", "backup", backup, event_text("backup.deleted", name=name), **details)


@since(level=5)
def resume_purges(tx: Tx, destination: str) -> None:
    """Start the time of the deleted backups that a destination has kept while it was read-only or append-only.

    It is at least a day, so that a mode that was ended by mistake, or for a moment, destroys nothing.
    """
    purge_at_ms = tx.log_time_ms + max(load_rules(tx).delay_ms(tx.log_time_ms), _MIN_RESUMED_MS)
    tx.execute(
        "UPDATE deleted_backup SET purge_at_ms = ? WHERE destination = ? AND purge_at_ms = 0 AND NOT is_inherited",
        (purge_at_ms, destination),
    )


def bring_back(tx: Tx, deleted: DeletedRow) -> None:
    """Return a deleted backup to its list, with its ID and its policy. No node may be purging it."""
    row = deleted.columns
    if deleted.kind == "vm":
        # The time that a policy grants the backups of a deleted VM must not delete it again at once.
        places.relist(tx, row | {"project": _project_of(tx, deleted), "vm_deleted_at_ms": 0})
        text = event_text("vm.backup-undeleted", backup=deleted.id, name=deleted.name)
        tx.event("vm.backup-undeleted", "vm-backup", deleted.id, text, vm=deleted.vm)
    else:
        if deleted.taken_at_ms and not archives.is_listed(tx, deleted.destination, deleted.name):
            archives.relist(tx, row)
        tx.event("backup.undeleted", "backup", deleted.id, event_text("backup.undeleted", name=deleted.name))
    forget(tx, deleted.id)


def _project_of(tx: Tx, deleted: DeletedRow) -> str:
    """The project may be gone, and its name may belong to another customer by now."""
    if known := find_project(tx, deleted.project_id):
        return known.name
    name = project_for_stranger(tx, deleted.columns["project"])
    ensure_project(tx, name)
    return name


def forget(tx: Tx, backup: str) -> None:
    """Take a backup off the list of deleted ones, if it is there."""
    tx.execute("DELETE FROM deleted_backup WHERE id = ?", (backup,))


def require_administrator(tx: Tx, refusal: Message) -> None:
    """Raise Forbidden if the rules reserve this request for administrators, and its sender is none."""
    if load_rules(tx).admin_only and tx.actor.role is not Role.ADMIN:
        raise Forbidden("permission-missing", refusal, hint=phrase("ask an administrator"))


def hold_key(tx: Tx, key: str) -> None:
    """Keep a recovery key for as long as a deleted backup would be kept: it opens files that no list has any more."""
    if key and (delay_ms := load_rules(tx).delay_ms(tx.log_time_ms)):
        tx.execute(
            "INSERT INTO backup_key_hold VALUES (?, ?) "
            "ON CONFLICT DO UPDATE SET until_ms = max(until_ms, excluded.until_ms)",
            (key, tx.log_time_ms + delay_ms),
        )


def forget_destination(tx: Tx, destination: str) -> None:
    """Forget the deleted backups of a destination that is removed. Their files stay, and a scan finds them."""
    for key in keys_at(tx, destination):
        hold_key(tx, key)
    tx.execute("DELETE FROM deleted_backup WHERE destination = ?", (destination,))


def follow_host(tx: Tx, destination: str, former: str, node: str) -> None:
    """Give the deleted backups on the own disk of a host to the node as which that host has returned."""
    tx.execute(
        "UPDATE deleted_backup SET listed_row = json_set(listed_row, '$.node', ?) "
        "WHERE destination = ? AND listed_row ->> 'node' = ?",
        (node, destination, former),
    )


def inherit(tx: Tx, _: str = "") -> None:
    """Purge nothing that was deleted before a restore or a recovery: a user may have taken those deletions back.

    A scan returns the backups of VMs that it still finds to their list.
    """
    tx.execute("UPDATE deleted_backup SET purge_at_ms = 0, is_inherited = 1 WHERE true")
