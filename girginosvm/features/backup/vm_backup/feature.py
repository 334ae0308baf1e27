"""The manifest of the feature ``vm_backup``."""

from typing import Any, Final

from girginosvm.core.holdings import LEFT_OUT, Block, Call, Delete, Holding, Keep
from girginosvm.core.registry import Feature
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup import (
    commands,
    losses,
    queries,
    records,
    reports,
    runs,
    scan_commands,
    schema,
    service,
)
from girginosvm.features.vm.vm.holdings import WAIT_HINT


def _reconcilers(context: Any) -> tuple[Any, ...]:
    from girginosvm.features.backup.vm_backup.destination_work import DestinationReconciler  # only the agent needs them
    from girginosvm.features.backup.vm_backup.reconciler import BackupReconciler
    from girginosvm.features.backup.vm_backup.storage_snapshots import SnapshotReconciler

    return BackupReconciler(context), DestinationReconciler(context), SnapshotReconciler(context)


_IS_USED: Final = """destination = ?1 AND (deleter <> '' OR id IN
  (SELECT backup FROM backup_use u JOIN operation o ON o.id = u.operation WHERE o.state = 'running'))"""

HOLDINGS: Final = (
    Holding(
        "vm_backup",
        vm=Keep(),
        node=Keep(),
        destination=(
            Block(
                phrase("it has protected backups of these VMs"),
                hint="girginosvm vm backup list --filter protected=true",
                named_by="vm_name",
                where="destination = ?1 AND protected",
            ),
            Block(
                phrase("backups of these VMs are being read or deleted there"),
                hint=WAIT_HINT,
                named_by="vm_name",
                where=_IS_USED,
            ),
            Delete(),  # the files stay, and a scan finds them again
        ),
        backup_key=Block(phrase("backups of these VMs need it"), named_by="vm_name", where="key = ?1"),
        project=Block(
            phrase("it has backups of these VMs"),
            hint=lambda name: phrase("girginosvm vm backup list --filter project={name} shows them", name=name),
            named_by="vm_name",
        ),
        host_return=service.follow_host,
        backup=LEFT_OUT,
        customer_change=Keep(),
    ),
    Holding(
        "backup_run",
        vm=Call(runs.cancel_for_deletion),
        node=Keep(),  # goes with its operation
        destination=Block(phrase("these VMs are being backed up to it"), hint=WAIT_HINT),
        backup_key=Block(phrase("these VMs are being backed up"), hint=WAIT_HINT, where="attempts > 0 AND ?1 <> ''"),
        clone=LEFT_OUT,
        join=LEFT_OUT,
        move=Call(runs.cancel_for_move),
        give_way=runs.give_way,
        backup=LEFT_OUT,
        customer_change=Call(runs.cancel_for_customer_change),
    ),
    Holding(
        "backup_scan",
        node=Keep(),  # goes with its operation
        destination=Block(phrase("these operations are scanning it"), hint=WAIT_HINT, named_by="operation"),
        backup_key=Block(
            phrase("these operations are scanning destinations"), hint=WAIT_HINT, named_by="operation", where="?1 <> ''"
        ),
    ),
    Holding("scan_result", destination=Delete()),
)

MANIFEST: Final = Feature(
    name="vm_backup",
    resolvers={"vm-backup": records.resolve},
    object_names={"vm-backup": "SELECT id, id AS name FROM vm_backup UNION ALL SELECT id, id FROM backup_run"},
    actions=(
        queries.ListVmBackups,
        queries.ListBackupsOfVm,
        queries.ShowVmBackup,
        queries.ShowScanResult,
        commands.RunVmBackup,
        commands.CancelVmBackup,
        commands.ProtectVmBackup,
        commands.RemoveVmBackup,
        scan_commands.ScanDestination,
        reports.BeginVmBackup,
        reports.ReportVmBackup,
        reports.ReportVmBackupDeletion,
        scan_commands.ReportScan,
        losses.ReportLostBackups,
    ),
    schema=schema.CHANGES,
    admin_permissions=("vmbackup.scan",),
    holdings=HOLDINGS,
    reconcilers=_reconcilers,
    starts_without_quorum=True,  # a guest that a crash has left frozen must not wait for one
    event_messages={
        "vm.backup-asked": "a backup of VM {name} was requested",
        "vm.backed-up": "VM {name} was backed up to {destination}",
        "vm.backup-failed": "the backup of VM {name} has failed: {why}",
        "vm.backup-unfrozen": "the file systems of VM {name} were not frozen, so its backup is only "
        "crash-consistent: {why}",
        "vm.backup-damaged": "backup {backup} of VM {name} is damaged: {why}",
        "vm.backup-protected": "backup {backup} of VM {name} is protected",
        "vm.backup-unprotected": "backup {backup} of VM {name} is no longer protected",
        "vm.backup-delete-asked": "deletion of a backup of VM {name} was requested",
        "vm.backup-deleted": "backup {backup} of VM {name} was deleted",
        "vm.backup-purged": "the files of the deleted backup {backup} of VM {name} were removed",
        "vm.backup-not-deleted": "backup {backup} of VM {name} could not be deleted: {why}",
        "backup.scan-asked": "a scan of destination {name} was requested",
        "backup.scanned": "destination {name} was scanned; backups added to the list: {added}, removed: {removed}",
        "backup.scanned.marked": "destination {name} was scanned; backups added to the list: {added}, "
        "removed: {removed}, marked as damaged: {marked}",
    },
)
