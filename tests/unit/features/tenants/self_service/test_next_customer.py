"""The next customer of a VM reads nothing that the former one has written, and gets its data only from the operator."""

from __future__ import annotations

import json
from collections.abc import Callable
from contextlib import closing

import pytest

from girginosvm.daemon.api.consoles import has_come_to_customer
from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject
from girginosvm.features.backup.deleted.commands import UndeleteBackup
from girginosvm.features.backup.vm_backup.commands import RemoveVmBackup, RunVmBackup
from girginosvm.features.backup.vm_backup.places import count_on_request
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from girginosvm.features.cluster.membership.removal import RemoveMember
from girginosvm.features.network.firewall.api_access import AllowApiAccess
from girginosvm.features.network.firewall.commands import SetFirewall
from girginosvm.features.network.firewall.groups import SetGroup
from girginosvm.features.network.firewall.rules import FirewallPolicy, FirewallRule
from girginosvm.features.network.firewall.service import get_firewall
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.tenants.suspension.commands import SuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.schedule.commands import AddSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.snapshot.queries import ListSnapshots
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.state.sqlite import open_writer
from tests.support.member_records import FIRST, THIRD, add_member
from tests.support.node_records import add_pool
from tests.support.self_service import Hosting

REFUSED = "disk-of-other-customer"
OFFICE = FirewallRule(source="198.51.100.7", comment="secret office")


def move_vm(hosting: Hosting, vm: str) -> None:
    hosting.run(ChangeVm(vm=vm, project="acme", name="given"))


def move_over_default(hosting: Hosting, vm: str) -> None:
    hosting.run(ChangeVm(vm=vm, project="default"))
    move_vm(hosting, vm)


def move_project(hosting: Hosting, vm: str) -> None:
    hosting.run(ChangeVm(vm=vm, name="given"))
    hosting.run(ChangeProject(project=hosting.foreign["project-id"], customer=hosting.acme))


Move = Callable[[Hosting, str], None]
EACH_WAY = pytest.mark.parametrize("move", [move_vm, move_over_default, move_project])


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    return new_hosting


def delete(hosting: Hosting, vm: str) -> None:
    hosting.run(DestroyVm(vm=vm, force=True, purge=True))
    hosting.report(vm, "gone")


@EACH_WAY
async def test_no_answer_has_a_text_of_the_former_customer(hosting: Hosting, move: Move) -> None:
    vm = hosting.foreign["vm-id"]
    hosting.run(ChangeVm(vm=vm, name="secret-name", notes="secret notes"))
    for part, body in {
        "reverse-dns": {"name": "secret.example"},
        "firewall": {"rules": [{"source": "198.51.100.7", "comment": "secret office"}]},
        "snapshots": {"name": "secret-running", "note": "secret note"},
    }.items():
        assert (await hosting.bob.send("POST", f"/v1/vms/{vm}/{part}", body)).code == ""
    move(hosting, vm)
    hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    hosting.run(DeleteSnapshot(vm=vm, snapshot=hosting.foreign["snapshot-id"]))
    hosting.finish_task(vm)
    paths = [f"/v1/vms/{vm}{part}" for part in ("", "/reverse-dns", "/firewall", "/snapshots")]
    text = json.dumps([await hosting.get(path) for path in (*paths, "/v1/events", "/v1/operations")])
    assert [word for word in ("secret", "198.51.100.7", "beta-snapshot") if word in text] == []
    assert (await hosting.get(f"/v1/vms/{vm}/snapshots"))["items"] == []
    (snapshot,) = ListSnapshots(vm=vm).fetch(hosting.engine.reader).items
    assert (snapshot.note, snapshot.other_customer) == ("secret-running: secret note", True)


@EACH_WAY
async def test_vm_loses_what_was_set_up_for_the_former_customer(hosting: Hosting, move: Move) -> None:
    vm = hosting.add_vm("gift", "beta")
    assert not has_come_to_customer(hosting.engine.reader, vm)
    for command in (
        AddForward(vm=vm, port=2222, vm_port=22),
        AddSchedule(vm=vm, what="stop", cron="0 0 1 1 *"),
        AllowApiAccess(vm=vm),
    ):
        hosting.run(command)
    hosting.run(SuspendVm(vm=vm), reason="beta has not paid")
    hosting.report(vm, "stopped")
    hosting.run(RunVmBackup(vm=vm, destination=hosting.destination))
    move(hosting, vm)
    for table in ("port_forward", "schedule", "api_access", "backup_run"):
        assert hosting.engine.rows(f"SELECT * FROM {table} WHERE vm = ?", vm) == []
    assert hosting.engine.rows("SELECT reason FROM vm_suspension WHERE vm = ?", vm) == [{"reason": ""}]
    assert has_come_to_customer(hosting.engine.reader, vm)


