"""The routes for the snapshots of a tenant's VM."""

from __future__ import annotations

from typing import Annotated, Final

from girginosvm.core.action import Command
from girginosvm.core.fields import IMAGE_NAME_PATTERN, field
from girginosvm.core.tenant_actions import TenantCommand, TenantQuery, tenant_action
from girginosvm.core.tenants import Tenant, TenantRole
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.tenants.self_service import responses
from girginosvm.features.tenants.self_service.ownership import get_own_snapshot, own_snapshots
from girginosvm.features.tenants.self_service.routes.common import Confirm, OwnVm, require_confirmation, vm_change
from girginosvm.features.vm.order.service import included
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.state.reader import Reader

_Snapshot = Annotated[str, field("Snapshot of this VM, by name or ID.", min_length=1, max_length=63)]


@tenant_action(
    "GET /v1/vms/{vm}/snapshots", role=TenantRole.READER, summary="List snapshots", response=responses.Snapshots
)
class ListOwnSnapshots(TenantQuery, frozen=True, kw_only=True):
    """The snapshots of a VM, the oldest first."""

    vm: OwnVm

    def fetch(self, reader: Reader, tenant: Tenant) -> responses.Snapshots:
        items = [
            responses.Snapshot(
                id=row.id, name=row.name, note=row.note, scheduled=bool(row.schedule), created_at=rfc3339(row.at_ms)
            )
            for row in own_snapshots(reader, self.vm)
        ]
        return responses.Snapshots(items, included(reader, self.vm).snapshots)


@vm_change("POST /v1/vms/{vm}/snapshots", "Create a snapshot")
class CreateOwnSnapshot(TenantCommand, frozen=True, kw_only=True):
    """It has the disks of the VM, without its memory. A snapshot is not a backup: it is lost with the disk."""

    vm: OwnVm
    name: Annotated[
        str,
        field(
            "Name of the snapshot; empty: a name made from the current time.",
            pattern=f"^$|{IMAGE_NAME_PATTERN}",
            pattern_help="letters, digits and . _ -, a letter or digit at both ends, at most 63 characters",
            max_length=63,
        ),
    ] = ""
    note: Annotated[str, field("A note, as free text.", max_length=500)] = ""

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return CreateSnapshot(vm=self.vm, name=self.name, note=self.note)


@vm_change("POST /v1/vms/{vm}/snapshots/{snapshot}/revert", "Revert a VM to a snapshot", destructive=True)
class RevertOwnSnapshot(TenantCommand, frozen=True, kw_only=True):
    """A running VM is powered off, and boots from the reverted disks."""

    vm: OwnVm
    snapshot: _Snapshot
    confirm: Confirm = False

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        snapshot = get_own_snapshot(reader, self.vm, self.snapshot)
        require_confirmation(self.confirm)
        return RevertSnapshot(vm=self.vm, snapshot=snapshot.id, memory=False)


@vm_change("DELETE /v1/vms/{vm}/snapshots/{snapshot}", "Delete a snapshot", destructive=True)
class DeleteOwnSnapshot(TenantCommand, frozen=True, kw_only=True):
    """The VM keeps running, with its present data."""

    vm: OwnVm
    snapshot: _Snapshot

    def to_command(self, reader: Reader, tenant: Tenant) -> Command:
        return DeleteSnapshot(vm=self.vm, snapshot=get_own_snapshot(reader, self.vm, self.snapshot).id)


ACTIONS: Final = (ListOwnSnapshots, CreateOwnSnapshot, RevertOwnSnapshot, DeleteOwnSnapshot)
