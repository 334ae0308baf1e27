"""Finds out how a VM is recovered, where, and what it loses. Changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import msgspec
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, NotFound, SafetyCheckFailed
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.backup.recovery.backups import choose_backup
from girginosvm.features.backup.recovery.placement import Bookings, place
from girginosvm.features.backup.recovery.records import RecoveryRequest, find_pending
from girginosvm.features.backup.vm_backup.manifest import SavedDisk, VmSpec
from girginosvm.features.backup.vm_backup.records import StoredBackup
from girginosvm.features.backup.vm_restore.live_requirements import require_possible
from girginosvm.features.backup.vm_restore.new_vm import NewVmTask
from girginosvm.features.backup.vm_restore.request import bytes_by_pool, choose_pools
from girginosvm.features.backup.vm_restore.some_disks import lacking_disks, unsaved_disk
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.node.placement_types import PlacementResult
from girginosvm.features.ha.failover.commands import require_separated, state_of_copy
from girginosvm.features.ha.shared_standby.service import choose_node
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.replica import replacement
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.shared import activity
from girginosvm.features.storage.image import service as images
from girginosvm.features.storage.pool.records import Pool
from girginosvm.features.storage.pool_encryption import clear_text
from girginosvm.features.vm.expected_vm.service import runs_elsewhere
from girginosvm.features.vm.snapshot.service import snapshots_of
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import Disk, Vm, disks_of
from girginosvm.features.vm.vm.requirements import require_uefi
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import kept_power, task_of
from girginosvm.state.reader import Reader
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx


class Promotion(msgspec.Struct, frozen=True):
    """The VM starts from the copy on ``node``."""

    node: str


class Takeover(msgspec.Struct, frozen=True):
    """``node`` fences the failed host, and uses the VM's disks in shared pools as they are."""

    node: str
    remarks: tuple[Message, ...]


class Return(msgspec.Struct, frozen=True):
    """The target of the VM's recovery has failed too, and ``node``, which has its former disks, is back."""

    node: str


class Restoration(msgspec.Struct, frozen=True, kw_only=True):
    """The VM gets the disks of a backup, in these pools."""

    backup: StoredBackup
    pools: dict[SavedDisk, Pool]
    placement: PlacementResult
    live: bool
    remarks: tuple[Message, ...]

    @property
    def node(self) -> str:
        """The ID of the node that gets the VM."""
        return self.placement.node


def is_down(db: Database, node: str) -> bool:
    """Return whether the leader cannot reach a node. The sender of a request is up, whatever the leader knows."""
    is_sender = isinstance(db, Tx) and db.node == node
    return not is_sender and db.one("SELECT 1 FROM node_away WHERE node = ?", (node,)) is not None


def require_down(db: Database, node: str) -> None:
    """Raise SafetyCheckFailed ``node-answers`` unless the leader has lost contact with a node."""
    name = nodes.get_node(db, node).name
    if not is_down(db, node):
        hint = phrase(
            "if its host has just failed, wait until girginosvm node list shows it as unreachable; "
            "girginosvm vm migrate moves the VMs of a node that works"
        )
        raise SafetyCheckFailed(
            "node-answers", phrase("nothing is recovered: node {node} is online", node=name), hint=hint
        )


def vms_to_recover(db: Database, node: str) -> dict[str, str]:
    """Return the names of a node's VMs by ID: by priority, then those with another copy, then those that are on."""
    return db.mapping(
        "SELECT id, name FROM vm LEFT JOIN ha_vm h ON h.vm = vm.id WHERE node = ? "
        f"AND NOT {activity.has_work('vm.id', activity.RESTORE_TEST)} "
        "ORDER BY ifnull(priority, 0) DESC, id NOT IN (SELECT vm FROM replica), power <> 'on', name, id",
        (node,),
    )


def no_vms(db: Database, node: str) -> NotFound:
    """Return the error for a node that has nothing to recover."""
    return NotFound("vm-missing", phrase("node {node} has no VMs", node=nodes.node_name(db, node)))


def for_batch(db: Reader | Tx, vm: str, request: RecoveryRequest) -> RecoveryRequest:
    """Return the request for one VM of a node. A replicated one has no choice of node, and only restores use a pool."""
    row = get_vm(db, vm)
    if _can_be_taken_over(db, row, disks_of(db, vm)):
        return replace(request, pool="")
    return replace(request, node="", pool="") if _outlasts_host(db, row, disks_of(db, vm)) else request


def _other_node(db: Reader | Tx, vm: Vm) -> str:
    return replacement.fallback_node(db, vm) or replicas.other_node(db, vm.id, vm.node)


def _outlasts_host(db: Reader | Tx, vm: Vm, disks: Sequence[Disk]) -> bool:
    return any(not disk.is_volume and _other_node(db, vm) for disk in disks)


