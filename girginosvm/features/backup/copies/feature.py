"""The manifest of the feature ``backup_copy``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.copies import commands, reports, schema, target_report
from girginosvm.features.vm.vm.holdings import WAIT_HINT


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.copies.reconciler import CopyReconciler  # only the agent needs it

    return (CopyReconciler(context),)


MANIFEST: Final = Feature(
    name="backup_copy",
    actions=(
        commands.CopyBackups,
        target_report.ReportCopyTarget,
        reports.BeginBackupCopy,
        reports.ReportBackupCopy,
        reports.EndBackupCopy,
    ),
    schema=schema.CHANGES,
    admin_permissions=("vmbackup.copy",),
    holdings=(
        Holding(
            "backup_copy",
            vm=Keep(),  # its backups outlive it
            node=Keep(),  # goes with its operation
            backup=LEFT_OUT,
            customer_change=Keep(),
            destination=Block(
                phrase("these operations copy backups from it or to it"),
                hint=WAIT_HINT,
                named_by="operation",
                where="?1 IN (from_destination, destination)",
            ),
        ),
        Holding(
            "copy_debt",
            vm=Delete(),
            destination=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            restore=Delete(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    event_messages={
        "backup.copy-asked": "a copy of backups to destination {name} was requested",
        "backup.copies-missing": "backups that were listed at {name}, but are not there: {count}",
        "backup.copied": "backups that were copied from {source} to {name}: {count}",
        "backup.copy-failed": "not all backups were copied from {source} to {name}: {why}",
    },
)
