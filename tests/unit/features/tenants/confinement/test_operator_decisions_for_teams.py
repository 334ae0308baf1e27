"""Neither a tenant nor a team undoes what an operator has decided, by any way."""

import pytest

from girginosvm.features.administration.batch.commands import StopVms
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup, RemoveVmBackup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.cluster.safeguard.commands import SetSafeguard
from girginosvm.features.network.firewall.commands import ConfirmFirewall, SetFirewall, SetPreset
from girginosvm.features.network.firewall.groups import RemoveGroup, SetGroup
from girginosvm.features.network.firewall.records import find_firewall
from girginosvm.features.network.firewall.rules import FirewallRule
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.tenants.suspension.commands import SuspendCustomer, SuspendVm, UnsuspendVm
from girginosvm.features.tenants.usage.commands import AdjustThrottle, ReportTraffic, SetTrafficVolume
from girginosvm.features.vm.hardware.attachment import AttachDisk
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.schedule.commands import AddSchedule, RemoveSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.options import get_options
from girginosvm.features.vm.vm.power import StopVm
from tests.support.confined_users import add_second_node, add_team, refusal, send
from tests.support.feature_engine import NODE

NO_MAIL = FirewallRule(direction="out", action="drop", protocol="tcp", ports="25")
SSH = FirewallRule(protocol="tcp", ports="22")


@pytest.fixture
def team(hosting):
    return add_team(hosting)


@pytest.fixture(params=["tenant", "team"])
def user(request, hosting):
    return add_team(hosting) if request.param == "team" else hosting.actor_of(hosting.ada, hosting.acme)


def delete(hosting, **options):
    hosting.run(DestroyVm(vm=hosting.vm, force=True), **options)
    hosting.report(hosting.vm, "gone")


def restrict(hosting):
    hosting.run(SetGroup(name="no-mail", rules=(NO_MAIL,)))
    hosting.run(SetGroup(name="admins", rules=(SSH,)))
    hosting.run(SetFirewall(vm=hosting.vm, groups=("admins", "no-mail")))
    hosting.run(ChangeVm(vm=hosting.vm, network_mbit_s=1))
    hosting.finish_task(hosting.vm)


def restrictions(hosting, vm):
    reader = hosting.engine.reader
    return get_options(reader, vm).limits.network_mbit_s, find_firewall(reader, vm).policy.groups


async def test_restored_copy_has_the_present_limit_and_groups_as_a_clone_has(hosting, user):
    restrict(hosting)
    copy = send(hosting, RestoreBackup(backup=hosting.own["backup"], name="copy"), user)["vm"]
    clone = hosting.run(CloneVm(vm=hosting.vm, name="clone"))["vm"]
    assert restrictions(hosting, copy) == restrictions(hosting, clone) == (1, ("admins", "no-mail"))


async def test_deleted_vm_returns_with_its_limit_and_only_with_groups_that_block(hosting, user):
    restrict(hosting)
    later = hosting.back_up(hosting.vm)
    delete(hosting, actor=user)
    assert send(hosting, RestoreBackup(backup=hosting.own["backup"]), user)["vm"] == hosting.vm
    assert restrictions(hosting, hosting.vm) == (1, ("no-mail",))
    assert "not in all security groups" in str(send(hosting, RestoreBackup(backup=later, name="copy"), user))


async def test_deleted_group_does_not_prevent_a_restore(hosting, team):
    restrict(hosting)
    delete(hosting)
    hosting.run(RemoveGroup(group=hosting.id("security_group", "no-mail")))
    send(hosting, RestoreBackup(backup=hosting.own["backup"]), team)
    assert get_options(hosting.engine.reader, hosting.vm).limits.network_mbit_s == 1


async def test_vm_that_was_deleted_while_suspended_comes_back_only_by_an_operator(hosting, team):
    other = hosting.add_vm("other")
    hosting.run(SuspendVm(vm=hosting.vm))
    delete(hosting)
    (disk,) = hosting.engine.rows("SELECT id FROM disk_kept")
    restore = RestoreBackup(backup=hosting.own["backup"], name="copy")
    assert refusal(hosting, AttachDisk(vm=other, disk=disk["id"]), team) == "vm-suspended"
    for user in (team, hosting.actor_of(hosting.ada, hosting.acme)):
        assert refusal(hosting, restore, user) == "vm-suspended"
    hosting.run(RestoreBackup(backup=hosting.own["backup"]))
    assert refusal(hosting, restore, team) == ""


async def test_batch_leaves_out_a_suspended_vm(hosting, team):
    other = hosting.add_vm("other")
    hosting.run(SuspendVm(vm=hosting.vm))
    send(hosting, StopVms(vms=(hosting.vm, other)), team)
    codes = [row["problem_code"] for row in hosting.engine.rows("SELECT problem_code FROM batch_result ORDER BY n")]
    assert codes == ["vm-suspended", ""]
    hosting.run(UnsuspendVm(vm=hosting.vm))
    assert refusal(hosting, StopVm(vm=hosting.vm), team) == ""


