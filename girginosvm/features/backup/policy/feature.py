"""The manifest of the feature ``backup_policy``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.policy import (
    commands,
    deleted_vms,
    preview,
    queries,
    records,
    report,
    restore_tests,
    schema,
    status,
    steps,
    windows,
)


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.policy.chores import POLICY_STEPS, RESTORE_TESTS  # only the agent needs them

    return *POLICY_STEPS.reconcilers(context), *RESTORE_TESTS.reconcilers(context)


def _handlers() -> dict[Any, Any]:
    from girginosvm.features.backup.policy.handlers import HANDLERS  # only the agent needs them

    return dict(HANDLERS)


MANIFEST: Final = Feature(
    name="backup_policy",
    resolvers={"backup-policy": records.resolve},
    object_names={"backup-policy": "SELECT name AS id, name FROM backup_policy WHERE false"},  # it has no ID
    actions=(
        queries.ListBackupPolicies,
        queries.ShowBackupPolicy,
        status.ListBackupStatus,
        report.ShowBackupReport,
        preview.PreviewBackupPolicy,
        commands.SetBackupPolicy,
        commands.RunBackupPolicy,
        commands.RemoveBackupPolicy,
        steps.OpenBackupWindow,
        steps.CloseBackupWindow,
        steps.AttemptPolicyBackup,
        steps.ApplyRetention,
        deleted_vms.ExpireBackups,
        restore_tests.AttemptRestoreTest,
    ),
    schema=schema.CHANGES,
    admin_permissions=("backuppolicy.change",),
    holdings=(
        Holding(
            "backup_policy",
            destination=Block(
                phrase("these backup policies use it"),
                hint="girginosvm backup policy list",
                named_by="name",
                where="?1 IN (destination, settings ->> '$.copy.destination')",
            ),
            restore=Call(windows.reset_after_restore),
        ),
        Holding(
            "backup_roster_vm",
            vm=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
        Holding(
            "backup_attempt",
            vm=Delete(),
            node=Delete(),
            clone=LEFT_OUT,
            join=LEFT_OUT,
            move=Keep(),
            backup=LEFT_OUT,
            customer_change=Keep(),
        ),
    ),
    reconcilers=_reconcilers,
    handlers=_handlers,
    event_messages={
        "backup.policy-added": "backup policy {name} was added",
        "backup.policy-changed": "backup policy {name} was changed",
        "backup.policy-removed": "backup policy {name} was deleted",
        "backup.policy-started": "backup policy {name} has started; its window ends at {time}",
        "backup.policy-done": "backup policy {name} has made all its backups",
        "backup.policy-incomplete": "the window of backup policy {name} has ended; VMs without a new backup: {count}",
        "backup.policy-incomplete.center": "the window of backup policy {name} has ended; the center was not backed up",
        "backup.policy-missed": "the window of backup policy {name} at {time} was missed",
    },
)
