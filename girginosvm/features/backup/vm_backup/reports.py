"""The commands with which a node begins and ends a backup, or the deletion of one.

A node begins only after its entry. After a power failure its own database may have work that ended long ago.
"""

from __future__ import annotations

from typing import Annotated, Final

import msgspec

from girginosvm.core.action import Command, action
from girginosvm.core.errors import PreconditionFailed, Problem
from girginosvm.core.fields import field
from girginosvm.core.texts.messages import Message, event_text, message
from girginosvm.core.texts.phrases import phrase
from girginosvm.core.texts.stored_messages import as_value
from girginosvm.features.access.customer.records import Project, find_project
from girginosvm.features.access.customer.service import ensure_project, project_for_stranger
from girginosvm.features.backup.cluster_restore import lines
from girginosvm.features.backup.deleted import service as deleted
from girginosvm.features.backup.deleted.records import find_deleted
from girginosvm.features.backup.destination.records import get_destination
from girginosvm.features.backup.vm_backup import places, runs
from girginosvm.features.backup.vm_backup.manifest import VmSpec, spec_to_store
from girginosvm.features.backup.vm_backup.records import BackupRun, StoredBackup, find_backup, find_run
from girginosvm.features.backup.vm_backup.service import MAY_SHARE_DAMAGE, NOT_FOUND, mark_damaged
from girginosvm.features.cluster.node import service as nodes
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.vm.vm.records import find_observed
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

# How often a backup is begun again after the agent or its host has ended during it.
MAX_ATTEMPTS: Final = 3

VmId = Annotated[str, field("ID of the VM.", max_length=64)]
NodeId = Annotated[str, field("ID of the reporting node.", max_length=64)]
BackupId = Annotated[str, field("ID of the backup.", max_length=64)]


class Failure(msgspec.Struct, frozen=True):
    """Why work on backups has failed. ``message`` has code and values of ``detail``."""

    code: Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
    detail: Annotated[str, msgspec.Meta(max_length=1000)]
    message: Message | None = None

    @classmethod
    def of(cls, problem: Problem) -> Failure:
        """Return a problem in the form of a report."""
        return cls(problem.code, problem.detail[:1000], problem.reported_message)


class CompleteBackup(msgspec.Struct, frozen=True, kw_only=True):
    """A backup that a node has written or found at a destination."""

    id: str
    cluster: str
    repository: str
    key: str
    snapshot: str
    taken_at_ms: int
    consistency: str
    spec: VmSpec
    read_bytes: int = 0
    sent_bytes: int = 0
    frozen_ms: int = 0


def _owning_project(tx: Tx, spec: VmSpec) -> str:
    """Return the project that gets a backup. A scan may find one of another cluster, or of an earlier project with the
    same name; no customer gets those."""
    if known := find_project(tx, spec.project_id):
        return str(_project_after_move(tx, spec.id, known))
    name = project_for_stranger(tx, spec.project)
    ensure_project(tx, name)
    return name


@since(level=4, before=lambda tx, vm, former: former.name)
def _project_after_move(tx: Tx, vm: str, former: Project) -> str:
    """A backup follows a VM that has changed its project since the backup began, unless the customers differ."""
    name = tx.value(
        "SELECT p.name FROM vm JOIN project p ON p.name = vm.project WHERE vm.id = ? AND p.customer IS ?",
        (vm, former.customer),
    )
    return str(name or former.name)


def insert_backup(tx: Tx, backup: CompleteBackup, **columns: str | int) -> None:
    """Add a backup to the list. ``columns`` has at least destination, node and policy."""
    spec = spec_to_store(tx, backup.spec)
    if "project" not in columns:
        columns["project"] = _owning_project(tx, spec)
    tx.insert(
        "vm_backup",
        **(msgspec.structs.asdict(backup) | {"spec": msgspec.json.encode(spec).decode()}),
        created_index=tx.index,
        vm=spec.id,
        vm_name=spec.name,
        size_bytes=sum(disk.size_bytes for disk in spec.disks),
        **columns,
    )
    lines.record_backup(tx, backup.cluster, spec.line_s, backup.taken_at_ms)
    _distrust_before_repair(tx, backup.id)


def insert_copy(tx: Tx, backup: StoredBackup, **columns: str | int) -> str:
    """List a further place of a backup, and return its ID. ``columns`` has at least destination, node and snapshot."""
    (row,) = tx.all("SELECT * FROM vm_backup WHERE id = ?", (backup.id,))
    place = places.add_place(tx, places.original_of(tx, backup.id), places.first_index(tx, backup))
    new = {"id": place, "created_index": tx.index, "verified_at_ms": 0, "damage": "", "deleter": ""}
    tx.insert("vm_backup", **row | new | columns)
    _distrust_before_repair(tx, place)
    return place


def move_place(tx: Tx, place: StoredBackup, *, repository: str, snapshot: str, node: str) -> None:
    """Let a listed place stand for another snapshot of its backup. What was known about the former one ends."""
    places.set_files(tx, place.id, repository=repository, snapshot=snapshot, node=node)
    tx.execute("UPDATE vm_backup SET damage = '', verified_at_ms = 0 WHERE id = ?", (place.id,))
    _distrust_before_repair(tx, place.id)


def await_copy(tx: Tx, place: str) -> None:
    """Let a place that its destination lacks count as damaged until a copy has written it again."""
    tx.execute("UPDATE vm_backup SET damage = ? WHERE id = ?", (NOT_FOUND, place))


def _distrust_before_repair(tx: Tx, backup: str) -> None:
    needs_repair = tx.one(
        "SELECT 1 FROM vm_backup b JOIN repository_schedule s USING (destination, repository) "
        "WHERE b.id = ? AND s.place IN ('', b.node) AND s.needs_repair",
        (backup,),
    )
    if needs_repair:  # a backup does not send the chunks that the index has
        mark_damaged(tx, (backup,), MAY_SHARE_DAMAGE)


