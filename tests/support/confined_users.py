"""A tenant of the customer acme, and a team with a role in its project, who send the same requests."""

from __future__ import annotations

from typing import Any

from girginosvm.core.access import TENANT_KIND, Actor, Role
from girginosvm.core.action import Command, Query, Request
from girginosvm.core.errors import Problem
from girginosvm.daemon.api.name_resolver import NameResolver
from girginosvm.daemon.api.project_rights.admission import authorize_action
from girginosvm.features.access.auth.token_commands import RecordToken
from girginosvm.features.access.grant.commands import GrantAccess
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.transfer.vm_export.commands import ExportVm
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.start_order.commands import SetStartOrder
from tests.support.feature_engine import ADMIN
from tests.support.node_records import add_node, add_pool
from tests.support.self_service import Hosting


def add_team(hosting: Hosting, name: str = "team", projects: tuple[str, ...] = ("acme",)) -> Actor:
    """Return the actor of a new token that is an administrator of these projects."""
    record = RecordToken(name=name, role="none", token_hash=name.encode().hex().ljust(64, "0"))
    token = hosting.run(record, actor=ADMIN.through_node())["token"]
    hosting.run(AddOffers(pools=(hosting.id("pool", "default"),)))
    for project in projects:
        hosting.run(GrantAccess(who=f"token:{name}", project=hosting.id("project", project), role="admin"))
    return Actor("token", token, name, Role.NONE, project_role=Role.ADMIN)


def send(hosting: Hosting, request: Request, actor: Actor) -> Any:
    """Admit a request as an agent does, and apply or answer it. A tenant's command comes from a route of the portal."""
    reader = hosting.engine.reader
    if actor.kind != TENANT_KIND or not isinstance(request, Command):
        authorize_action(actor, type(request))
        request = NameResolver(REGISTRY).resolve_for(actor, request, reader)
    if isinstance(request, Command):
        return hosting.run(request, actor=actor)
    return request.fetch(reader) if isinstance(request, Query) else None


def refusal(hosting: Hosting, request: Request, actor: Actor) -> str:
    """Send a request, and return the code of its error, or an empty text."""
    try:
        send(hosting, request, actor)
    except Problem as problem:
        return problem.code
    return ""


def add_second_node(hosting: Hosting) -> str:
    """Add a node to which VMs can migrate, and return its ID."""
    add_node(hosting.engine, "n2")
    add_pool(hosting.engine, "n2")
    return "n2"


def add_parts(hosting: Hosting, names: dict[str, str]) -> dict[str, str]:
    """Give a customer's VM a part of each kind that only teams use. Returns the IDs of all its objects by resource."""
    ids = {kind.removesuffix("-id"): value for kind, value in names.items() if kind.endswith("-id")}
    vm, other = ids["vm"], hosting.id("vm", names["nat-vm"])
    hosting.run(AddInterface(vm=vm, network=ids["vpc"]))
    hosting.finish_task(vm)
    hosting.run(AddDisk(vm=vm, size_gb=1))
    hosting.finish_task(vm)
    hosting.run(DetachDisk(vm=vm, number=1))
    hosting.finish_task(vm)
    export = hosting.run(ExportVm(vm=vm))["export"]
    hosting.finish_task(vm, size_bytes=1, consistency="crash")
    hosting.run(SetStartOrder(vm=vm, after=other))
    return ids | {
        "other-vm": other,
        "plan-name": names["plan"],
        "project-name": names["project"],
        "pool": hosting.id("pool", "default"),
        "destination": hosting.destination,
        "vm-backup": names["backup"],
        "operation": names["operation"],
        "alert": "none",
        "export": export,
        "disk": hosting.engine.rows("SELECT id FROM disk_kept WHERE project = ?", names["project"])[0]["id"],
        "schedule": hosting.run(AddSchedule(vm=vm, what="stop", cron="0 3 * * *"))["schedule"],
    }
