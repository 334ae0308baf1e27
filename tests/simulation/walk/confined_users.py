"""A walk in which a tenant and a team try requests first, while an operator suspends, limits and blocks their VMs."""

from __future__ import annotations

import random
from typing import NamedTuple

import msgspec

from girginosvm.core.access import TENANT_KIND, Role
from girginosvm.core.errors import InternalError, Problem
from girginosvm.core.tenants import actor_id
from girginosvm.features.network.firewall.records import NO_FIREWALL, find_firewall
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.allowed_commands import RULES
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.records import has_delete_protection
from girginosvm.features.vm.vm.suspensions import is_suspended
from tests.simulation.walk.actions import COMMANDS
from tests.simulation.walk.audit import Audit
from tests.simulation.walk.run import Run
from tests.simulation.walk.teams import offer_all
from tests.simulation.walk.test_vm_restores import ACTIONS
from tests.simulation.walk.walk import Walk
from tests.simulation.walk.world import simulate

_MAX_FURTHER_STEPS = 100
_GROUP, _LIMIT = "blocked", 1
_CHANGES = (*[{"network_mbit_s": _LIMIT}] * 2, {"delete_protection": True}, {"delete_protection": False})
_COPIES = tuple(REGISTRY.commands[name] for name in ("CloneVm", "ExportVm"))


def _more_often(weight, name):
    return weight, COMMANDS[name][1]


_ACTIONS = ACTIONS | {
    "CreateVm": (COMMANDS["CreateVm"][0], lambda c: COMMANDS["CreateVm"][1](c) | {"project": "acme"}),
    "ChangeVm": (40, lambda c: {"vm": c.vm().name} | c.one(*_CHANGES)),
    "SetFirewall": (25, lambda c: {"vm": c.vm().name} | c.one({"groups": [_GROUP]}, {"rules": [{"direction": "out"}]})),
    **{name: _more_often(15, name) for name in ("SuspendVm", "SetPreset", "CloneVm", "DestroyVm")},
}


class Decisions(NamedTuple):
    """What an operator can have decided for a VM."""

    is_suspended: bool
    is_limited: bool
    is_blocked: bool  # it is in the group, and no rule of its own accepts what that drops
    is_protected: bool


class _AuditWithTenants(Audit):
    def _check(self, event):
        if event.actor.startswith("acme/"):  # events name a tenant with its customer, and tenants give no reason
            event.actor = event.actor.removeprefix("acme/")
            event.why = self._requests[event.actor].reason
        return super()._check(event)