async def test_firewall_stays_closed_and_keeps_what_is_the_providers(hosting: Hosting) -> None:
    vm = hosting.foreign["vm-id"]
    hosting.run(SetGroup(name="monitoring", rules=(FirewallRule(protocol="tcp", ports="9100"),)))
    hosting.run(SetFirewall(vm=vm, rules=(OFFICE,), groups=("monitoring",)))
    hosting.run(SetFirewall(vm=vm, default_in="accept", confirm_within="1h"))
    move_vm(hosting, vm)
    firewall = get_firewall(hosting.engine.reader, vm)
    assert (firewall.policy, firewall.previous_json) == (FirewallPolicy(groups=("monitoring",), default_in="drop"), "")


async def test_settings_stay_when_a_vm_comes_from_the_operator_or_stays_with_its_customer(hosting: Hosting) -> None:
    hosting.run(CreateProject(name="staging", customer=hosting.acme))
    vm = hosting.add_vm("prepared", "default")
    hosting.run(SetFirewall(vm=vm, rules=(OFFICE,)))
    backup = hosting.back_up(vm)
    for project in ("acme", "staging"):
        hosting.run(ChangeVm(vm=vm, project=project))
    assert [rule.comment for rule in get_firewall(hosting.engine.reader, vm).policy.rules] == [OFFICE.comment]
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True)) == ""


async def test_backups_from_before_and_between_customers_neither_show_nor_count(hosting: Hosting) -> None:
    vm = hosting.foreign["vm-id"]
    hosting.run(ChangeVm(vm=vm, project="default"))
    hosting.back_up(vm)
    move_vm(hosting, vm)
    assert (await hosting.get(f"/v1/backups?vm={vm}"))["items"] == []
    assert count_on_request(hosting.engine.reader, vm) == 0
    hosting.back_up(vm)
    assert count_on_request(hosting.engine.reader, vm) == 1


@pytest.mark.parametrize("disks", [(), (0,)], ids=["all", "one"])
async def test_restore_in_place_needs_the_option_also_after_an_undelete(hosting: Hosting, disks: tuple[int]) -> None:
    backup = hosting.foreign["backup"]
    hosting.run(RemoveVmBackup(backup=backup))
    move_vm(hosting, hosting.foreign["vm-id"])
    hosting.run(UndeleteBackup(backup=backup))
    refused, allowed = (
        PreviewRestore(backup=backup, replace=True, purge=True, other_customer=given).fetch(hosting.engine.reader)
        for given in (False, True)
    )
    assert (REFUSED in refused.refused, refused.other_customer, allowed.refused) == (True, True, "")
    assert any("has changed its customer" in remark.says for remark in allowed.remarks)
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True, disks=disks)) == REFUSED
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True, disks=disks, other_customer=True)) == ""


@pytest.mark.parametrize(("kind", "fields"), [(RevertSnapshot, {}), (CloneVm, {"name": "copy"})])
async def test_snapshot_of_the_former_customer_needs_the_option(hosting: Hosting, kind: type, fields: dict) -> None:
    vm = hosting.add_vm("gift", "beta")
    hosting.run(CreateSnapshot(vm=vm, name="old"))
    hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    fields = fields | {"vm": vm, "snapshot": hosting.id("snapshot", "old")}
    move_vm(hosting, vm)
    assert hosting.refusal(kind(**fields)) == REFUSED
    assert hosting.refusal(kind(**fields, other_customer=True)) == ""


@pytest.mark.parametrize("by", ["operator", "tenant"])
async def test_backup_of_the_former_customer_does_not_take_the_place_of_the_vm(hosting: Hosting, by: str) -> None:
    vm, backup = hosting.foreign["vm-id"], hosting.foreign["backup"]
    move_vm(hosting, vm)
    delete(hosting, vm)
    if by == "operator":
        assert hosting.refusal(RestoreBackup(backup=backup)) == REFUSED
        copy = hosting.run(RestoreBackup(backup=backup, other_customer=True))["vm"]
    else:
        copy = (await hosting.bob.send("POST", f"/v1/backups/{backup}/restore", {"name": "beta-vm"})).json["vm"]
    assert (copy == vm, hosting.row(copy)["project"]) == (False, "beta")


