"""Every request that only a grant allows passes here: its action, its fields, its objects, and what it reads."""

from __future__ import annotations

from collections.abc import Callable
from functools import cache
from typing import Any, Final

import msgspec

from girginosvm.core import access
from girginosvm.core.access import Actor, Role
from girginosvm.core.action import Query, Request
from girginosvm.core.errors import Forbidden, Invalid, field_error
from girginosvm.core.texts.command_names import shown_name
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.project_rights.values import closed_field, require_open_values
from girginosvm.features.access.customer.records import find_project, resolve_project
from girginosvm.features.access.customer.service import DEFAULT_PROJECT
from girginosvm.features.access.grant.decision import require_grants, resources_of
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS, open_fields
from girginosvm.features.access.grant.records import project_roles, projects_with
from girginosvm.features.access.grant.visible_rows import rows_of_projects
from girginosvm.features.access.quota.queries import ShowQuota
from girginosvm.features.backup.vm_summary.placement_preview import PreviewPlacement
from girginosvm.features.vm.defaults.queries import ShowVmDefaults
from girginosvm.features.vm.vm.commands import CreateVm
from girginosvm.state.reader import Reader

_ABOUT_NEW_VM: Final = (CreateVm, PreviewPlacement, ShowVmDefaults)


def authorize_action(actor: Actor, kind: type[Request]) -> None:
    """Raise Forbidden unless the actor's role in the cluster allows an action, or a role in a project may."""
    action = kind.action
    access.authorize_somewhere(actor, action.permission)
    if access.needs_grant(actor, action.permission) and action.name not in OPEN_ACTIONS:
        raise _closed_action(kind)


def admit(reader: Reader, request: Request, actor: Actor, resolve_names: Callable[[Any, Reader], Any]) -> Any:
    """Return a request of an open action with IDs for names, or refuse it. For a query, the reader stays filtered.

    Names are searched among the visible objects only, so that all others look as if they did not exist.
    """
    action, projects = request.action, tuple(project_roles(reader, actor))
    if reader.level < OPEN_ACTIONS[action.name].level:
        raise _closed_action(type(request))
    for name, default in _closed_fields(type(request)):
        if getattr(request, name) != default and not (name == "node" and _joins_retained_disk(reader, request, actor)):
            raise closed_field(name)
    reader.row_filter = rows_of_projects(actor, projects) if actor.role is Role.NONE else None
    request = _with_project(reader, request, projects)
    resolved = resolve_names(request, reader)
    if actor.role is not Role.NONE:  # it sees all images, but may not boot each
        reader.row_filter = rows_of_projects(actor, projects)
        _require_visible_images(reader, resolved)
    reader.row_filter = None
    require_grants(reader, resolved, actor)
    require_open_values(reader, resolved, actor)
    resolved = resolved.with_defaults(reader, actor)
    if isinstance(request, Query) and not OPEN_ACTIONS[action.name].reads_all:
        limit_reader(reader, actor, action.permission)
    return resolved


def limit_reader(reader: Reader, actor: Actor, permission: str) -> None:
    """Hide from a reader the rows of all projects in which the actor lacks a permission."""
    reader.row_filter = rows_of_projects(actor, projects_with(reader, actor, permission))


def actor_for_handler(actor: Actor, request: Request) -> Actor:
    """Return the actor in whose name the handler of an admitted request asks other nodes."""
    declaration = OPEN_ACTIONS.get(request.action.name)
    return actor.reading_all() if declaration and declaration.asks_nodes else actor


def _require_visible_images(reader: Reader, request: Request) -> None:
    for name, resource in resources_of(type(request)).items():
        image = getattr(request, name)
        if resource == "image" and image and not reader.one("SELECT 1 FROM image WHERE id = ?", (image,)):
            raise closed_field(name, image)


def _closed_action(kind: type[Request]) -> Forbidden:
    action = kind.action
    detail = phrase(
        "{what} needs a role in the whole cluster; a role in a project is not enough",
        what=shown_name(action.cli) or f"{action.method} {action.path}",
    )
    return Forbidden("permission-missing", detail, hint=phrase("ask an administrator"))


def _joins_retained_disk(reader: Reader, request: Request, actor: Actor) -> bool:
    """Return whether a new VM asks for the node of a disk that the actor may attach. No VM elsewhere can get it."""
    if not isinstance(request, CreateVm | PreviewPlacement):
        return False
    sql = (
        "SELECT project FROM disk_kept d JOIN node ON node.id = d.node WHERE ? IN (node.id, node.name) "
        "AND NOT deleting AND pool NOT IN (SELECT pool FROM shared_pool) ORDER BY d.id"
    )
    return not set(reader.column(sql, (request.node,))).isdisjoint(projects_with(reader, actor, "disk.attach"))


@cache
def _closed_fields(kind: type[Request]) -> tuple[tuple[str, object], ...]:
    return tuple(
        (each.name, each.default if each.default_factory is msgspec.NODEFAULT else each.default_factory())
        for each in msgspec.structs.fields(kind)
        if each.name not in open_fields(kind)
    )


def _with_project(reader: Reader, request: Request, projects: tuple[str, ...]) -> Request:
    """Spell a project that is given as a text as it is stored: another spelling would create a new project.

    The only project of a user takes the place of the default one for a new VM, and is the one whose quota is shown.
    """
    if isinstance(request, ShowQuota) and not request.project and projects:
        if len(projects) > 1:
            detail = phrase("name one of your projects: {names}", names=", ".join(projects))
            raise Invalid("body-invalid", detail, errors=(field_error("/project", detail),))
        return msgspec.structs.replace(request, project=projects[0])
    text = getattr(request, "project", None)
    if text is None or resources_of(type(request))["project"]:
        return request
    if text == DEFAULT_PROJECT and len(projects) == 1 and not hasattr(request, "vm"):
        text = projects[0]
    if text == DEFAULT_PROJECT and text not in projects and isinstance(request, _ABOUT_NEW_VM) and projects:
        detail = phrase("you have several projects, so you have to name the project of the new VM")
        hint = phrase("add --project with one of these: {names}", names=", ".join(projects))
        raise Forbidden("permission-missing", detail, hint=hint, errors=(field_error("/project", detail),))
    project = find_project(reader, resolve_project(reader, text) or "")
    return msgspec.structs.replace(request, project=project.name if project else text)
