"""Shows what a restore would do. Nothing is reserved: the restore decides again."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.errors import Problem
from girginosvm.core.fields import field
from girginosvm.core.parsing.units import format_size
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.vm_backup.manifest import SavedDisk
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_backup.service import BackupRef, get_readable_backup
from girginosvm.features.backup.vm_restore.commands import (
    DESPITE_DISKS,
    OTHER_CUSTOMER,
    InPlace,
    Live,
    NewName,
    Purge,
    Start,
    TargetNode,
    TargetPool,
    to_request,
    with_disks,
)
from girginosvm.features.backup.vm_restore.in_place import plan_in_place
from girginosvm.features.backup.vm_restore.new_vm_plan import placement_inputs, plan_new_vm
from girginosvm.features.backup.vm_restore.ownership import is_of_other_customer
from girginosvm.features.backup.vm_restore.request import Remark, RestoreRequest, as_remarks
from girginosvm.features.backup.vm_restore.service import damage_remarks, line_remarks
from girginosvm.features.backup.vm_summary.restores import summary_of_restore
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.shared.vm_summary import VmSummary
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.vm.vm.records import disks_of, find_vm
from girginosvm.features.vm.vm.tasks import node_unreachable
from girginosvm.state.reader import Reader


class RestoredDisk(msgspec.Struct, frozen=True):
    """A disk that a restore would write, with the name of its pool."""

    number: int
    size_bytes: int
    pool: str


class RestorePreview(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """``result``: a copy with a new ID, the deleted VM with its ID, or new disks for the VM. ``refused`` has the reason
    and the error code if the restore is not possible now. ``original_networks``: those that the VM had.
    ``other_customer``: the backup belongs to another customer than the VM, so the restore needs that option."""

    name: str
    taken_at: str
    result: Literal["copy", "recreated", "replaced"] | None = None
    node: str = ""
    disks: list[RestoredDisk] = []
    networks: list[str] = []
    original_networks: list[str] = []
    remarks: list[Remark] = []
    refused: str = ""
    other_customer: bool = False
    summary: VmSummary | None = None


@action(
    "GET /v1/vm-backups/{backup}/restore",
    permission="vmbackup.read",
    summary="Show what a restore of a backup would do",
    response=RestorePreview,
)
class PreviewRestore(Query, frozen=True, kw_only=True):
    """Changes nothing, and does not read the destination. `vm backup restore --dry-run` shows this."""

    etag_rows = (("vm_backup", "id"),)
    backup: BackupRef
    name: NewName = ""
    replace: InPlace = False
    purge: Purge = False
    node: TargetNode = ""
    pool: TargetPool = ""
    networks: Annotated[str, field("Pairs OLD=NEW of networks, separated by commas.", max_length=8192)] = ""
    start: Start = False
    live: Live = False
    disks: Annotated[
        str,
        field("Numbers of the only disks to restore, separated by commas.", pattern=r"^(\d{1,3}(,\d{1,3}){0,63})?$"),
    ] = ""
    other_customer: Annotated[bool, field(OTHER_CUSTOMER)] = False
    despite_disks: Annotated[bool, field(DESPITE_DISKS)] = False

    def fetch(self, reader: Reader) -> RestorePreview:
        request = to_request(
            self.backup,
            name=self.name,
            in_place=self.replace,
            node=self.node,
            pool=self.pool,
            networks=tuple(filter(None, self.networks.split(","))),
            start=self.start,
            live=self.live,
        )
        request = msgspec.structs.replace(
            request, purge=self.purge, other_customer=self.other_customer, despite_disks=self.despite_disks
        )
        request = with_disks(request, tuple(int(number) for number in self.disks.split(",") if number))
        backup = get_readable_backup(reader, self.backup)
        preview = RestorePreview(
            name=self.name or backup.vm_name,
            taken_at=rfc3339(backup.taken_at_ms),
            original_networks=list(dict.fromkeys(nic.network for nic in backup.spec.nics if nic.network)),
            other_customer=is_of_other_customer(reader, backup),
        )
        try:
            return (_in_place if self.replace else _new_vm)(reader, backup, request, preview)
        except Problem as error:
            reason = "; ".join(filter(None, (error.detail, error.hint)))
            return msgspec.structs.replace(preview, refused=f"{reason} ({error.code})")


def _in_place(reader: Reader, backup: StoredBackup, request: RestoreRequest, preview: RestorePreview) -> RestorePreview:
    vm = find_vm(reader, backup.vm)
    if vm and reader.one("SELECT 1 FROM node_away WHERE node = ?", (vm.node,)):
        raise node_unreachable(vm, nodes.node_name(reader, vm.node))
    plan = plan_in_place(reader, backup, request)
    lost = phrase("the VM is powered off, and continues without all that it has written since the backup")
    if plan.kept:
        lost = phrase("the VM is powered off, and the restored disks lack all that it has written since the backup")
    sizes = {disk.n: disk.size_bytes for disk in disks_of(reader, plan.vm.id)}
    smaller = [
        phrase(
            "disk {number} shrinks to its former size, {size}", number=disk.number, size=format_size(disk.size_bytes)
        )
        for disk in plan.pools
        if disk.size_bytes < sizes.get(disk.number, 0)
    ]
    return msgspec.structs.replace(
        preview,
        name=plan.vm.name,
        result="replaced",
        node=nodes.node_name(reader, plan.vm.node),
        disks=_disks(plan.pools),
        remarks=as_remarks((*damage_remarks(backup), *line_remarks(reader, backup), lost, *smaller, *plan.remarks)),
    )


def _new_vm(reader: Reader, backup: StoredBackup, request: RestoreRequest, preview: RestorePreview) -> RestorePreview:
    plan = plan_new_vm(reader, backup, request)
    placement = nodes.preview_placement(reader, *placement_inputs(reader, backup, plan, request.node))
    nodes.require_placed(placement)
    return msgspec.structs.replace(
        preview,
        summary=summary_of_restore(reader, plan, nodes.node_name(reader, placement.node)),
        result="recreated" if plan.returns else "copy",
        node=nodes.node_name(reader, placement.node),
        disks=_disks(plan.pools),
        networks=[network.name for network in plan.networks.values()],
        remarks=as_remarks((*damage_remarks(backup), *line_remarks(reader, backup), *plan.remarks)),
    )


def _disks(pools: dict[SavedDisk, Pool]) -> list[RestoredDisk]:
    return [RestoredDisk(disk.number, disk.size_bytes, pool.name) for disk, pool in pools.items()]
