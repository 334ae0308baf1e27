"""Looks up VMs and changes their desired state, for the commands of this and of other features."""

from collections.abc import Iterable

import msgspec

from girginosvm.core.errors import Conflict, Invalid, field_error
from girginosvm.core.parsing.units import GIB
from girginosvm.core.texts.messages import Message, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement import summarize
from girginosvm.features.cluster.node.placement_types import CandidateResult, GroupMembers
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.cluster.operation.responses import OperationStarted
from girginosvm.features.shared import activity
from girginosvm.features.shared.vm_view import require_vm
from girginosvm.features.vm.vm import legacy
from girginosvm.features.vm.vm.orphans import MovingVms, VmLocation
from girginosvm.features.vm.vm.records import Vm, find_vm
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.records import Record
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since


def get_vm(tx: Reader | Tx, vm: str, *, allow_deleting: bool = True) -> Vm:
    """Return a VM. Raises NotFound, or Conflict when it is being deleted and ``allow_deleting`` is false."""
    return require_vm(find_vm(tx, vm), vm, allow_deleting=allow_deleting)


def get_kept_vm(tx: Tx, vm: str) -> Vm:
    """Return a VM that a user wants to keep. Raises Conflict when it is being deleted, unless that request still
    waits for an unreachable node: then it can be taken back."""
    row = get_vm(tx, vm)
    is_waiting = row.deletion and _deletion_waits(tx, row)
    return row if is_waiting else get_vm(tx, vm, allow_deleting=False)


@since(version=2, before=legacy.deletion_waits)
def _deletion_waits(tx: Tx, row: Vm) -> bool:
    """Return whether a VM's node has been unreachable since before the first request to delete the VM.

    Such a node cannot have deleted anything yet.
    """
    return bool(nodes.unreachable_name(tx, row.node)) and is_deletion_unheard(tx, row)


def is_deletion_unheard(db: Reader | Tx, row: Vm) -> bool:
    """Return whether the first request to delete a VM came after its node, which is unreachable, was lost."""
    requested_ms = operations.first_request_ms(db, row.id, "vm.destroy")
    return requested_ms is not None and nodes.unreachable_since_ms(db, row.node) <= requested_ms


def require_not_migrating(tx: Tx, row: Vm) -> None:
    """Raise Conflict ``vm-migrating`` while a VM, or its disks, move."""
    if activity.is_busy(tx, row.id, activity.MIGRATION):
        raise Conflict(
            "vm-migrating",
            phrase("VM {name} or its disks are being moved", name=row.name),
            hint=phrase("wait until that is done, or cancel: girginosvm vm migrate --cancel {name}", name=row.name),
        )


@since(version=2, before=legacy.node_to_wait_for)
def _node_to_wait_for(tx: Tx, row: Vm) -> str:
    """Return the name of the VM's node if it is unreachable. Raises Conflict while the VM moves to another one."""
    require_not_migrating(tx, row)
    return nodes.unreachable_name(tx, row.node)


def request_change(tx: Tx, row: Vm, kind: str, **columns: str | int) -> OperationStarted:
    """Change the desired state of a VM. If its node is unreachable, the result names that node in ``waits_for``."""
    waits_for = _node_to_wait_for(tx, row)
    step = message("step.node-away", node=waits_for) if waits_for else None
    return OperationStarted(row.id, set_desired(tx, row, kind, step=step, **columns), row.node, waits_for)


def set_desired(tx: Tx, row: Vm, kind: str, *, step: Message | None = None, **columns: str | int) -> str:
    """Write the desired state as the VM's next generation. Returns the operation that waits for its node."""
    if kind in ("vm.start", "vm.stop", "vm.destroy"):
        removals.make_way(tx, row.id, kind)
    generation = row.generation + 1
    assignments = ", ".join(f"{name} = ?" for name in columns)
    tx.execute(f"UPDATE vm SET {assignments}, generation = ? WHERE id = ?", (*columns.values(), generation, row.id))
    return operations.start(
        tx,
        kind=kind,
        resource="vm",
        subject_id=row.id,
        name=row.name,
        node=row.node,
        generation=generation,
        step=step,
    )


def skip_reboots(tx: Tx, vm: str) -> None:
    """Mark all requested reboots as done. The number of requests itself never decreases, because the host may have
    counted more of them than it could report."""
    tx.execute("UPDATE vm_found SET reboots = (SELECT reboots FROM vm WHERE id = vm_found.vm) WHERE vm = ?", (vm,))


