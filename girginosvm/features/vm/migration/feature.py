"""The manifest of the feature ``migration``."""

from typing import Any, Final

from girginosvm.core.registry import Feature
from girginosvm.features.vm.migration import commands, evacuation, evacuation_status, holdings, reports, schema
from girginosvm.features.vm.migration.automatic.return_end import END_RETURNS, EndReturn
from girginosvm.features.vm.migration.previews import downtime, targets


def _reconcilers(context: Any) -> tuple[Any, ...]:
    # only the agent needs it
    from girginosvm.features.vm.migration.evacuation_reconciler import EvacuationReconciler
    from girginosvm.features.vm.migration.reconciler import MigrationReconciler

    return (MigrationReconciler(context), EvacuationReconciler(context), *END_RETURNS.reconcilers(context))


MANIFEST: Final = Feature(
    name="migration",
    actions=(
        commands.MigrateVm,
        commands.MoveDisk,
        commands.CancelMigration,
        targets.ListMigrationTargets,
        evacuation_status.ShowEvacuation,
        downtime.ShowDowntime,
        evacuation.MoveVmAway,
        evacuation.BringVmBack,
        EndReturn,
        reports.ReportTargetReady,
        reports.ReportMigrationStep,
        reports.CompleteMigration,
        reports.EndMigration,
        reports.ReportLeftover,
    ),
    schema=schema.CHANGES,
    holdings=holdings.HOLDINGS,
    reconcilers=_reconcilers,
    handlers=lambda: downtime.HANDLERS,
    event_messages={
        "vm.migration-asked": "migration of VM {name} from {source} to {target} was requested",
        "vm.migration-cancelled": "cancellation of the migration of VM {name} was requested",
        "vm.disks-move-asked": "moving the disks of VM {name} to storage pool {pool} was requested",
        "vm.disks-moved": "the disks of VM {name} are in storage pool {pool} now",
        "vm.disk-move-asked": "moving disk {number} of VM {name} to storage pool {pool} was requested",
        "vm.disk-moved": "disk {number} of VM {name} is in storage pool {pool} now",
        "vm.migrated": "VM {name} moved from {source} to {target}",
        "vm.migration-failed": "VM {name} stays on {source}: {why}",
        "vm.return-ended": "VM {name} stays on {node}, and does not return to {former}: {why}",
    },
)
