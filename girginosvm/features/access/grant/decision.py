"""Decides whether the grants of an actor cover the objects of a request.

It runs when a request arrives, and for a command again when that is applied: meanwhile a grant may have been revoked,
or a VM moved. So its results are part of feature level 4. It does not read ``open_actions``, which may change freely.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import cache
from typing import Final

from girginosvm.core.access import Actor, needs_grant
from girginosvm.core.action import Command, Request
from girginosvm.core.errors import Forbidden, field_error
from girginosvm.core.fields import field_metadata
from girginosvm.core.texts.phrases import phrase
from girginosvm.features.access.customer.records import resolve_project
from girginosvm.features.access.grant.records import projects_with
from girginosvm.state.records import Database
from girginosvm.state.tx import Tx

_OF_VMS: Final = "SELECT project FROM vm WHERE id IN ({})"
# For each resource that belongs to a project: the query for that project.
OWNERS: Final = {
    "vm": _OF_VMS.format("?1"),
    "project": "SELECT name FROM project WHERE id = ?1",
    "disk": "SELECT project FROM disk_kept WHERE id = ?1",
    "schedule": _OF_VMS.format("SELECT vm FROM schedule WHERE id = ?1"),
    "export": _OF_VMS.format("SELECT vm FROM vm_export WHERE id = ?1"),
    "vm-backup": "SELECT project FROM vm_backup WHERE id = ?1 UNION "
    + _OF_VMS.format("SELECT vm FROM backup_run WHERE id = ?1"),
}
_OF_OPERATION: Final = _OF_VMS.format(
    "SELECT substr(subject_id, 1, 36) FROM operation WHERE id = ?1 UNION SELECT vm FROM batch_result WHERE batch = ?1"
)
_OF_REPLACED_VM: Final = _OF_VMS.format("SELECT vm FROM vm_backup WHERE id = ?1")


def check_command(tx: Tx, command: Command) -> None:
    """Refuse a command that is being applied, if its sender needs a grant for it and has none by now."""
    if needs_grant(tx.actor, type(command).action.permission):
        require_grants(tx, command, tx.actor)


def require_grants(db: Database, request: Request, actor: Actor) -> None:
    """Raise Forbidden unless the actor has the permission in each project that a request with IDs concerns.

    The error names no project, and is the same for one that does not exist.
    """
    permission = type(request).action.permission
    allowed = projects_with(db, actor, permission)
    refused = [name for name, project in _projects_concerned(db, request) if project not in allowed]
    if refused or not allowed:
        detail = phrase(
            "{actor} does not have the permission {permission} in this project", actor=actor.name, permission=permission
        )
        hint = phrase("girginosvm whoami shows your projects; their administrators can give you a role")
        errors = tuple(field_error(f"/{name}", detail) for name in refused[:1])
        raise Forbidden("permission-missing", detail, hint=hint, errors=errors)


@cache
def resources_of(kind: type[Request]) -> dict[str, str]:
    """Return for each field of a request the resource that it names, or an empty text."""
    return {name: metadata.get("ref", "") for name, metadata in field_metadata(kind).items()}


def _projects_concerned(db: Database, request: Request) -> Iterator[tuple[str, str | None]]:
    """Yield the name of each field that concerns a project, with that project. None stands for an unknown one."""
    for name, resource in resources_of(type(request)).items():
        value = getattr(request, name)
        if resource in OWNERS and value:
            for each in value if isinstance(value, tuple) else (value,):
                yield name, db.value(OWNERS[resource], (each,))
        elif name == "project" and not resource and value is not None:
            yield name, db.value(OWNERS["project"], (resolve_project(db, value),))
        elif resource == "operation" and isinstance(request, Command):
            yield from ((name, project) for project in db.column(f"{_OF_OPERATION} ORDER BY id", (value,)))
        if resource == "vm-backup" and getattr(request, "replace", False):  # the VM may have left its backups behind
            yield from ((name, project) for project in db.column(f"{_OF_REPLACED_VM} ORDER BY id", (value,)))


def may_use(db: Database, actor: Actor, permission: str, vm: str) -> bool:
    """Return whether a grant gives the actor a permission for a VM, or without a VM in any project."""
    allowed = projects_with(db, actor, permission)
    return db.value(OWNERS["vm"], (vm,)) in allowed if vm else bool(allowed)