def work_ended(backup: str) -> PreconditionFailed:
    """Return the error for a node that reports work which the log no longer has."""
    return PreconditionFailed("generation-stale", phrase("the work on {subject} has ended already", subject=backup))


def _get_own_run(tx: Tx, vm: str, node: str, backup: str) -> BackupRun:
    nodes.require_own_node(tx, node)
    run = find_run(tx, vm)
    if run is None or (run.id, run.node) != (backup, node):
        raise work_ended(backup)
    return run


@action(
    "POST /v1/vms/{vm}/backups/begin",
    permission="vmbackup.report",
    summary="Begin the backup of a VM",
    audit="begin the backup of VM {vm}",
    response=dict[str, bool],
    levels=(3,),
)
class BeginVmBackup(Command, frozen=True, kw_only=True):
    """From this entry on the disks of the VM cannot be changed. Nothing happens if the VM is being changed."""

    vm: VmId
    node: NodeId
    backup: BackupId

    def apply(self, tx: Tx) -> dict[str, bool]:
        run = _get_own_run(tx, self.vm, self.node, self.backup)
        if not runs.can_begin(tx, run):
            return {"begun": False}
        observed = find_observed(tx, self.vm)
        if observed is None or not observed.generation:
            problem = phrase("VM {name} has not been created on its node yet", name=get_vm(tx, self.vm).name)
            runs.fail_run(tx, run, "vm-busy", problem.text, problem)
            return {"begun": False}
        if run.attempts >= MAX_ATTEMPTS:
            runs.cancel_run(tx, self.vm, phrase("its node was restarted {count} times during it", count=run.attempts))
            return {"begun": False}
        tx.execute(
            "UPDATE backup_run SET attempts = attempts + 1, started_at_ms = ? WHERE vm = ?", (tx.log_time_ms, self.vm)
        )
        step = message("step.backup-copying", destination=get_destination(tx, run.destination).name)
        operations.set_step(tx, runs.subject_of(self.vm), step)
        return {"begun": True}


@action(
    "POST /v1/vms/{vm}/backups/report",
    permission="vmbackup.report",
    summary="Report the end of the backup of a VM",
    audit="report the backup of VM {vm}",
    response=dict[str, str],
    levels=(3, 4, 5),
)
class ReportVmBackup(Command, frozen=True, kw_only=True):
    """Sent when the node no longer reads the disks of the VM."""

    vm: VmId
    node: NodeId
    backup: BackupId
    result: Annotated[CompleteBackup | None, field("The backup, if it is complete.")] = None
    failure: Annotated[Failure | None, field("Otherwise, the reason.")] = None
    freeze_problem: Annotated[str, field("Why the guest has not frozen.", max_length=1000, since=2)] = ""
    full_read_reason: Annotated[str, field("Why all data of a disk was read.", max_length=1000, since=3)] = ""

    def apply(self, tx: Tx) -> dict[str, str]:
        run = _get_own_run(tx, self.vm, self.node, self.backup)
        if self.failure is not None:
            runs.fail_run(tx, run, self.failure.code, self.failure.detail, self.failure.message)
        elif self.result is not None and (self.result.id, self.result.spec.id) == (run.id, run.vm):
            columns = {"destination": run.destination, "node": run.node, "policy": run.policy}
            insert_backup(tx, self.result, duration_ms=tx.log_time_ms - run.started_at_ms, **columns)
            if self.full_read_reason:
                tx.insert("backup_full_read", backup=run.id, reason=self.full_read_reason)
            operations.finish(tx, runs.subject_of(self.vm), run.created_index)
            names = {"name": self.result.spec.name, "destination": get_destination(tx, run.destination).name}
            tx.event("vm.backed-up", "vm", self.vm, event_text("vm.backed-up", **names), backup=run.id)
            runs.note_unfrozen(tx, run, self.freeze_problem)
        return {"backup": self.backup}


@action(
    "POST /v1/vm-backups/{backup}/deletion/report",
    permission="vmbackup.report",
    summary="Report the beginning or the end of the deletion of a backup",
    audit="report the deletion of backup {backup}",
    response=dict[str, str],
    levels=(3,),
)
class ReportVmBackupDeletion(Command, frozen=True, kw_only=True):
    """After a failure the backup stays in its list."""

    backup: BackupId
    node: NodeId
    is_deleted: Annotated[bool, field("The destination no longer has it.")] = False
    failure: Annotated[Failure | None, field("Why it could not be deleted.")] = None

    def apply(self, tx: Tx) -> dict[str, str]:
        nodes.require_own_node(tx, self.node)
        row = find_backup(tx, self.backup)
        if row is None or row.deleter != self.node:
            raise work_ended(self.backup)
        if (failure := self.failure) is not None:
            operations.finish(tx, row.id, 0, code=failure.code, problem=failure.detail, problem_message=failure.message)
            why = as_value(failure.detail, failure.message)
            text = event_text("vm.backup-not-deleted", backup=row.id, name=row.vm_name, why=why)
            tx.event("vm.backup-not-deleted", "vm-backup", row.id, text, vm=row.vm)
        elif self.is_deleted:
            operations.finish(tx, row.id, 0)
            tx.execute("DELETE FROM vm_backup WHERE id = ?", (self.backup,))
            kind = "vm.backup-purged" if find_deleted(tx, row.id) else "vm.backup-deleted"
            deleted.forget(tx, row.id)
            tx.event(kind, "vm-backup", row.id, event_text(kind, backup=row.id, name=row.vm_name), vm=row.vm)
        return {"backup": self.backup}
