"""Lists the snapshots of one VM, and those of all VMs."""

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import ListQuery, Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.vm_types import Consistency
from girginosvm.features.cluster.node.service import node_name
from girginosvm.features.shared.timestamps import rfc3339
from girginosvm.features.vm.snapshot import service
from girginosvm.features.vm.snapshot.records import StoredSnapshot
from girginosvm.features.vm.snapshot.volumes import usable_nodes, volumes_of
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.pagination import fetch_page
from girginosvm.state.reader import Reader
from girginosvm.state.records import to_record

SnapshotRef = Annotated[str, field("Name or ID of the snapshot.", flag="name", min_length=1, max_length=63)]
# CROSS JOIN lets SQLite walk the VMs in the order of their names, so that a page reads only its own rows.
_OF_ALL_VMS: Final = """SELECT s.*, vm.name AS vm_name, vm.project, s.schedule <> '' AS scheduled, s.booked_bytes +
  ifnull((SELECT sum(reserved_bytes) FROM snapshot_volume v WHERE v.vm = s.vm AND v.snapshot = s.id), 0) AS reserved
  FROM vm CROSS JOIN snapshot s ON s.vm = vm.id"""
_COLUMNS: Final = {name: name for name in ("id", "name", "project", "consistency", "note", "scheduled")} | {
    "vm": "vm_name",
    "vm_id": "vm",
    "reserved_bytes": "reserved",
    "created_at": "at_ms",
}


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """``consistency``: `stopped`: the VM was off; `frozen`: the guest agent had flushed the file systems; `crash`: as
    after a power failure; `memory`: with the running guest. ``reserved_bytes``: what it can grow to in its pool.
    ``nodes``: those that have it. The VM must be on one of them for a revert or a clone. ``other_customer``: it may
    have the data of a former customer of the VM, so both need the option of that name."""

    id: str
    name: str
    consistency: Consistency
    reserved_bytes: int
    note: str
    scheduled: bool
    created_at: str
    nodes: tuple[str, ...] = ()
    other_customer: bool = False


class Snapshots(msgspec.Struct, frozen=True):
    """The oldest first."""

    items: list[Snapshot]


class SnapshotOfVm(Snapshot, frozen=True, kw_only=True):
    """A snapshot with the name, the ID and the project of its VM."""

    vm: str
    vm_id: str
    project: str


class SnapshotsOfVms(msgspec.Struct, frozen=True):
    """A page of the snapshots of all VMs."""

    items: list[SnapshotOfVm]
    next: str
    applied_index: int


class _ListedSnapshot(StoredSnapshot, frozen=True, kw_only=True):
    vm_name: str
    project: str


def _to_response(reader: Reader, row: StoredSnapshot) -> Snapshot:
    in_volumes = sum(volume.reserved_bytes for volume in volumes_of(reader, row.vm, row.id).values())
    return Snapshot(
        id=row.id,
        name=row.name,
        consistency=msgspec.convert(row.consistency, Consistency),
        reserved_bytes=row.booked_bytes + in_volumes,
        note=row.note,
        scheduled=bool(row.schedule),
        created_at=rfc3339(row.at_ms),
        nodes=tuple(sorted(node_name(reader, node) for node in usable_nodes(reader, get_vm(reader, row.vm), row.id))),
        other_customer=service.is_of_other_customer(reader, row),
    )


@action(
    "GET /v1/vms/{vm}/snapshots",
    cli="vm snapshot list",
    permission="vm.read",
    summary="List the snapshots of a VM",
    response=Snapshots,
)
class ListSnapshots(Query, frozen=True, kw_only=True):
    """Shows each snapshot with its time, its consistency and the space that is reserved for it. `vm snapshot list
    --all` lists the snapshots of all VMs."""

    etag_rows = (("snapshot", "vm"),)
    vm: VmRef

    def fetch(self, reader: Reader) -> Snapshots:
        return Snapshots([_to_response(reader, row) for row in service.snapshots_of(reader, self.vm)])


@action("GET /v1/vms/{vm}/snapshots/{snapshot}", permission="vm.read", summary="Show a snapshot", response=Snapshot)
class ShowSnapshot(Query, frozen=True, kw_only=True):
    """One snapshot of a VM."""

    etag_rows = (("snapshot", "vm"),)
    vm: VmRef
    snapshot: SnapshotRef

    def fetch(self, reader: Reader) -> Snapshot:
        return _to_response(reader, service.get_snapshot(reader, self.vm, self.snapshot))


@action(
    "GET /v1/snapshots",
    cli="vm snapshot list --all",
    permission="vm.read",
    summary="List the snapshots of all VMs",
    response=SnapshotsOfVms,
    examples=("girginosvm vm snapshot list --all --filter scheduled=false --sort created_at",),
)
class ListAllSnapshots(ListQuery, frozen=True, kw_only=True):
    """They are sorted by the name of their VM, unless you choose another order."""

    def fetch(self, reader: Reader) -> SnapshotsOfVms:
        request = msgspec.structs.replace(self, sort=self.sort or "vm")
        rows, cursor = fetch_page(reader, _OF_ALL_VMS, _COLUMNS, request, indexed_fields=frozenset({"vm"}))
        items = [
            SnapshotOfVm(
                **msgspec.structs.asdict(_to_response(reader, row)), vm=row.vm_name, vm_id=row.vm, project=row.project
            )
            for row in (to_record(_ListedSnapshot, row) for row in rows)
        ]
        return SnapshotsOfVms(items, cursor, reader.applied_index)
