"""The manifest of the feature ``backup_check``."""

from typing import Any, Final

from girginosvm.core.holdings import Block, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.check import commands, reports, schema
from girginosvm.features.vm.vm.holdings import WAIT_HINT


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.check.reconciler import CheckReconciler  # only the agent needs it

    return (CheckReconciler(context),)


MANIFEST: Final = Feature(
    name="backup_check",
    actions=(
        commands.VerifyVmBackup,
        reports.StartWeeklyCheck,
        reports.VerifyNewBackup,
        reports.BeginCheckStage,
        reports.ReportBackupCheck,
    ),
    schema=schema.CHANGES,
    holdings=(
        Holding("repository_schedule", destination=Delete()),
        Holding(
            "backup_check",
            node=Keep(),  # goes with its operation
            destination=Block(phrase("these operations verify backups there"), hint=WAIT_HINT, named_by="operation"),
        ),
    ),
    reconcilers=_reconcilers,
    event_messages={
        "vm.backup-verify-asked": "verification of a backup of VM {name} was requested",
        "vm.backups-verified": "backups of VM {name} at {destination} were verified; intact: {count}",
        "vm.backups-repaired": "the repository of VM {name} at {destination} had damaged files, and was repaired",
        "vm.backup-check-failed": "the check of the backups of VM {name} at {destination} has failed: {why}",
    },
)
