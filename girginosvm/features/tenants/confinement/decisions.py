"""Keeps confined users from ending the work of another user, and the settings of an operator."""

from __future__ import annotations

from girginosvm.core.errors import Conflict, Forbidden, field_error
from girginosvm.core.texts.messages import Message
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import resolve_project
from girginosvm.features.access.customer.service import customer_of_project
from girginosvm.features.cluster.operation import service as operations
from girginosvm.features.replication.protection import wishes
from girginosvm.features.replication.protection.service import nodes_of
from girginosvm.features.shared import activity
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import find_vm, has_delete_protection
from girginosvm.state.tx import Tx


def require_work_kept(tx: Tx, vm: str, *, is_forced: bool) -> None:
    """Raise Conflict if a request would cancel or change a deletion that another user began, or end a migration."""
    if (row := find_vm(tx, vm)) is None:
        return
    if row.deletion and _deleter(tx, vm) not in (None, tx.actor.id):
        detail = phrase("VM {name} is being deleted at the request of another user", name=row.name)
        raise Conflict("vm-doomed", detail, hint=phrase("ask an administrator"))
    if is_forced and activity.is_busy(tx, vm, activity.MIGRATION) and not _is_own_clone(tx, vm):
        detail = phrase("VM {name} or its disks are being moved", name=row.name)
        raise Conflict("vm-migrating", detail, hint=phrase("wait until that is done"))


def _deleter(tx: Tx, vm: str) -> str | None:
    """Return the ID of the actor who has last asked to delete a VM, or None if a failure has doomed it."""
    actor: str | None = tx.value(
        "SELECT actor_id FROM operation WHERE subject_id = ? AND kind = 'vm.destroy' ORDER BY generation DESC, id",
        (vm,),
    )
    return actor


def _is_own_clone(tx: Tx, vm: str) -> bool:
    """A clone for another node migrates there. No other migration can be that of a confined user."""
    row = tx.one(
        "SELECT 1 FROM operation WHERE subject_id = ? AND state = 'running' AND actor_id = ?",
        (operations.part_of(vm, "clone"), tx.actor.id),
    )
    return row is not None


def require_settings_kept(tx: Tx, command: ChangeVm) -> None:
    """Raise Forbidden if a change ends an operator's protection, a limit for used-up traffic, or a VM's customer."""
    if (row := find_vm(tx, command.vm)) is None:
        return
    ends_protection = command.delete_protection is False and has_delete_protection(tx, row.id)
    if ends_protection and not tx.one("SELECT 1 FROM own_protection WHERE vm = ?", (row.id,)):
        raise _refusal(
            "delete_protection", phrase("an operator has protected VM {name} against deletion", name=row.name)
        )
    if command.protect is False and _has_protection_of_operator(tx, row.id):
        raise _refusal("protect", phrase("only an operator can end the protection of VM {name}", name=row.name))
    if command.plan == "" and get_options(tx, row.id).throttled_mbit_s:
        raise _refusal(
            "plan", phrase("VM {name} cannot leave its plan: it has used up the traffic of that plan", name=row.name)
        )
    if command.project is not None:
        project = tx.value("SELECT name FROM project WHERE id = ?", (resolve_project(tx, command.project),))
        # With its customer a VM would leave its enforced security groups and its bill.
        if project and customer_of_project(tx, project) != customer_of_project(tx, row.project):
            raise _refusal("project", phrase("only an operator can change the customer of VM {name}", name=row.name))


def _has_protection_of_operator(tx: Tx, vm: str) -> bool:
    wish = wishes.find_wish(tx, vm)
    return wish.is_wanted and not wish.by_team if wish else bool(nodes_of(tx, vm))


def require_drill_kept(tx: Tx, schedule: str) -> None:
    """Raise Forbidden for the schedule of a drill, which only an operator can add."""
    if tx.one("SELECT 1 FROM schedule WHERE id = ? AND what LIKE 'drill%'", (schedule,)):
        raise _refusal("schedule", phrase("only an operator can delete the schedule of a drill"))


def _refusal(field: str, detail: Message) -> Forbidden:
    errors = (field_error(f"/{field}", detail),)
    return Forbidden("permission-missing", detail, hint=phrase("ask an administrator"), errors=errors)