async def test_vm_from_a_backup_of_a_project_that_changed_hands_lacks_the_former_settings(hosting: Hosting) -> None:
    vm = hosting.foreign["vm-id"]
    hosting.run(SetFirewall(vm=vm, rules=(OFFICE,)))
    await hosting.bob.send("POST", f"/v1/vms/{vm}/reverse-dns", {"name": "secret.example"})
    backup = hosting.back_up(vm)
    delete(hosting, vm)
    hosting.run(ChangeProject(project=hosting.foreign["project-id"], customer=hosting.acme))
    started = hosting.run(RestoreBackup(backup=backup))
    assert (started["vm"], any("former one" in remark["says"] for remark in started["remarks"])) == (vm, True)
    assert "secret" not in json.dumps(
        [await hosting.get(f"/v1/vms/{vm}/{part}") for part in ("firewall", "reverse-dns")]
    )


async def test_vm_that_is_lost_with_its_node_has_an_event_for_its_tenants(hosting: Hosting) -> None:
    for node, name in ((FIRST, "stays"), (THIRD, "lost")):
        add_member(hosting.engine, node, name)
    add_pool(hosting.engine, THIRD)
    image = hosting.engine.rows("SELECT id, name, source, sha256, size_bytes, virtual_bytes, format FROM image")[0]
    hosting.run(RecordImage(node=THIRD, state="ready", **image), node=THIRD)
    hosting.run(hosting.creation("far", node=THIRD, image=image["id"]))
    hosting.run(RemoveMember(member=THIRD, lost=True), node=FIRST)
    newest = (await hosting.get("/v1/events"))["items"][0]
    assert (newest["kind"], newest["vm_name"]) == ("vm.lost", "far")


async def test_firewall_still_drops_outgoing_connections(hosting: Hosting) -> None:
    vm = hosting.foreign["vm-id"]
    hosting.run(SetFirewall(vm=vm, default_out="drop"))
    move_vm(hosting, vm)
    assert get_firewall(hosting.engine.reader, vm).policy.default_out == "drop"


def take_snapshot(hosting: Hosting, vm: str) -> str:
    hosting.advance_time(1000)
    hosting.run(CreateSnapshot(vm=vm, name="old"))
    hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    hosting.advance_time(1000)
    return hosting.id("snapshot", "old")


@pytest.mark.parametrize(("kind", "fields"), [(RevertSnapshot, {}), (CloneVm, {"name": "copy"})])
@pytest.mark.parametrize("has_joined", [False, True])
async def test_snapshot_from_before_the_first_customer_is_only_hidden_from_tenants(
    hosting: Hosting, kind: type, fields: dict, has_joined: bool
) -> None:
    vm = hosting.add_vm("prepared", "acme" if has_joined else "default")
    snapshot = take_snapshot(hosting, vm)
    if has_joined:
        with closing(open_writer(hosting.engine.path)) as db:
            db.execute("UPDATE snapshot SET created_index = 0 WHERE id = ?", (snapshot,))
    move_vm(hosting, vm)
    assert not ListSnapshots(vm=vm).fetch(hosting.engine.reader).items[0].other_customer
    assert (await hosting.get(f"/v1/vms/{vm}/snapshots"))["items"] == []
    tenant = hosting.actor_of(hosting.ada, hosting.acme)
    assert hosting.refusal(RevertSnapshot(vm=vm, snapshot=snapshot), actor=tenant) == "snapshot-missing"
    assert hosting.refusal(kind(vm=vm, snapshot=snapshot, **fields)) == ""


@pytest.mark.parametrize("case", ["between customers", "without usage records"])
async def test_snapshot_that_may_have_data_of_the_former_customer_needs_the_option(hosting: Hosting, case: str) -> None:
    vm = hosting.add_vm("gift", "beta")
    hosting.advance_time(1000)
    if case == "between customers":
        hosting.run(ChangeVm(vm=vm, project="default"))
    snapshot = take_snapshot(hosting, vm)
    move_vm(hosting, vm)
    if case == "without usage records":
        with closing(open_writer(hosting.engine.path)) as db:
            db.execute("DELETE FROM usage_interval WHERE object = ? AND customer = ?", (vm, hosting.beta))
    assert hosting.refusal(RevertSnapshot(vm=vm, snapshot=snapshot)) == REFUSED


@pytest.mark.parametrize(("first", "code"), [("internal", ""), ("beta", REFUSED)])
async def test_backup_that_stayed_with_the_operator_needs_the_option_only_after_a_customer(
    hosting: Hosting, first: str, code: str
) -> None:
    vm = hosting.add_vm("prepared", first)
    hosting.advance_time(1000)
    hosting.run(ChangeVm(vm=vm, project="default"))
    backup = hosting.back_up(vm)
    hosting.run(RemoveVmBackup(backup=backup))
    move_vm(hosting, vm)
    hosting.run(UndeleteBackup(backup=backup))
    assert (await hosting.ada.send("POST", f"/v1/backups/{backup}/restore", {"confirm": True})).status == 404
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True)) == code