class ConfinedRun(Run):
    """Checks after each request of a tenant or a team that the operator's decisions hold, also for copies of the VM."""

    def __init__(self, world, cluster):
        super().__init__(world, cluster)
        self.audit, self.accepted, self.met = _AuditWithTenants(), set(), set()
        self.has_users = False
        self._random, self._decided, self._protected_by_team = random.Random(world.seed), {}, set()
        self._execute, cluster.execute = cluster.execute, self._execute_as_any

    async def _execute_as_any(self, command, actor, **options):
        if actor.kind != "token" or not self.has_users:
            return await self._execute(command, actor, **options)
        before, source = self._read_decisions(), self._source_of(command)
        kind = self._random.choice(("team", "operator", *["tenant" if type(command) in RULES else "team"] * 2))
        if kind != "operator":
            if source in before:
                self.met |= {name for name, is_set in before[source]._asdict().items() if is_set}
            try:
                result = await (self._as_team if kind == "team" else self._as_tenant)(command, actor, options)
            except InternalError:
                raise
            except Problem:
                pass  # a refusal undoes no decision; the invariants concern accepted commands
            else:
                self.accepted.add(kind)
                self._check(command, before, source, result.value)
                if getattr(command, "delete_protection", None) and not before[source].is_protected:
                    self._protected_by_team.add(source)
                return result
        result = await self._execute(command, actor, **options)
        if getattr(command, "delete_protection", None) is not None:
            self._protected_by_team.discard(source)
        return result

    async def _as_team(self, command, actor, options):
        token = self._main_cluster.engine.reader.value("SELECT id FROM token WHERE name = 'team'")
        team = msgspec.structs.replace(actor, id=token, role=Role.NONE, project_role=Role.OPERATOR)
        return await self._execute(command, team, **options)

    async def _as_tenant(self, command, actor, options):
        """Send the command as a route of the portal does. The audit knows a request by the name of its user."""
        cluster = self._main_cluster
        user = actor_id(cluster.engine.reader.value("SELECT id FROM customer"), "ada")
        tenant = msgspec.structs.replace(actor, kind=TENANT_KIND, id=user, role=Role.VIEWER)
        executor = cluster._create_executor(cluster.witness)
        return await executor.execute_for_tenant(command, tenant, lambda _: (), idempotency_key="", original=command)

    def _source_of(self, command):
        if backup := getattr(command, "backup", None):
            return self._main_cluster.engine.reader.value("SELECT vm FROM vm_backup WHERE id = ?", (str(backup),))
        vm = self.find_vm(getattr(command, "vm", ""))
        return vm and vm.id

    def _read_decisions(self):
        """Return the decisions for all VMs. A deleted one has those that it had last."""
        reader = self._main_cluster.engine.reader
        for vm in self._main_cluster.list("ListVms"):
            policy = (find_firewall(reader, vm.id) or NO_FIREWALL).confirmed_policy
            self._decided[vm.id] = Decisions(
                is_suspended=is_suspended(reader, vm.id),
                is_limited=get_options(reader, vm.id).limits.network_mbit_s == _LIMIT,
                is_blocked=_GROUP in policy.groups and all(rule.direction == "in" for rule in policy.rules),
                is_protected=has_delete_protection(reader, vm.id) and vm.id not in self._protected_by_team,
            )
        return dict(self._decided)

    def _check(self, command, before, source, answer):
        after = self._read_decisions()
        expected = dict(before)
        is_new = command.action.name in ("CloneVm", "RestoreBackup") and not getattr(command, "replace", False)
        if is_new and source in before:
            expected[msgspec.to_builtins(answer)["vm"]] = before[source]._replace(is_protected=False)
        for vm, decisions in expected.items():
            if lost := [name for name, was_set in decisions._asdict().items() if was_set > getattr(after[vm], name)]:
                self._violations.append(f"decisions: {command} has ended {lost} for {vm}")
        exists = source and self.find_vm(source)
        if exists and source in before and before[source].is_suspended and type(command) in (*RULES, *_COPIES):
            self._violations.append(f"decisions: {command} was accepted for a suspended VM")


class _Walk(Walk):
    async def continue_until_met(self, decisions):
        """Take further steps until both users have had success, and have met these decisions, which a seed can miss."""
        for _ in range(_MAX_FURTHER_STEPS):
            if len(self.run.accepted) < 2 or not self.run.met >= decisions:
                await self._step()


def walk_with_confined_users(seed, steps, decisions=frozenset()):
    async def scenario(world):
        run = await ConfinedRun.start(world)
        request = run.audit.new_request("RecordToken")
        token = REGISTRY.commands["RecordToken"](name="team", role="none", token_hash="a" * 64)
        run.cluster.engine.run(token, actor=request.user, reason=request.reason)
        await run.do("CreateCustomer", name="acme", email="ops@acme.example")
        await run.do("ChangeCustomer", customer="acme", self_service=True)
        await run.do("GrantAccess", who="team", project="acme", role="operator")
        await run.do("SetGroup", name=_GROUP, rules=[{"direction": "out", "action": "drop"}])
        await run.do("add_destination", name="nas")
        await offer_all(run)
        run.has_users = True
        walk = _Walk(run, _ACTIONS)
        await walk.take(steps)
        await walk.continue_until_met(decisions)
        return run

    return simulate(scenario, seed)
