"""The command that cancels the work of an operation, or of all operations of a batch."""

from typing import Annotated, Final

from girginosvm.core.action import Command, action
from girginosvm.core.errors import Conflict, NotFound
from girginosvm.core.fields import NameOrId, field
from girginosvm.core.texts.messages import Message, event_text
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.administration.batch import restores
from girginosvm.features.backup.check.service import cancel_check
from girginosvm.features.backup.copies.service import cancel_copy
from girginosvm.features.backup.vm_backup import runs as backup_runs
from girginosvm.features.cluster.operation.records import Operation, find_operation
from girginosvm.features.ha.drill.proof_service import cancel_drill
from girginosvm.features.replication.replica.replacement import give_up_new_copy
from girginosvm.features.shared import activity
from girginosvm.features.vm.migration.commands import CancelMigration
from girginosvm.features.vm.vm import tasks
from girginosvm.state.tx import Tx
from girginosvm.state.versions import since

_MIGRATIONS: Final = frozenset({"vm.clone", "vm.migrate", "vm.move-disks", "vm.replicate", "vm.unreplicate"})
# Requests that are part of the desired state are ended by another request.
_OTHER_COMMANDS: Final = {
    "vm.create": "girginosvm vm delete {name} --force --purge",
    "vm.start": "girginosvm vm stop {name} --force",
    "vm.stop": "girginosvm vm start {name}",
    "vm.reboot": "girginosvm vm reboot {name} --force",
    "image.pull": "girginosvm image delete {name}",
}


@action(
    "POST /v1/operations/{operation}/cancel",
    cli="operation cancel",
    permission="operation.cancel",
    summary="Cancel long work, such as a clone or a migration",
    audit="cancel operation {operation}",
    response=dict[str, str],
    status=202,
    levels=(3, 4),
)
class CancelOperation(Command, frozen=True, kw_only=True):
    """You can cancel a clone, a new disk, a rebuild, a snapshot, a migration, an import, an export, `ha protect`,
    `ha unprotect`, a drill, a backup, the verification, copy or restore of a backup, and a batch of such work. You
    cannot cancel a live restore whose VM has started. The node stops the work and removes what is unfinished; the
    operation then fails, and the VM is as before. Work that is nearly complete is finished instead."""

    operation: Annotated[NameOrId, field("ID of the operation.", resource="operation")]

    def apply(self, tx: Tx) -> dict[str, str]:
        row = find_operation(tx, self.operation)
        if row is None:
            raise NotFound("operation-missing", phrase("there is no operation {operation}", operation=self.operation))
        kind, name = row.kind, row.subject_name
        parts = _running_parts(tx, row.id) if row.resource == "batch" else [row]
        if not restores.give_up(tx, row.id) + sum(_cancel(tx, part) for part in parts):
            if row.state != "running":
                raise Conflict(
                    "not-cancellable", phrase("operation {kind} of {name} has ended already", kind=kind, name=name)
                )
            detail = phrase("operation {kind} of {name} cannot be cancelled", kind=kind, name=name)
            raise Conflict("not-cancellable", detail, hint=_hint(row))
        subject = row.subject_id.partition("/")[0]
        tx.event("operation.cancelled", row.resource, subject, event_text("operation.cancelled", kind=kind, name=name))
        return {"cancelled": self.operation}


def _running_parts(tx: Tx, batch: str) -> list[Operation]:
    return tx.load(
        Operation,
        "SELECT * FROM operation WHERE id IN (SELECT operation FROM batch_result WHERE batch = ?) "
        "AND state = 'running' ORDER BY id",
        (batch,),
    )


def _cancel(tx: Tx, row: Operation) -> bool:
    """Let a node stop the work of an operation. Returns whether it will."""
    is_migration = row.kind in _MIGRATIONS and row.state == "running"
    vm = row.subject_id.removesuffix("/clone")
    if is_migration and activity.is_busy(tx, vm, activity.MIGRATION):
        CancelMigration(vm=vm).apply(tx)
        return True
    if is_migration and row.subject_id.endswith(" copy"):
        return _cancel_new_copy(tx, row.subject_id.removesuffix(" copy"))
    if row.kind == backup_runs.KIND and row.state == "running":
        return backup_runs.cancel_by_user(tx, row.subject_id.partition("/")[0])
    return (
        cancel_drill(tx, row)
        or cancel_check(tx, row.id)
        or cancel_copy(tx, row.id)
        or tasks.request_cancellation(tx, row.id)
    )


@since(version=2, before=lambda tx, vm: False)
def _cancel_new_copy(tx: Tx, vm: str) -> bool:
    return give_up_new_copy(tx, vm, "cancelled", phrase("the new copy was cancelled"))


def _hint(row: Operation) -> Message:
    if row.subject_id.endswith(" copy"):
        command = f"girginosvm ha protect {row.subject_name} --node NODE"
        return phrase("to end it, run this command instead: {command}", command=command)
    if row.resource != "batch" and row.kind in _OTHER_COMMANDS:
        return phrase(
            "to end it, run this command instead: {command}",
            command=_OTHER_COMMANDS[row.kind].format(name=row.subject_name),
        )
    return phrase(
        "wait until the operation ends; girginosvm operation fail {operation} marks it as failed, but does not "
        "stop the work",
        operation=row.id,
    )
