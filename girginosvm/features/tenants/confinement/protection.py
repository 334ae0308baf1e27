"""Lets a confined user protect a VM only where protection is the default. No quota counts the standby node."""

from __future__ import annotations

from girginosvm.core.action import Command
from girginosvm.core.errors import Forbidden, field_error
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.replication.protection import wishes
from girginosvm.features.vm.defaults.resolver import Defaults
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import find_vm
from girginosvm.state.tx import Tx


def require_allowed(tx: Tx, command: Command) -> None:
    """Raise Forbidden if a command asks for a protection that a new VM of that project and plan would not get."""
    match command:
        case CreateVm(protect=True):
            project, plan = command.project, command.plan
        case ChangeVm(protect=True) if (row := find_vm(tx, command.vm)) and not wishes.is_wanted(tx, row.id):
            project = command.project or row.project
            plan = get_options(tx, row.id).plan if command.plan is None else command.plan
        case _:
            return
    project = tx.value("SELECT name FROM project WHERE id = ?", (project,)) or project
    if Defaults(tx, project, plan).protection().value != "on":
        detail = phrase(
            "only an operator can protect this VM, because protection is not the default in project {project}",
            project=project,
        )
        hint = phrase("ask an administrator")
        raise Forbidden("permission-missing", detail, hint=hint, errors=(field_error("/protect", detail),))
