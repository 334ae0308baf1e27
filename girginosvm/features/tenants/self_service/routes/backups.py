"""The routes for the backups of a customer. They outlive their VMs."""

from __future__ import annotations

from typing import Annotated, Final, Literal

from girginosvm.core.action import Command
from girginosvm.core.fields import field
from girginosvm.core.tenant_actions import TenantCommand, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.manifest import disk_numbers
from girginosvm.features.backup.vm_backup.places import IS_FURTHER_SQL
from girginosvm.features.backup.vm_restore.commands import NewName, RestoreBackup
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.self_service import responses
from girginosvm.features.tenants.self_service.offer_service import offered
from girginosvm.features.tenants.self_service.pages import PageQuery
from girginosvm.features.tenants.self_service.routes.common import (
    Confirm,
    OwnVm,
    VmFilter,
    require_confirmation,
    vm_change,
)
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record

_Backup = Annotated[str, field("ID of the backup.", resource="backup", min_length=1, max_length=63)]
# A VM that has gone to another customer counts as deleted. A backup with several places is listed once.
_BACKUPS: Final = f"""SELECT b.id, b.vm, ifnull(vm.name, b.vm_name) AS vm_name, vm.id IS NOT NULL AS vm_exists,
  CASE WHEN deleter <> '' THEN 'deleting' WHEN damage <> '' THEN 'damaged' ELSE 'complete' END AS state, taken_at_ms,
  size_bytes, policy <> '' AS automatic, protected, b.spec -> 'excluded_disks' AS excluded_disks
FROM project p CROSS JOIN vm_backup b ON b.project = p.name
  LEFT JOIN vm ON vm.id = b.vm AND vm.project IN (SELECT name FROM project WHERE customer = ?1)
WHERE p.customer = ?1 AND ?2 IN ('', b.vm) AND NOT {IS_FURTHER_SQL}
UNION ALL SELECT r.id, r.vm, vm.name, 1, 'running', o.created_at_ms,
  (SELECT ifnull(sum(size_bytes), 0) FROM vm_disk WHERE vm_disk.vm = r.vm), r.policy <> '', 0, NULL
FROM project p CROSS JOIN vm ON vm.project = p.name CROSS JOIN backup_run r ON r.vm = vm.id
  CROSS JOIN operation o ON o.id = r.operation
WHERE p.customer = ?1 AND ?2 IN ('', r.vm)"""


class _Row(Record, frozen=True, kw_only=True):
    id: str
    vm: str
    vm_name: str
    vm_exists: bool
    state: Literal["running", "complete", "damaged", "deleting"]
    taken_at_ms: int
    size_bytes: int
    automatic: bool
    protected: bool
    excluded_disks: str | None


@tenant_action("GET /v1/backups", role=TenantRole.READER, summary="List backups", response=responses.Backups)
class ListOwnBackups(PageQuery, frozen=True, kw_only=True):
    """Newest first. Includes the backups of deleted VMs."""

    vm: VmFilter = ""

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Backups:
        rows, cursor = self.load(_Row, reader, _BACKUPS, tenant.customer, self.vm, order="-taken_at_ms")
        items = [
            responses.Backup(
                id=row.id,
                vm=row.vm,
                vm_name=row.vm_name,
                vm_exists=row.vm_exists,
                state=row.state,
                taken_at=rfc3339(row.taken_at_ms),
                size_bytes=row.size_bytes,
                automatic=row.automatic,
                deletable=row.state in ("complete", "damaged") and not (row.automatic or row.protected),
                excluded_disks=disk_numbers(row.excluded_disks),
            )
            for row in rows
        ]
        return responses.Backups(items, cursor)


@vm_change("POST /v1/vms/{vm}/backups", "Back a VM up")
class BackUpOwnVm(TenantCommand, frozen=True, kw_only=True):
    """The VM keeps running. Starting or stopping it cancels the backup."""

    vm: OwnVm

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RunVmBackup(vm=self.vm, destination=next(iter(offered(reader, "destination", tenant.customer)), ""))


@vm_change("POST /v1/backups/{backup}/restore", "Restore a backup", destructive=True)
class RestoreOwnBackup(TenantCommand, frozen=True, kw_only=True):
    """It replaces the data on the disks of its VM, which keep their size. A disk that the backup lacks stays as it is.
    Snapshots are lost, unless such a disk stays in place. With a name it becomes a new VM instead, which needs
    self-service and an offered plan."""

    backup: _Backup
    name: Annotated[NewName, field("Name of a new VM; empty: restore into the VM of the backup.")] = ""
    confirm: Confirm = False

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        if self.name:
            return RestoreBackup(backup=self.backup, name=self.name, start=True)
        require_confirmation(self.confirm)
        return RestoreBackup(backup=self.backup, replace=True, purge=True)


@vm_change("DELETE /v1/backups/{backup}", "Delete a backup", destructive=True)
class DeleteOwnBackup(TenantCommand, frozen=True, kw_only=True):
    """Automatic backups, and those that the provider has protected, cannot be deleted."""

    backup: _Backup

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return RemoveVmBackup(backup=self.backup)


ACTIONS: Final = (ListOwnBackups, BackUpOwnVm, RestoreOwnBackup, DeleteOwnBackup)
