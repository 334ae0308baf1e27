"""The manifest of the feature ``center_backup``."""

from typing import Any, Final

from girginosvm.core.holdings import Block, Call, Delete, Holding
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.center_backup import commands, reports, requests, schema, service


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.center_backup.daily import DailyBackupReconciler  # only the agent needs them
    from girginosvm.features.backup.center_backup.presence import ArchivePresenceReconciler
    from girginosvm.features.backup.center_backup.reconciler import CenterBackupReconciler

    return CenterBackupReconciler(context), DailyBackupReconciler(context), ArchivePresenceReconciler(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.center_backup.handlers import HANDLERS

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="center_backup",
    actions=(
        requests.ListCenterBackups,
        requests.ShowCenterBackup,
        requests.DownloadCenterBackup,
        requests.RestoreCenter,
        commands.BackUpCenter,
        commands.RemoveCenterBackup,
        reports.ReportCenterBackup,
        reports.ReportLocalArchives,
        reports.ReportMissingArchives,
        reports.RecordRestore,
    ),
    schema=schema.CHANGES,
    admin_permissions=("backup.create", "backup.delete", "backup.download", "backup.restore"),
    holdings=(
        Holding(
            "center_backup",
            node=Call(service.forget_node),
            destination=(
                Block(
                    phrase("these backups of the center are being written or deleted"),
                    named_by="name",
                    where="destination = ?1 AND state <> 'ready'",
                ),
                Delete(),  # the files stay, and `cluster backup list --destination` finds them again
            ),
            backup_key=Block(phrase("these backups of the center need it"), named_by="name", where="key = ?1"),
            restore=Call(service.forget_all_nodes),
        ),
    ),
    reconcilers=_reconcilers,
    starts_without_quorum=True,
    handlers=_handlers,
    event_messages={
        "backup.run-asked": "the backup {name} of the center was requested",
        "backup.rm-asked": "the deletion of the backup {name} of the center was requested",
        "backup.created": "the center was backed up as {name}",
        "backup.found": "the node has the backup {name} of the center",
        "backup.missing": "the backup {name} of the center is missing or was changed at its destination",
        "backup.failed": "the backup {name} of the center failed: {why}",
        "backup.deleted": "the backup {name} of the center was deleted",
        "backup.not-deleted": "the backup {name} of the center could not be deleted: {why}",
    },
)