def _is_being_filled(db: Reader | Tx, vm: Vm) -> bool:
    """Return whether a restore, a clone or an import has yet to give a VM its data, so that no guest has run."""
    task = task_of(db, vm.id)
    if isinstance(task, NewVmTask):
        return not (task.has_incomplete_disks and task.has_disks)
    return task is not None and (task.refuses_use or not task.has_handler)


def has_unfinished_disks(db: Reader | Tx, vm: Vm) -> bool:
    """Return whether the disks of a VM lack data that only its task can give them."""
    task = task_of(db, vm.id)
    return _is_being_filled(db, vm) or (task is not None and task.has_incomplete_disks)


def _can_be_taken_over(db: Reader | Tx, vm: Vm, disks: Sequence[Disk]) -> bool:
    return {disk.is_shared for disk in disks} == {True} and not _is_being_filled(db, vm)


def plan_recovery(
    db: Reader | Tx, vm: Vm, request: RecoveryRequest, earlier: Bookings | None = None
) -> Promotion | Takeover | Return | Restoration:
    """Return the way for a VM whose node is down. Raises the reason if there is none."""
    if vm.deletion:
        hint = phrase("girginosvm vm stop {name} cancels the deletion", name=vm.name)
        raise Conflict("vm-doomed", phrase("VM {name} is being deleted", name=vm.name), hint=hint)
    if vm.adopted:
        detail = phrase("VM {name} was adopted: girginosvm does not back it up", name=vm.name)
        raise Conflict("vm-adopted", detail, hint=phrase("repair its host"))
    _require_no_other_guest(db, vm)
    pending = find_pending(db, vm.id)
    if pending and not is_down(db, pending.node):
        return Return(pending.node)
    disks = pending.former.disks if pending else disks_of(db, vm.id)
    if _outlasts_host(db, vm, disks):
        return _plan_promotion(db, vm, _other_node(db, vm), request)
    if _can_be_taken_over(db, vm, disks):
        return _plan_takeover(db, vm, request, earlier or Bookings())
    if any(disk.is_shared for disk in disks) and not (request.backup or _is_being_filled(db, vm)):
        raise Conflict(
            "disk-unsupported",
            phrase(
                "VM {name} has disks on its failed host, and shared ones that are newer than any backup", name=vm.name
            ),
            hint=phrase(
                "repair the VM's host, or restore all disks from a backup with --from-backup; the present "
                "disks are then retained"
            ),
        )
    return _plan_restoration(db, vm, disks, request, earlier or Bookings())


def _require_no_other_guest(db: Database, vm: Vm) -> None:
    sql = "SELECT node FROM vm_foreign WHERE id = ? AND node <> ? AND state IN ('running', 'paused') ORDER BY node"
    for node in db.column(sql, (vm.id, vm.node)):
        if not is_down(db, node):
            raise runs_elsewhere(nodes.node_name(db, node))


def _plan_promotion(db: Reader | Tx, vm: Vm, other: str, request: RecoveryRequest) -> Promotion:
    """Its data has outlasted the host, so no backup may take its place."""
    where = nodes.node_name(db, other)
    if request.backup or request.pool or request.node not in ("", other):
        detail = phrase(
            "VM {name} is replicated, and can be recovered only from its copy on {node}", name=vm.name, node=where
        )
        raise Conflict("replica-elsewhere", detail, hint=phrase("leave out --from-backup, --node and --pool"))
    if is_down(db, other):
        raise Conflict(
            "node-unheard",
            phrase("the other copy of VM {name} is on node {node}, which is down too", name=vm.name, node=where),
            hint=phrase(
                "repair one of the two hosts; if {node} is lost for good, remove it, so that the VM can be "
                "recovered from a backup: girginosvm cluster remove {node} --lost",
                node=where,
            ),
        )
    standby = replicas.other_node(db, vm.id, vm.node)
    require_separated(db, vm, standby, force=False)
    state = state_of_copy(db, vm.id, other) if other == standby else "outdated"
    if state not in ("up-to-date", "consistent"):
        raise SafetyCheckFailed(
            "replica-outdated",
            phrase(
                "cannot start VM {name} on {where}: the state of the copy there is {state}",
                name=vm.name,
                where=where,
                state=state,
            ),
            hint=phrase(
                "repair its host if possible; to use this copy as it is, without the VM's later writes: "
                "girginosvm vm recover --from-replica {name} --force",
                name=vm.name,
            ),
        )
    return Promotion(other)


