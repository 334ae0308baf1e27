"""Says what somebody may do. It asks the functions that decide about real requests."""

from __future__ import annotations

from typing import Any, Final

from girginosvm.core.access import RANKED_ROLES, Actor, Role, is_allowed
from girginosvm.core.action import Request
from girginosvm.core.errors import NotFound
from girginosvm.core.texts.phrases import phrase
from girginosvm.daemon.api.project_rights.hints import closed_options
from girginosvm.features.access.customer.billing import is_open_to_billing
from girginosvm.features.access.customer.service import customer_of_vm
from girginosvm.features.access.grant.decision import may_use
from girginosvm.features.access.grant.holders import get_holder
from girginosvm.features.access.grant.offered import usable
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS, open_fields
from girginosvm.features.access.grant.records import grants_of, highest_role, project_roles
from girginosvm.features.access.grant.requests import ExplainAccess, ShowOwnAccess
from girginosvm.features.access.grant.responses import AccessExplanation, AccessSource, OwnAccess, ProjectAction
from girginosvm.features.registry import REGISTRY
from girginosvm.features.shared.context import NodeContext
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.state.reader import Reader

_ABOUT_VMS: Final = tuple(
    kind
    for kind in REGISTRY.actions
    if kind.action.path.startswith(("/v1/vms/{vm}", "/v1/vm-backups/{backup}"))
    and is_allowed(Role.ADMIN, kind.action.permission)
)


def _may_send(reader: Reader, actor: Actor, kind: type[Request], vm: str) -> bool:
    if not is_allowed(actor.role, kind.action.permission):
        return kind.action.name in OPEN_ACTIONS and may_use(reader, actor, kind.action.permission, vm)
    return actor.role is not Role.BILLING or (is_open_to_billing(kind) and customer_of_vm(reader, vm) is not None)


def _explanation(reader: Reader, request: ExplainAccess, asker: Actor, now_ms: int) -> AccessExplanation:
    holder, vm = get_holder(reader, request.who, now_ms), get_vm(reader, request.vm)
    actor = Actor(holder.kind, holder.id, holder.name, holder.role, project_role=highest_role(reader, holder.id))
    grants = [grant for grant in grants_of(reader, holder.id) if grant.project == vm.project]
    if not grants and asker.role is not Role.ADMIN:
        detail = phrase("{who} has no grant of its own in project {project}", who=holder.name, project=vm.project)
        raise NotFound("grant-missing", detail, hint="girginosvm access list")
    sources = [] if holder.role is Role.NONE else [AccessSource(holder.name, holder.role.value, "cluster")]
    sources += [
        AccessSource(f"group:{grant.holder}" if grant.kind == "group" else holder.name, grant.role.value, "project")
        for grant in grants
    ]
    role = max(holder.role, *(grant.role for grant in grants), key=RANKED_ROLES.index) if grants else holder.role
    is_active = holder.state == "active"
    allowed = {kind.action.permission for kind in _ABOUT_VMS if is_active and _may_send(reader, actor, kind, vm.id)}
    return AccessExplanation(
        who=holder.name,
        state=holder.state,
        vm=vm.name,
        project=vm.project,
        role=(role if is_active else Role.NONE).value,
        sources=sources,
        allowed=sorted(allowed),
        refused=sorted({kind.action.permission for kind in _ABOUT_VMS} - allowed),
    )


def _names_in_api(kind: type[Request]) -> list[str]:
    names = dict(zip(kind.__struct_fields__, kind.__struct_encode_fields__, strict=True))
    return [names[field] for field in open_fields(kind)]


def _own_access(reader: Reader, actor: Actor) -> OwnAccess:
    projects = {project: role.value for project, role in project_roles(reader, actor).items()}
    if not projects:
        return OwnAccess(role=actor.role.value, projects={})
    kinds = {kind: kind.action for kind in REGISTRY.actions if kind.action.name in OPEN_ACTIONS}
    return OwnAccess(
        role=actor.role.value,
        projects=projects,
        actions={
            action.name: ProjectAction(action.method, action.path, action.permission, _names_in_api(kind))
            for kind, action in kinds.items()
        },
        closed_options=closed_options(actor) if actor.is_confined else {},
        pools=list(usable(reader, "pool", *projects).values()),
        destinations=list(usable(reader, "destination", *projects).values()),
    )


async def _explain(context: NodeContext, request: ExplainAccess, actor: Actor) -> AccessExplanation:
    return await context.read(
        lambda reader: _explanation(reader, request, actor, context.log_clock.now_ms(reader.log_time_ms))
    )


async def _show_own(context: NodeContext, _: ShowOwnAccess, actor: Actor) -> OwnAccess:
    return await context.read(lambda reader: _own_access(reader, actor))


HANDLERS: Final[dict[Any, Any]] = {ExplainAccess: _explain, ShowOwnAccess: _show_own}
