"""A VM that goes to another customer gives the former one no way in, and the new one nothing of the former."""

from __future__ import annotations

import json
from contextlib import closing

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Forbidden, NotFound
from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.backup.vm_restore.commands import ReportRestoredDisks, RestoreBackup
from girginosvm.features.registry import REGISTRY
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk
from girginosvm.features.vm.repair.cloud_init import SetUserData
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, DeleteSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.commands import CreateVm
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_cluster
from tests.support.self_service import BILLING, SSH_KEY, Hosting

USER_DATA = "sealed user-data"
LOGIN, NO_LOGIN = ([SSH_KEY], USER_DATA), ([], "")


def add_gift(hosting: Hosting, project: str = "beta") -> str:
    return hosting.add_vm("gift", project, image=hosting.own["image-id"], ssh_keys=(SSH_KEY,), user_data=USER_DATA)


def login_of(hosting: Hosting, vm: str) -> tuple[list[str], str]:
    row = hosting.row(vm)
    return json.loads(row["ssh_keys"]), row["user_data"]


def hand_over_project(hosting: Hosting) -> None:
    hosting.run(ChangeProject(project=hosting.foreign["project-id"], customer=hosting.acme))


async def rebuild(hosting: Hosting, vm: str) -> None:
    answer = await hosting.ada.send("POST", f"/v1/vms/{vm}/rebuild", {"confirm": True})
    assert answer.status == 202, answer.text
    hosting.finish_task(vm)


@pytest.mark.parametrize("way", ["vm", "project", "detour"])
async def test_rebuild_has_no_keys_or_user_data_of_the_former_customer(hosting: Hosting, way: str) -> None:
    vm = add_gift(hosting)
    hosting.run(SetUserData(vm=vm, user_data="sealed draft"))
    if way == "project":
        hand_over_project(hosting)
    else:
        for project in ("default", "acme") if way == "detour" else ("acme",):
            hosting.run(ChangeVm(vm=vm, project=project))
    assert login_of(hosting, vm) == NO_LOGIN
    await rebuild(hosting, vm)
    assert login_of(hosting, vm) == NO_LOGIN


