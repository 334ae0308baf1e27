"""Commands with which source and target of a migration report. They decide where the VM runs.

Until ``CompleteMigration`` is in the log, the target never resumes the VM. Afterwards, the source never does. After
``EndMigration`` the target deletes what it has. The source sends one of both. While data is copied, the target ends a
migration only if the source does not answer; the entry that comes first decides.

A protected VM stays protected until ``CompleteMigration``. A failover before that entry makes it fail.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value, decode_message
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.protection import service as protections
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.replica import service as replicas
from girginosvm.features.replication.shared_disks.service import note_end_of_guest, set_standby
from girginosvm.features.storage.pool import service as storage
from girginosvm.features.storage.pool.records import find_pool
from girginosvm.features.vm.migration import legacy
from girginosvm.features.vm.migration.disks import (
    LeftoverDisk,
    NewDisk,
    new_disks,
    new_memory_paths,
    takes_snapshots_along,
)
from girginosvm.features.vm.migration.former_files.rows import arriving_files, hand_files_over
from girginosvm.features.vm.migration.handover import is_handed_over
from girginosvm.features.vm.migration.records import Leftover, Migration
from girginosvm.features.vm.snapshot.former_disks import leave_snapshots, note_snapshots_elsewhere
from girginosvm.features.vm.snapshot.service import move_snapshots, snapshots_of
from girginosvm.features.vm.vm import rows
from girginosvm.features.vm.vm.records import LeftoverKind, Vm, disks_of, find_observed, has_only_shared_disks
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state import removals
from girginosvm.state.reader import Reader
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

VmId = Annotated[str, field("ID of the VM.", max_length=64)]
Node = Annotated[str, field("ID of the reporting node.", max_length=64)]


Generation = Annotated[int, field("Generation of the VM's desired state when it began to move.", ge=1)]


def _migration(tx: Tx, vm: str, node: str, generation: int) -> Migration | None:
    """Return the migration that a report of ``node`` is about, or None.

    That node must have sent the report. Each migration has its own generation, so a late report has no effect on a
    later migration.
    """
    nodes.require_own_node(tx, node)
    return tx.load_one(
        Migration,
        "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm "
        "WHERE m.vm = ? AND ? IN (source, target) AND vm.generation = ?",
        (vm, node, generation),
    )


@action(
    "POST /v1/vms/{vm}/migration/ready",
    permission="vm.report",
    summary="Report that the target of a migration is ready",
    audit="report that node {node} is ready for VM {vm}",
    response=dict[str, bool],
    levels=(2,),
)
class ReportTargetReady(Command, frozen=True, kw_only=True):
    """Sent by the target. The source then begins to copy."""

    vm: VmId
    node: Node
    generation: Generation
    port: Annotated[int, field("TCP port on which the target listens.", ge=1, le=65535)]
    root: Annotated[str, field("Root directory of the node; other than / in test environments.", max_length=1000)] = "/"

    def apply(self, tx: Tx) -> dict[str, bool]:
        row = _migration(tx, self.vm, self.node, self.generation)
        if row is None or row.target != self.node or row.state != "preparing":
            return {"accepted": False}
        tx.execute(
            "UPDATE vm_migration SET state = 'copying', port = ?, root = ? WHERE vm = ?",
            (self.port, self.root, self.vm),
        )
        operations.set_step(tx, self.vm, _usual_step(tx, msgspec.structs.replace(row, state="copying")))
        return {"accepted": True}


@action(
    "POST /v1/vms/{vm}/migration/step",
    permission="vm.report",
    summary="Report what a migration waits for",
    audit="report what the migration of VM {vm} waits for",
    response=dict[str, bool],
    levels=(3,),
)
class ReportMigrationStep(Command, frozen=True, kw_only=True):
    """Sent by the source or the target. It becomes the step of the operation."""

    vm: VmId
    node: Node
    generation: Generation
    step: Annotated[Message | None, field("Code and values of the step; null when the wait is over.")] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        row = _migration(tx, self.vm, self.node, self.generation)
        if row is not None:
            operations.set_step(tx, self.vm, self.step or _usual_step(tx, row))
        return {"accepted": row is not None}


_USUAL_STEPS: Final = (
    "step.target-prepares",
    "step.copying",
    "step.copying-disks",
    "step.copying-stopped",
    "step.moving-shared",
)


def shows_usual_step(reader: Reader, row: Migration) -> bool:
    """Return whether the operation of a migration has the step that it has while no node waits for anything."""
    steps = reader.column("SELECT step FROM operation WHERE subject_id = ? AND state = 'running'", (row.vm,))
    messages = (decode_message(step, "step") for step in steps)
    return any(each is not None and each.code in _USUAL_STEPS for each in messages)


def _usual_step(tx: Tx, row: Migration) -> Message:
    if row.source == row.target:
        return message("step.copying-disks")
    copying = "step.copying-stopped" if row.is_offline else "step.copying"
    if has_only_shared_disks(tx, row.vm) and not any(disk.is_copied for disk in new_disks(tx, row, 0)):
        copying = "step.moving-shared"
    code = "step.target-prepares" if row.state == "preparing" else copying
    return message(code, node=nodes.node_name(tx, row.target))


@action(
    "POST /v1/vms/{vm}/migration/complete",
    permission="vm.report",
    summary="Give a VM to the target of its migration, or give it its new disks",
    audit="complete the migration of VM {vm}",
    response=dict[str, bool],
    levels=(2,),
)
class CompleteMigration(Command, frozen=True, kw_only=True):
    """Sent by the source when the VM is off there, and complete but paused on the target. A VM that only gets other
    disks is paused or off, and its new disks are complete. A replicated VM that is off needs only equal copies."""

    vm: VmId
    node: Node
    generation: Generation

    def apply(self, tx: Tx) -> dict[str, bool]:
        migration = _migration(tx, self.vm, self.node, self.generation)
        if migration is None or migration.source != self.node or migration.state != "copying":
            return {"accepted": False}
        row = get_vm(tx, self.vm)
        generation, target = row.generation + 1, migration.target
        new, used_replicas = new_disks(tx, migration, row.generation), replicas.uses_replicas(tx, self.vm)
        is_handover = is_handed_over(tx, self.vm)
        left = LeftoverKind.TAKEN_OVER if is_handover else LeftoverKind.MOVED
        kind = LeftoverKind.DISKS_REPLACED if target == self.node else left
        if not takes_snapshots_along(tx, migration):
            leave_snapshots(tx, row, {disk.number for disk in new if disk.is_copied})
        replaced = () if used_replicas else _present_disks(tx, self.vm, new)
        _leave(tx, row, self.node, (*replaced, *hand_files_over(tx, row, target)), kind)
        pools = {disk.n: disk.pool for disk in disks_of(tx, self.vm)} | {disk.number: disk.pool for disk in new}
        move_snapshots(tx, self.vm, target, pools, new_memory_paths(tx, migration, row.generation))
        rows.next_generation(tx, self.vm, node=target)
        if is_live := protections.can_migrate_protected(tx, self.vm):
            _swap_parts(tx, get_vm(tx, self.vm), self.node)
        tx.execute("DELETE FROM vm_migration WHERE vm = ?", (self.vm,))  # releases its cores on the other node
        for disk in new:
            is_whole = target == self.node or not disk.stays_linked
            rows.move_disk(tx, self.vm, disk.number, disk.pool, disk.path, disk.format, is_whole=is_whole)
        if target != self.node and not (is_handover or migration.is_offline):
            note_end_of_guest(tx, self.vm, self.node)
        removals.follow_vm(tx, self.vm)
        tx.execute("DELETE FROM vm_home WHERE vm = ? AND node = ?", (self.vm, target))
        if is_handover:
            rows.assume_state(tx, self.vm, "stopped", "migrated")
        elif (observed := find_observed(tx, self.vm)) and observed.state != "stopped" and not migration.is_offline:
            rows.assume_state(tx, self.vm, "paused", "migration")
        operations.attribute_events(tx, self.vm, generation)
        if target == self.node:
            self._record_new_disks(tx, row.name, new, used_replicas=used_replicas)
            return {"accepted": True}
        # The source's copy gives way in a conflict: DRBD takes two primaries that lose their connection for a split
        # brain, although only one has written.
        replicas.discard_copy(tx, self.vm, self.node, has_last_write=is_live)
        names = {"source": nodes.node_name(tx, self.node), "target": nodes.node_name(tx, target)}
        arrived = "step.arrived-stopped" if migration.is_offline or is_handover else "step.arrived"
        operations.set_step(tx, self.vm, message(arrived, node=names["target"]))
        tx.event("vm.migrated", "vm", self.vm, event_text("vm.migrated", name=row.name, **names))
        note_snapshots_elsewhere(tx, get_vm(tx, self.vm))
        return {"accepted": True}

    def _record_new_disks(self, tx: Tx, name: str, new: tuple[NewDisk, ...], *, used_replicas: bool) -> None:
        """Record that the VM has other disks on the same node. Copies that it no longer uses are deleted."""
        if new[0].is_replicated:
            wishes.record_complete_copy(tx, self.vm)
            kind, values = "vm.replicated", {"nodes": replicas.replica_names(tx, self.vm)}
        elif used_replicas:
            kind, values = "vm.unreplicated", {"node": nodes.node_name(tx, self.node)}
            replicas.end_replication(tx, self.vm, self.node)
        elif len(new) < len(disks_of(tx, self.vm)):
            kind, values = (
                "vm.disk-moved",
                {"number": str(new[0].number), "pool": storage.get_pool(tx, new[0].pool).name},
            )
        else:
            kind, values = "vm.disks-moved", {"pool": storage.get_pool(tx, new[0].pool).name}
        tx.event(kind, "vm", self.vm, event_text(kind, name=name, **values))


def _swap_parts(tx: Tx, row: Vm, source: str) -> None:
    """Make the source the standby node of a prepared VM that has moved. Its new node has to protect it anew."""
    if protections.has_shared_standby(tx, row.id) and row.node not in protections.nodes_of(tx, row.id):
        set_standby(tx, row, source)
    else:
        protections.end_protection(tx, row.id)


@action(
    "POST /v1/vms/{vm}/migration/end",
    permission="vm.report",
    summary="End a migration: the VM stays on its node",
    audit="end the migration of VM {vm}",
    response=dict[str, bool],
    levels=(2, 3),
)
class EndMigration(Command, frozen=True, kw_only=True):
    """Sent by the source, or by another node as the target as long as nothing is copied or the source does not
    answer."""

    vm: VmId
    node: Node
    generation: Generation
    problem_code: Annotated[str, field("Error code.", max_length=64)]
    problem: Annotated[str, field("Why the VM stays.", max_length=1000)]
    problem_message: Annotated[Message | None, field("Code and values of the problem.", since=2)] = None

    def apply(self, tx: Tx) -> dict[str, bool]:
        migration = _migration(tx, self.vm, self.node, self.generation)
        if migration is None or not self._may_end(tx, migration):
            return {"accepted": False}
        fail_migration(tx, migration, self.problem_code, self.problem, self.problem_message)
        return {"accepted": True}

    def _may_end(self, tx: Tx, migration: Migration) -> bool:
        return migration.source == self.node or migration.state == "preparing" or _is_source_silent(tx, migration)


@since(level=3, before=legacy.is_source_silent)
def _is_source_silent(tx: Tx, migration: Migration) -> bool:
    return bool(unresponsive_name(tx, migration.source))


def unresponsive_name(db: Reader | Tx, node: str) -> str:
    """Return the name of a node if the leader cannot reach it or its reports are missing, or else an empty text."""
    return str(db.value(f"SELECT name FROM node WHERE id = ? AND {nodes.UNRESPONSIVE_SQL}", (node,)) or "")


def cancel_for_power_off(tx: Tx, vm: str) -> None:
    """End the migration of a VM that is powered off by force, if there is one.

    No node has to agree: the target never resumes a guest without ``CompleteMigration``, which is refused from now on,
    and until then the old disks have every write.
    """
    migration = tx.load_one(
        Migration, "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.vm = ?", (vm,)
    )
    if migration is not None:
        problem = phrase("cancelled, because the VM was stopped or deleted with --force")
        fail_migration(tx, migration, "migration-cancelled", problem.text, problem)


def cancel_for_resumption(tx: Tx, vm: str) -> None:
    """End the offline migration of a VM whose suspension ends, if there is one. Nobody would start it afterwards."""
    migration = tx.load_one(
        Migration, "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.vm = ?", (vm,)
    )
    if migration is not None and migration.is_offline:
        problem = phrase("cancelled, because the suspension of the VM has ended")
        fail_migration(tx, migration, "migration-cancelled", problem.text, problem)


def cancel_first_copy(tx: Tx, vm: str, index: int) -> None:
    """End the copy to replicated disks that the log entry ``index`` has begun, if the copy still runs."""
    migration = tx.load_one(
        Migration,
        "SELECT m.*, vm.generation FROM vm_migration m JOIN vm ON vm.id = m.vm WHERE m.vm = ? AND m.created_index = ?",
        (vm, index),
    )
    if migration is not None:
        problem = phrase("cancelled, because another request for the VM goes first")
        fail_migration(tx, migration, "migration-cancelled", problem.text, problem)


@since(level=3, before=legacy.has_pool)
def _has_pool(tx: Tx, migration: Migration) -> bool:
    """Whether the pool of a migration still exists. It could be removed below feature level 3."""
    return find_pool(tx, migration.pool) is not None


def fail_migration(tx: Tx, migration: Migration, code: str, problem: str, problem_message: Message | None) -> None:
    """End a migration as failed. The VM stays where it is, and the target deletes what it has of it."""
    row = get_vm(tx, migration.vm)
    generation, target = row.generation + 1, migration.target
    has_pool = _has_pool(tx, migration)
    new = new_disks(tx, migration, row.generation) if has_pool else ()
    former = arriving_files(tx, row.id)
    tx.execute("DELETE FROM vm_migration WHERE vm = ?", (row.id,))
    if tx.one("SELECT 1 FROM node WHERE id = ?", (target,)):
        kind = LeftoverKind.DISKS_REPLACED if target == migration.source else LeftoverKind.NOT_ARRIVED
        paths = new_memory_paths(tx, migration, row.generation).values() if has_pool else ()
        memory = (LeftoverDisk(path, migration.pool, 0, "") for path in paths)
        _leave(tx, row, target, (*_incomplete_disks(tx, migration, new), *memory, *former), kind)
    if target != migration.source:
        replicas.discard_copy(tx, row.id, target)  # the VM never ran there
        protections.raise_epoch(tx, row.id)  # an automatic failback waits before it tries again
    elif any(disk.is_replicated for disk in new):
        replicas.remove_replicas(tx, row.id)
        if code != "migration-cancelled":
            wishes.record_failed_copy(tx, row.id, code, problem_message or phrase("{reason}", reason=problem))
    # A new generation lets the source check the VM, and resume it if libvirt has left it paused.
    rows.next_generation(tx, row.id)
    operations.finish(tx, row.id, generation, code=code, problem=problem, problem_message=problem_message)
    source = nodes.node_name(tx, migration.source)
    text = event_text("vm.migration-failed", name=row.name, source=source, why=as_value(problem, problem_message))
    tx.event("vm.migration-failed", "vm", row.id, text)


def _present_disks(tx: Tx, vm: str, new: tuple[NewDisk, ...]) -> tuple[LeftoverDisk, ...]:
    """Return the disks that ``new`` replaces and the files with saved memory, as leftovers of a completed migration."""
    replaced = {disk.number for disk in new if disk.is_copied}
    disks = tuple(
        LeftoverDisk(disk.path, disk.pool, disk.size_bytes, "" if disk.full_copy else disk.image)
        for disk in disks_of(tx, vm)
        if disk.n in replaced and not storage.holds_snapshots(tx, disk.path)
    )
    with_memory = (row for row in snapshots_of(tx, vm) if row.memory_path)
    return (*disks, *(LeftoverDisk(row.memory_path, row.pool, 0, "") for row in with_memory))


def _incomplete_disks(tx: Tx, migration: Migration, disks: tuple[NewDisk, ...]) -> tuple[LeftoverDisk, ...]:
    """Return the new disks of a failed migration as leftovers.

    Replicated disks are left out, because their nodes delete them by themselves, and so are those that the VM keeps.
    """
    image = tx.one("SELECT image FROM vm_disk WHERE vm = ? AND full_copy = 0 ORDER BY n LIMIT 1", (migration.vm,))
    base = image["image"] if image and migration.source != migration.target else ""
    created = (disk for disk in disks if disk.is_created)
    return tuple(LeftoverDisk(d.path, d.pool, d.size_bytes, "" if d.is_flattened else base) for d in created)


def _leave(tx: Tx, row: Vm, node: str, disks: tuple[LeftoverDisk, ...], kind: LeftoverKind) -> None:
    """Record what a node has to delete: these files and, if the VM is not there, its libvirt domain."""
    tx.insert(
        "vm_leftover",
        node=node,
        vm=row.id,
        name=row.name,
        generation=row.generation,
        disks=msgspec.json.encode(disks).decode(),
        moved=kind.value,
    )


@action(
    "POST /v1/vms/{vm}/leftover/deleted",
    permission="vm.report",
    summary="Report that a node has deleted what a migration left there",
    audit="report that node {node} has nothing of VM {vm} any more",
    response=dict[str, str],
    levels=(2,),
)
class ReportLeftover(Command, frozen=True, kw_only=True):
    """The VM can then return to this node. ``kept``: the VM is no longer in the cluster, and was never confirmed to run
    on the target. Its former disks are then retained, since they may be the only ones."""

    vm: VmId
    node: Node
    generation: Generation
    kept: Annotated[bool, field("The disks were not deleted.")] = False

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        leftover = (self.node, self.vm, self.generation)
        row = tx.load_one(Leftover, "SELECT * FROM vm_leftover WHERE node = ? AND vm = ? AND generation = ?", leftover)
        if row is not None and self.kept:
            for disk in msgspec.json.decode(row.disks, type=tuple[LeftoverDisk, ...]):
                storage.insert_retained_disk(
                    tx,
                    self.node,
                    disk.path,
                    pool=disk.pool,
                    size_bytes=disk.size_bytes,
                    image=disk.image,
                    vm_name=row.name,
                    vm=self.vm,
                )
        tx.execute("DELETE FROM vm_leftover WHERE node = ? AND vm = ? AND generation = ?", leftover)
        return {"vm": self.vm}