def _plan_takeover(db: Reader | Tx, vm: Vm, request: RecoveryRequest, earlier: Bookings) -> Takeover:
    if request.backup or request.pool:
        detail = phrase("VM {name} starts from its disks in shared pools, which have all its writes", name=vm.name)
        raise Conflict("disk-unsupported", detail, hint=phrase("leave out --from-backup and --pool"))
    node = choose_node(db, vm, request.node, earlier.memory, earlier.nodes)
    earlier.nodes[vm.id] = node
    earlier.memory[node] += vm.memory_bytes
    remarks = list(_missing_isos(db, vm, node))
    needed = {"vm_uefi": vm.firmware == "uefi", "vm_tpm": get_options(db, vm.id).tpm}
    if any(needed[table] and db.value(f"SELECT problem FROM {table} WHERE vm = ?", (vm.id,)) != "" for table in needed):
        remarks.append(
            phrase(
                "its last UEFI variables or TPM are on the failed host; disk encryption may ask for its recovery key"
            )
        )
    return Takeover(node, (*remarks, *_moved_ports(db, vm)))


def _plan_restoration(
    db: Reader | Tx, vm: Vm, disks: Sequence[Disk], request: RecoveryRequest, earlier: Bookings
) -> Restoration:
    backup, remarks = choose_backup(db, vm, request)
    spec, present = backup.spec, {disk.n: disk for disk in disks}
    require_uefi(spec.firmware, spec.options)
    restored = [  # a disk that has grown since keeps the size that was sold
        replace(disk, size_bytes=max(disk.size_bytes, present[disk.number].size_bytes))
        if disk.number in present
        else disk
        for disk in spec.disks
    ]
    chosen = {disk.number: request.pool for disk in restored} if request.pool else {d.n: d.pool for d in disks}
    pools = choose_pools(db, restored, chosen)
    needs = bytes_by_pool(pools)
    placement, takes_reserve = place(db, vm, backup, needs, request.node, earlier)
    earlier.memory[placement.node] += vm.memory_bytes
    earlier.space[placement.node] += needs
    remarks += _losses(db, vm, present, spec)
    remarks += clear_text.restore_remarks(db, pools.values(), placement.node, was_encrypted=spec.is_encrypted)
    remarks += _missing_isos(db, vm, placement.node)
    if takes_reserve:
        remarks.append(phrase("it takes memory that was reserved for failovers"))
    live = request.live and kept_power(db, vm) == "on"
    try:
        if live:
            require_possible(backup, pools.values())
    except Conflict as problem:
        live = False
        remarks.append(phrase("it starts only when its disks are complete: {reason}", reason=problem.cause))
    return Restoration(backup=backup, pools=pools, placement=placement, live=live, remarks=tuple(remarks))


def _missing_isos(db: Reader | Tx, vm: Vm, node: str) -> Iterator[Message]:
    for iso in get_options(db, vm.id).isos:
        if not images.local_file(db, iso, node):
            yield phrase(
                "the ISO image {image} is taken out of its drive, since node {node} does not have it",
                image=images.get_image(db, iso).name,
                node=nodes.node_name(db, node),
            )


def _losses(db: Reader | Tx, vm: Vm, present: Mapping[int, Disk], spec: VmSpec) -> Iterator[Message]:
    saved, left_out = [disk.number for disk in spec.disks], [disk.number for disk in spec.excluded_disks]
    for number in present:
        if number not in saved and number not in left_out:
            yield unsaved_disk(db, number)
    yield from lacking_disks(spec, [number for number in left_out if number not in present])
    for number in saved:
        if number not in present:
            yield phrase("disk {number} was removed after the backup, and comes back", number=number)
    if snapshots_of(db, vm.id):
        yield phrase(
            "the VM loses its snapshots; they stay in the retained disks, but attaching a disk deletes those in it"
        )
    if spec.firmware == "uefi" or spec.options.tpm:
        yield phrase("its UEFI variables and its TPM are those of the backup")
    if activity.is_busy(db, vm.id, *activity.ALL_WORK):
        yield phrase("the work that was in progress on it is cancelled")
    yield from _moved_ports(db, vm)
    for number in (disk.n for disk in present.values() if disk.is_shared and not _is_being_filled(db, vm)):
        yield phrase(
            "the shared disk {number} is retained with all its writes; girginosvm vm disk attach brings it back",
            number=number,
        )
    if not (all(disk.is_volume for disk in present.values()) or wishes.is_wanted(db, vm.id)):
        yield phrase("its disks were replicated; to have that again: girginosvm ha prepare {name}", name=vm.name)


def _moved_ports(db: Database, vm: Vm) -> Iterator[Message]:
    sql = "SELECT 1 FROM port_forward WHERE vm = ?1 UNION ALL SELECT 1 FROM port_forward_range WHERE vm = ?1 LIMIT 1"
    if db.one(sql, (vm.id,)):
        yield phrase("its forwarded ports are at the address of its new node")