async def test_rebuild_that_runs_during_the_move_loses_its_keys(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    hosting.run(RebuildVm(vm=vm, ssh_keys=(SSH_KEY,), confirm=True))
    hosting.run(ChangeVm(vm=vm, project="acme"))
    hosting.finish_task(vm)
    assert login_of(hosting, vm) == NO_LOGIN


async def test_password_is_forgotten_when_the_vm_leaves_its_customer(hosting: Hosting) -> None:
    vm = hosting.add_vm("gift", hosting.own["project"], password="hash")
    assert hosting.engine.rows("SELECT vm FROM root_password") == [{"vm": vm}]
    hosting.run(ChangeVm(vm=vm, project="default"))
    assert hosting.engine.rows("SELECT vm FROM root_password") == []


async def test_keys_and_user_data_stay_unless_the_vm_leaves_a_customer(hosting: Hosting) -> None:
    hosting.run(CreateProject(name="staging", customer=hosting.acme))
    vm = add_gift(hosting, "default")
    for project in ("acme", "staging"):
        hosting.run(ChangeVm(vm=vm, project=project))
    await rebuild(hosting, vm)
    assert login_of(hosting, vm) == LOGIN


@pytest.mark.parametrize("moved", ["nothing", "project", "copy"])
async def test_copy_from_a_backup_has_keys_and_user_data_only_for_the_same_customer(
    hosting: Hosting, moved: str
) -> None:
    hosting.run(AddOffers(networks=(hosting.own["network-id"],)))
    options = {"network": hosting.own["network-id"], "ssh_keys": (SSH_KEY,), "user_data": USER_DATA}
    backup = hosting.back_up(hosting.add_vm("gift", "beta", **options))
    if moved == "project":
        hand_over_project(hosting)
    client = hosting.ada if moved == "project" else hosting.bob
    copy = (await client.send("POST", f"/v1/backups/{backup}/restore", {"name": "copy"})).json["vm"]
    if moved == "copy":
        hosting.run(ChangeVm(vm=copy, project="acme"))
    (task,) = hosting.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", copy)
    hosting.run(ReportRestoredDisks(vm=copy, node=NODE, task=task["created_index"], user_data=USER_DATA))
    assert login_of(hosting, copy) == (LOGIN if moved == "nothing" else NO_LOGIN)


@pytest.mark.parametrize("moved", ["nothing", "project", "vm"])
async def test_restore_in_place_brings_back_no_keys_or_user_data_of_the_former_customer(
    hosting: Hosting, moved: str
) -> None:
    hosting.engine.raise_level(4)
    vm = add_gift(hosting)
    hosting.run(RestoreBackup(backup=hosting.back_up(vm), replace=True))
    (task,) = hosting.engine.rows("SELECT created_index FROM vm_task WHERE vm = ?", vm)
    hosting.run(ReportRestoredDisks(vm=vm, node=NODE, task=task["created_index"], user_data="sealed older"))
    if moved == "project":
        hand_over_project(hosting)
    elif moved == "vm":
        hosting.run(ChangeVm(vm=vm, project="acme"))
    hosting.finish_task(vm)
    assert login_of(hosting, vm) == (([SSH_KEY], "sealed older") if moved == "nothing" else NO_LOGIN)


def give_with_snapshot(hosting: Hosting, vm: str) -> str:
    """Give a VM of beta to acme, and return the ID of its snapshot ``old``."""
    hosting.run(CreateSnapshot(vm=vm, name="old"))
    hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    hosting.run(ChangeVm(vm=vm, project="acme"))
    return hosting.id("snapshot", "old")


async def test_snapshots_of_the_former_customer_answer_like_missing_ones(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    snapshot = give_with_snapshot(hosting, vm)
    assert (await hosting.get("/v1/vms/gift/snapshots"))["items"] == []
    for method, end, body in (("POST", "/revert", {"confirm": True}), ("POST", "/revert", {}), ("DELETE", "", {})):
        answers = [
            await hosting.ada.send(method, f"/v1/vms/gift/snapshots/{name}{end}", body)
            for name in ("never", "old", snapshot)
        ]
        assert {(each.code, each.json["detail"]) for each in answers} == {
            ("snapshot-missing", answers[0].json["detail"])
        }
    for kind in (RevertSnapshot, DeleteSnapshot):
        with pytest.raises(NotFound, match="snapshot"):
            hosting.run(kind(vm=vm, snapshot=snapshot), actor=hosting.actor_of(hosting.ada, hosting.acme))


async def test_name_of_a_hidden_snapshot_is_free(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    give_with_snapshot(hosting, vm)
    assert (await hosting.ada.send("POST", "/v1/vms/gift/snapshots", {"name": "old", "note": "mine"})).status == 202
    hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    assert [each["note"] for each in (await hosting.get("/v1/vms/gift/snapshots"))["items"]] == ["mine"]
    assert len(hosting.engine.rows("SELECT 1 FROM snapshot WHERE vm = ?", vm)) == 2
    await rebuild(hosting, vm)
    assert hosting.engine.rows("SELECT note FROM snapshot WHERE vm = ?", vm) == [{"note": "mine"}]


async def test_hidden_snapshots_go_with_the_disk_in_a_rebuild(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    give_with_snapshot(hosting, vm)
    await rebuild(hosting, vm)
    assert hosting.engine.rows("SELECT 1 FROM snapshot WHERE vm = ?", vm) == []


async def test_hidden_snapshots_of_several_disks_need_the_provider(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    hosting.run(AddDisk(vm=vm, size_gb=1))
    hosting.finish_task(vm)
    give_with_snapshot(hosting, vm)
    assert (await hosting.ada.send("POST", "/v1/vms/gift/rebuild", {"confirm": True})).code == "provider-only"


async def test_revert_to_before_a_rebuild_has_no_login_of_the_former_customer(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    for command in (CreateSnapshot(vm=vm, name="old"), RebuildVm(vm=vm, confirm=True, purge=True)):
        hosting.run(command)
        hosting.finish_task(vm, consistency="crash", allocated_bytes=0)
    hosting.run(ChangeVm(vm=vm, project="acme"))
    hosting.run(RevertSnapshot(vm=vm, snapshot="old"))
    hosting.finish_task(vm)
    assert login_of(hosting, vm) == NO_LOGIN


async def test_hidden_snapshot_stays_hidden_when_its_node_joins_again(hosting: Hosting) -> None:
    vm = add_gift(hosting)
    give_with_snapshot(hosting, vm)
    brought = next(each for each in joining_vms(hosting.engine.reader, REGISTRY.holdings, NODE, str) if each.id == vm)
    with closing(Engine()) as other:
        create_cluster(other)
        other.run(replace(brought, nics=()))
        assert other.rows("SELECT name, created_index FROM snapshot") == [{"name": "old", "created_index": 0}]


async def test_old_disk_that_holds_snapshots_counts_from_the_request_of_a_rebuild_on(hosting: Hosting) -> None:
    def disk_bytes() -> int:
        sql = "SELECT disk_bytes FROM usage_interval WHERE object = ? ORDER BY until_ms DESC"
        return hosting.engine.rows(sql, hosting.vm)[0]["disk_bytes"]

    before = disk_bytes()
    assert (await hosting.ada.send("POST", "/v1/vms/acme-vm/rebuild", {"confirm": True})).status == 202
    assert disk_bytes() == 2 * before


async def test_billing_system_cannot_choose_a_mac_address(hosting: Hosting) -> None:
    command = CreateVm(name="new", image=hosting.own["image-id"], project="acme", mac="02:00:00:00:00:01")
    with pytest.raises(Forbidden, match="MAC"):
        hosting.engine.run(command, actor=Actor("token", "t", "shop", Role.BILLING))


async def test_backup_of_the_former_customer_does_not_replace_the_disks_of_the_new_one(new_hosting: Hosting) -> None:
    new_hosting.run(ChangeVm(vm=new_hosting.foreign["vm-id"], project="acme"), actor=BILLING)
    restore = RestoreBackup(backup=new_hosting.foreign["backup"], replace=True, purge=True)
    assert new_hosting.refusal(restore) == "disk-of-other-customer"


@pytest.mark.parametrize(
    ("part", "body"),
    [
        ("reverse-dns", {"name": "mail.former.example"}),
        ("firewall", {"rules": [{"source": "198.51.100.7", "comment": "office of the former customer"}]}),
    ],
    ids=["reverse-dns", "firewall"],
)
async def test_new_customer_reads_no_texts_of_the_former_one(new_hosting: Hosting, part: str, body: object) -> None:
    vm = new_hosting.foreign["vm-id"]
    answer = await new_hosting.bob.send("POST", f"/v1/vms/{vm}/{part}", body)
    assert answer.code == "", answer.text
    new_hosting.run(ChangeVm(vm=vm, project="acme"), actor=BILLING)
    assert "former" not in json.dumps(await new_hosting.get(f"/v1/vms/{vm}/{part}"))
