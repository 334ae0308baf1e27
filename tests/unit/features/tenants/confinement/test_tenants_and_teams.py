"""Tries each action of ``confined_actions.py`` as a tenant and as a team, with the same objects."""

import json

import msgspec
import pytest

from girginosvm.core.errors import Conflict
from girginosvm.features.access.grant.decision import resources_of
from girginosvm.features.access.grant.open_actions import OPEN_ACTIONS
from girginosvm.features.administration.batch.commands import StartVms
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.allowed_commands import RULES
from girginosvm.features.tenants.self_service.errors import for_tenant
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.state.command_hooks import CommandHooks
from tests.support.confined_actions import ACTIONS, IN_SITUATION
from tests.support.confined_users import add_parts, add_second_node, add_team, refusal, send

KINDS = {kind.action.name: kind for feature in REGISTRY.features for kind in feature.actions}
OF_TENANTS = {kind.action.name for kind in RULES}
CHANGES = sorted(ACTIONS.keys() & REGISTRY.commands.keys())
OF_BOTH = sorted(OF_TENANTS & OPEN_ACTIONS.keys())
CLOSED = ("permission-missing", "provider-only")


class Trial:
    """Sends the requests of the table. Each command is undone when it has succeeded, so all meet the same state."""

    def __init__(self, hosting, monkeypatch):
        self.hosting, self._monkeypatch = hosting, monkeypatch
        self.tenant, self.team = hosting.actor_of(hosting.ada, hosting.acme), add_team(hosting)
        add_team(hosting, "guest")
        hosting.add_forwards_and_keys()
        self.own, self.foreign = (add_parts(hosting, names) for names in (hosting.own, hosting.foreign))
        self.own["operation"] = send(hosting, StartVms(vms=(self.own["other-vm"],)), self.team)["operation"]

    def request(self, name, ids):
        kind, text = KINDS[name], json.dumps(ACTIONS[name].fields)
        for resource, value in ids.items():
            text = text.replace(f"{{{resource}}}", value)
        required = {
            each.encode_name: [ids["vm"]] if each.name == "vms" else ids.get(resources_of(kind)[each.name] or each.name)
            for each in msgspec.structs.fields(kind)
            if each.required
        }
        return msgspec.convert(required | json.loads(text), kind)

    def results(self, name, ids=None):
        """Return the code with which a tenant and a team are refused, each empty if the request has succeeded."""
        request, run_after = self.request(name, ids or self.own), CommandHooks.run_after

        def undo(hooks, tx, command):
            run_after(hooks, tx, command)
            refused = tx.value("SELECT max(problem_code) FROM batch_result")
            raise Conflict(refused or "undone", "")

        with self._monkeypatch.context() as patch:
            patch.setattr(CommandHooks, "run_after", undo)
            codes = [refusal(self.hosting, request, actor) for actor in (self.tenant, self.team)]
        return tuple("" if code == "undone" else code for code in codes)


@pytest.fixture
def trial(hosting, monkeypatch):
    return Trial(hosting, monkeypatch)


def test_table_has_each_action_that_is_open_to_tenants_or_teams():
    assert ACTIONS.keys() == OF_TENANTS | OPEN_ACTIONS.keys()


async def test_change_works_for_both_unless_a_reason_is_stated(trial):
    found, expected = {}, {}
    for name in CHANGES:
        row, (of_tenant, of_team) = ACTIONS[name], trial.results(name)
        found[name] = ["closed" if code in CLOSED else code for code in (of_tenant, of_team)]
        expected[name] = [row.refusal if name in names else "closed" for names in (OF_TENANTS, OPEN_ACTIONS)]
        assert bool(row.differs) == (name not in OF_BOTH), name
    assert found == expected


async def test_tenant_reads_the_same_in_the_portal_unless_a_reason_is_stated(trial):
    for name in sorted(ACTIONS.keys() - CHANGES):
        row, (of_tenant, of_team) = ACTIONS[name], trial.results(name)
        assert (name, of_tenant, of_team) == (name, "permission-missing", row.refusal)
        assert bool(row.differs) != bool(row.portal), name
    for path in sorted({row.portal for row in ACTIONS.values()} - {""}):
        await trial.hosting.get(path.format(vm=trial.own["vm"]))


async def test_neither_changes_what_belongs_to_another_customer(trial):
    assert [name for name in CHANGES if not all(trial.results(name, trial.foreign))] == []


async def test_neither_changes_or_copies_a_suspended_vm(trial):
    trial.hosting.run(SuspendVm(vm=trial.own["vm"]))
    others = {
        name: codes for name in CHANGES if not {*(codes := trial.results(name))} <= {"vm-suspended", *CLOSED}
    }.keys()
    assert others == {
        *("CreateVm", "CreateVpc", "RemoveVpc", "GrantAccess", "RevokeAccess", "CancelOperation"),
        *("AddForward", "ChangeForward", "RemoveForward", "SaveSshKey", "RenameSshKey", "RemoveSshKey"),
    }, "only what is not about this VM may have another result"


@pytest.mark.parametrize("situation", IN_SITUATION)
async def test_neither_ends_the_work_of_an_operator(trial, situation):
    hosting, vm = trial.hosting, trial.own["vm"]
    if situation == "deleting":
        hosting.run(DestroyVm(vm=vm, force=True))
    else:
        hosting.run(MigrateVm(vm=vm, target=add_second_node(hosting)))
    results = {name: trial.results(name) for name in OF_BOTH}
    # The portal has one code for all work that it hides.
    seen = {name: {code and for_tenant(Conflict(code, "")).code for code in codes} for name, codes in results.items()}
    assert {name: results[name] for name in seen if len(seen[name]) > 1}.keys() == IN_SITUATION[situation].keys()
    for name in ("StartVm", "StopVm", "DestroyVm", "StartVms", "StopVms", "DeleteVms"):
        assert all(trial.results(name)), name
