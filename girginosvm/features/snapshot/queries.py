"""Lists the snapshots of a VM."""

from typing import Annotated

import msgspec

from girginosvm.core.action import Query, action
from girginosvm.core.fields import VmRef, field
from girginosvm.core.host.vm_types import Consistency
from girginosvm.features.node.service import node_name
from girginosvm.features.snapshot import service
from girginosvm.features.snapshot.records import StoredSnapshot
from girginosvm.features.snapshot.volumes import usable_nodes, volumes_of
from girginosvm.features.timestamps import rfc3339
from girginosvm.features.vm.service import get_vm
from girginosvm.state.reader import Reader

SnapshotRef = Annotated[str, field("Name or ID of the snapshot.", flag="name", min_length=1, max_length=63)]


class Snapshot(msgspec.Struct, frozen=True, kw_only=True):
    """``consistency``: `stopped`: the VM was off; `frozen`: the guest agent had flushed the file systems; `crash`: as
    after a power failure; `memory`: with the running guest. ``reserved_bytes``: what it can grow to in its pool.
    ``nodes``: those that have it. The VM must be on one of them for a revert or a clone."""

    id: str
    name: str
    consistency: Consistency
    reserved_bytes: int
    note: str
    scheduled: bool
    created_at: str
    nodes: tuple[str, ...] = ()


class Snapshots(msgspec.Struct, frozen=True):
    """The oldest first."""

    items: list[Snapshot]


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
    )


@action(
    "GET /v1/vms/{vm}/snapshots",
    cli="vm snapshot list",
    permission="vm.read",
    summary="List the snapshots of a VM",
    response=Snapshots,
)
class ListSnapshots(Query, frozen=True, kw_only=True):
    """Each with its time, its consistency and the space that is reserved for it."""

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
