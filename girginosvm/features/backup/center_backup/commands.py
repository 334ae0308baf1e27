"""Commands that create and delete backups of the center."""

from typing import Annotated

from girginosvm.core.action import Command, action
from girginosvm.core.backup.archives import is_archive_name
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import field
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup import service
from girginosvm.features.backup.center_backup.records import select_backups
from girginosvm.features.backup.center_backup.responses import CenterBackupWork
from girginosvm.features.shared.restore_pause import is_paused
from girginosvm.state.tx import Tx

BackupName = Annotated[
    str, field("Name of the archive, as `cluster backup list` shows it.", min_length=1, max_length=100)
]


def backup_missing(name: str) -> NotFound:
    """Return the error for an archive that is not where a request looks for it."""
    return NotFound(
        "backup-missing",
        phrase("there is no backup of the center named {name}", name=name),
        hint="girginosvm cluster backup list",
    )


@action(
    "POST /v1/backups",
    cli="backup run",
    permission="backup.create",
    summary="Back up the center",
    audit="back up the center",
    response=CenterBackupWork,
    status=202,
    levels=(3,),
    examples=("girginosvm-center cluster backup run", "girginosvm-center cluster backup run --destination s3-prod"),
)
class BackUpCenter(Command, frozen=True, kw_only=True):
    """The archive contains the cluster's database, its keys and this node's settings, but no disks of VMs. It is
    encrypted with the recovery key, and is listed only after it has been read back."""

    destination: Annotated[
        str, field("Where the archive goes; empty: /var/backups on this node.", resource="destination", max_length=63)
    ] = ""

    def apply(self, tx: Tx) -> CenterBackupWork:
        backup = service.request_center_backup(tx, node=tx.node, destination=self.destination)
        return CenterBackupWork(backup.name, backup.operation)


@action(
    "DELETE /v1/backups/{name}",
    cli="backup rm",
    permission="backup.delete",
    summary="Delete a backup of the center",
    audit="delete the backup {name} of the center",
    response=CenterBackupWork,
    status=202,
    levels=(3,),
    destructive=True,
    examples=("girginosvm cluster backup delete center-2026-05-18.tar.zst --node n1",),
)
class RemoveCenterBackup(Command, frozen=True, kw_only=True):
    """If several nodes or destinations have an archive of this name, choose one with --node or --destination. A backup
    that still runs is cancelled."""

    name: BackupName
    destination: Annotated[
        str, field("Delete the archive on this destination.", resource="destination", max_length=63)
    ] = ""
    node: Annotated[
        str, field("Delete the archive in /var/backups of this node.", resource="member", max_length=63)
    ] = ""

    def apply(self, tx: Tx) -> CenterBackupWork:
        if is_paused(tx):
            raise Conflict(
                "backup-in-use",
                phrase("backups cannot be deleted until the restore of the center is confirmed"),
                hint="girginosvm cluster restored",
            )
        found = [
            backup
            for backup in select_backups(tx, "name = ?", self.name)
            if self.destination in ("", backup.destination)
            and (not self.node or (backup.node, backup.destination) == (self.node, ""))
        ]
        if len(found) > 1:
            raise Conflict(
                "backup-ambiguous",
                phrase("{count} nodes or destinations have the archive {name}", count=len(found), name=self.name),
                hint=phrase("name one with --node or --destination"),
            )
        if not found and self.destination and not self.node and is_archive_name(self.name):
            # A restored database does not know the archives that were made after it.
            found = [
                service.insert_backup(tx, tx.new_id(), self.name, tx.node, destination=self.destination, taken_at_ms=0)
            ]
        if not found:
            raise backup_missing(self.name)
        return CenterBackupWork(self.name, service.remove_center_backup(tx, found[0]))