async def test_move_between_projects_changes_no_customer(hosting):
    team, vm = add_team(hosting, projects=("acme", "beta")), hosting.add_vm("other")
    hosting.run(AddOffers(networks=(hosting.id("network", "default"),), images=(hosting.image,)))
    assert refusal(hosting, ChangeVm(vm=vm, project="beta"), team) == "permission-missing"
    assert refusal(hosting, ChangeVm(vm=vm, project="acme"), team) == ""
    hosting.run(SuspendCustomer(customer=hosting.acme))
    assert refusal(hosting, ChangeVm(vm=vm, project="beta"), team) == "vm-suspended"


async def test_own_rules_do_not_accept_what_a_group_blocks(hosting, user):
    restrict(hosting)
    all_out, web_out = FirewallRule(direction="out"), FirewallRule(direction="out", protocol="tcp", ports="80,443")
    codes = [
        refusal(hosting, SetFirewall(vm=hosting.vm, rules=rules), user)
        for rules in ((all_out,), (SSH, web_out), (NO_MAIL, all_out), (all_out, NO_MAIL))
    ]
    assert codes == ["rules-invalid", "", "", "rules-invalid"]


async def test_team_takes_no_vm_out_of_a_group(hosting, team):
    assert refusal(hosting, SetPreset(vm=hosting.vm, name="web"), team) == ""
    restrict(hosting)
    stranger = FirewallRule(action="drop", source="group:admins")
    hosting.run(SetFirewall(vm=hosting.vm, rules=(stranger,)))
    for command in (
        SetPreset(vm=hosting.vm, name="open"),
        SetFirewall(vm=hosting.vm, groups=("admins",)),
        SetFirewall(vm=hosting.vm, rules=()),
        SetFirewall(vm=hosting.vm, rules=(SSH, stranger)),
    ):
        assert refusal(hosting, command, team) == "rules-invalid", command
    assert refusal(hosting, SetFirewall(vm=hosting.vm, rules=(stranger, SSH)), team) == ""


async def test_team_does_not_make_the_trial_of_an_operator_permanent(hosting, team):
    restrict(hosting)
    send(hosting, SetFirewall(vm=hosting.vm, rules=(SSH,), confirm_within="1m"), team)
    assert refusal(hosting, ConfirmFirewall(vm=hosting.vm), team) == ""
    hosting.run(SetPreset(vm=hosting.vm, name="web", confirm_within="1m"))
    for command in (ConfirmFirewall(vm=hosting.vm), SetPreset(vm=hosting.vm, name="web")):
        assert refusal(hosting, command, team) == "rules-invalid"


async def test_team_ends_only_its_own_protection_against_deletion(hosting, team):
    protect, end = (ChangeVm(vm=hosting.vm, delete_protection=value) for value in (True, False))
    assert [refusal(hosting, command, team) for command in (protect, end, end, protect)] == [""] * 4
    hosting.run(protect)
    assert [refusal(hosting, command, team) for command in (protect, end)] == ["", "permission-missing"]
    hosting.run(ProtectVmBackup(backup=hosting.own["backup"]))
    assert refusal(hosting, RemoveVmBackup(backup=hosting.own["backup"]), team) == "backup-in-use"


async def test_team_can_change_its_own_deletion(hosting, team):
    for purge in (False, True):
        assert refusal(hosting, DestroyVm(vm=hosting.vm, force=True, purge=purge), team) == ""


async def test_team_keeps_a_plan_whose_traffic_is_used_up(hosting, team):
    leave = ChangeVm(vm=hosting.vm, plan="")
    hosting.run(SetTrafficVolume(plan="acme-plan", volume_gb=1, throttled_mbit_s=1))
    hosting.run(ReportTraffic(node=NODE, vms=((hosting.vm, 0, 2**31),)))
    hosting.run(AdjustThrottle(vm=hosting.vm, node=NODE))
    hosting.finish_task(hosting.vm)
    assert refusal(hosting, leave, team) == "permission-missing"


async def test_team_deletes_no_schedule_of_a_drill(hosting, team, monkeypatch):
    monkeypatch.setattr(AddSchedule, "_stored_action", lambda *_: "drill check")  # the VM has no standby node
    drill = hosting.run(AddSchedule(vm=hosting.vm, what="drill", cron="0 4 * * sun"))["schedule"]
    assert refusal(hosting, RemoveSchedule(schedule=drill), team) == "permission-missing"


async def test_only_suspensions_are_guarded_while_the_safeguard_is_off(hosting, team):
    restrict(hosting)
    hosting.run(SetSafeguard(safeguard="operator-decisions", enabled=False))
    assert refusal(hosting, SetPreset(vm=hosting.vm, name="open"), team) == ""
    hosting.run(MigrateVm(vm=hosting.vm, target=add_second_node(hosting)))
    assert refusal(hosting, StopVm(vm=hosting.vm, force=True), team) == ""
    hosting.run(SuspendVm(vm=hosting.vm))
    assert refusal(hosting, CloneVm(vm=hosting.vm, name="again"), team) == "vm-suspended"
