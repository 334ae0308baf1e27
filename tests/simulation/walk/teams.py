"""A walk in which a team sends each request first, while its grants and the projects of the VMs change."""

from __future__ import annotations

import msgspec

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Forbidden, NotFound
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.access.grant.records import highest_role
from girginosvm.features.registry import REGISTRY
from tests.simulation.walk.run import Run
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate

_PROJECTS = ("default", "shop")
GRANT_COMMANDS = {
    "GrantAccess": (
        25,
        lambda c: {"who": "team", "project": c.one(*_PROJECTS), "role": c.one("viewer", "operator", "admin")},
    ),
    "RevokeAccess": (10, lambda c: {"who": "team", "project": c.one(*_PROJECTS)}),
}
_MOVES = {"ChangeVm": (25, lambda c: {"vm": c.vm().name, "project": c.one(*_PROJECTS)})}
# Lists, and their field that begins with the ID of a VM.
_LISTS = {
    **{"ListVms": "id", "ListEvents": "subject_id", "ListOperations": "subject_id", "ListLeases": "vm_id"},
    **{"ListAllSnapshots": "vm_id", "ListAllSchedules": "vm_id", "ListVmBackups": "vm"},
}


class TeamRun(Run):
    """Keeps its own record of the team's roles, and compares with it what the team can change and see."""

    def __init__(self, world, cluster):
        super().__init__(world, cluster)
        self.roles, self.accepted, self.refused = {}, set(), set()
        self._execute, cluster.execute = cluster.execute, self._execute_as_team

    def _team(self, actor):
        """The audit knows a request by the name of its user, so that stays."""
        reader = self._main_cluster.engine.reader
        token = reader.value("SELECT id FROM token WHERE name = 'team'") or ""
        return msgspec.structs.replace(actor, id=token, role=Role.NONE, project_role=highest_role(reader, token))

    async def _execute_as_team(self, command, actor, **options):
        if actor.kind != "token":
            return await self._execute(command, actor, **options)
        name, has_right = command.action.name, self._has_right(command)
        try:
            result = await self._execute(command, self._team(actor), **options)
        except Forbidden, NotFound:
            result = await self._execute(command, actor, **options)
            self.refused.add(name)
            if has_right and command.action.permission in ("vm.power", "vm.delete", "access.change"):
                self._violations.append(f"rights: {command} was refused with {self.roles}")
        else:
            self.accepted.add(name)
            if not has_right:
                self._violations.append(f"rights: {command} was accepted with {self.roles}")
        if name in GRANT_COMMANDS:
            self.roles[command.project] = getattr(command, "role", None)
        return result

    def _has_right(self, command):
        vms = filter(None, map(self.find_vm, getattr(command, "vms", [getattr(command, "vm", "")]) or ()))
        projects = {vm.project for vm in vms} | {getattr(command, "project", None)} - {None}
        if command.action.name == "CreateVm" and not self.roles.get("default"):
            projects = {"shop"}
        enough = ("admin",) if command.action.name in GRANT_COMMANDS else ("admin", "operator")
        return all(self.roles.get(project) in enough for project in projects)

    def _read_results(self):
        super()._read_results()
        cluster = self._main_cluster
        reader, is_visible = (
            cluster.engine.reader,
            {vm.id: self.roles.get(vm.project) for vm in cluster.list("ListVms")},
        )
        limit_reader(reader, self._team(Actor("token", "", "team", Role.NONE)), "vm.read")
        for name, field in _LISTS.items():
            seen, stored = (
                {getattr(item, field)[:36] for item in REGISTRY.queries[name](limit=100_000).fetch(each).items}
                for each in (reader, cluster.engine.reader)
            )
            if seen & is_visible.keys() != {vm for vm in stored if is_visible.get(vm)}:
                self._violations.append(f"rights: {name} shows {sorted(seen)} with {self.roles}")


async def offer_all(run):
    """Offer to everybody all that exists by now and that belongs to nobody."""
    reader = run.cluster.engine.reader
    offers = {
        "images": reader.column("SELECT name FROM image WHERE customer = '' ORDER BY name"),
        "networks": reader.column("SELECT name FROM network WHERE project = '' ORDER BY name"),
        "pools": reader.column("SELECT name FROM pool ORDER BY name"),
        "plans": reader.column("SELECT name FROM plan ORDER BY name"),
        "devices": reader.column("SELECT name FROM device_mapping ORDER BY name"),
        "destinations": reader.column("SELECT name FROM destination ORDER BY name"),
    }
    assert await run.do("AddOffers", **offers) == ""


def walk_with_team(seed, steps, extra=None):
    async def scenario(world):
        run = await TeamRun.start(world)
        run.cluster.engine.run(
            REGISTRY.commands["RecordToken"](name="team", role="none", token_hash="a" * 64), **_by(run)
        )
        await run.do("CreateProject", name="shop")
        await run.do("GrantAccess", who="team", project="shop", role="operator")
        await offer_all(run)
        await Walk(run, GRANT_COMMANDS | _MOVES | (extra or {})).take(steps)
        return run

    return simulate(scenario, seed)


def _by(run):
    request = run.audit.new_request("RecordToken")
    return {"actor": request.user, "reason": request.reason}