def disk_bytes(disk_gb: int, min_disk_gb: int) -> int:
    """Return the size of a VM's first disk.

    Raises Invalid ``disk-too-small`` if the image does not fit. A ``disk_gb`` of 0 means as large as the image needs.
    """
    if disk_gb and disk_gb < min_disk_gb:
        detail = phrase(
            "the disk is too small: the image needs at least {min_disk_gb} GiB, not {disk_gb}",
            min_disk_gb=min_disk_gb,
            disk_gb=disk_gb,
        )
        raise Invalid("disk-too-small", detail, errors=(field_error("/disk_gb", detail),))
    return max(disk_gb, min_disk_gb, 1) * GIB


class _GroupMember(Record, frozen=True, kw_only=True):
    id: str
    node: str
    name: str
    anti_affinity_soft: bool


def group_members_by_node(
    db: Reader | Tx, project: str, group: str, *, without_vm: str = "", with_copies: bool = False
) -> dict[str, GroupMembers]:
    """Return the VMs of an anti-affinity group, by node. Those that are being deleted, or are arriving, count too.

    ``with_copies`` adds each replicated VM to its standby node, for a VM that would stand in the way of a failover.
    """
    if not group:
        return {}
    rows = db.load(
        _GroupMember,
        "SELECT id, node, name, anti_affinity_soft FROM vm WHERE project = ? AND anti_affinity = ? "
        "AND anti_affinity <> '' AND id <> ? ORDER BY name, id",
        (project, group, without_vm),
    )
    present = dict.fromkeys((*rows, *_on_other_nodes(db, rows, "SELECT target FROM vm_migration WHERE vm = ?")))
    standby_sql = "SELECT node FROM replica WHERE vm = ? AND removing = 0 ORDER BY node"
    copies = _on_other_nodes(db, rows, standby_sql) if with_copies else []
    members: dict[str, GroupMembers] = {}
    for row in (*present, *(copy for copy in copies if copy not in present)):
        others = members.get(row.node, GroupMembers(are_copies=row not in present))
        is_exclusive = others.is_exclusive or not row.anti_affinity_soft
        members[row.node] = GroupMembers((*others.names, row.name), is_exclusive, others.are_copies)
    return members


@since(level=3, before=legacy.on_other_nodes)
def _on_other_nodes(db: Reader | Tx, rows: list[_GroupMember], sql: str) -> list[_GroupMember]:
    """Return each VM once for each node besides its own that ``sql`` selects for its ID."""
    return [
        msgspec.structs.replace(row, node=node)
        for row in rows
        for node in db.column(sql, (row.id,))
        if node != row.node
    ]


def vm_locations(reader: Reader, vms: Iterable[str]) -> dict[str, VmLocation]:
    """Return the node of each of these VMs that the cluster has, by VM id."""
    rows = reader.all(
        "SELECT vm.id, vm.node, node.name FROM vm LEFT JOIN node ON node.id = vm.node "
        "WHERE vm.id IN (SELECT value FROM json_each(?)) ORDER BY vm.id",
        (msgspec.json.encode(list(vms)).decode(),),
    )
    return {row["id"]: VmLocation(row["node"], row["name"] or row["node"]) for row in rows}


def vms_in_transit(reader: Reader, node: str) -> MovingVms:
    """Return the VMs that are arriving on a node, and those whose remains it has yet to delete."""
    left = reader.column(
        "SELECT vm FROM vm_leftover WHERE node = ?1 "
        "UNION SELECT vm FROM vm_recovered WHERE node = ?1 AND former <> '' ORDER BY vm",
        (node,),
    )
    return MovingVms(arriving=frozenset(activity.arriving_at(reader, node)), left=frozenset(left))


def save_placement(tx: Tx, vm: str, node: str, generation: int, candidates: tuple[CandidateResult, ...]) -> None:
    """Store why a VM is on its node, from ``generation`` on."""
    tx.execute("DELETE FROM placement WHERE vm = ?", (vm,))
    reasons = [
        (result.name, result.stored_text, result.message_code, result.values) for result in summarize(candidates)
    ]
    tx.insert(
        "placement",
        vm=vm,
        node=node,
        generation=generation,
        reasons=msgspec.json.encode(reasons).decode(),
        at_ms=tx.log_time_ms,
    )
