"""Every way in which a VM appears or grows passes the checks of a creation, and none of them prevents a recovery."""

from __future__ import annotations

import ast
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import patch

import pytest
from msgspec.structs import replace

from girginosvm import features
from girginosvm.core.action import Command
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.access.quota.commands import SetQuota
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.backup.vm_restore.queries import PreviewRestore
from girginosvm.features.cluster.node.commands import SetNodeTags
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.tenants.self_service.errors import provider_only
from girginosvm.features.tenants.self_service.offer_commands import AddOffers
from girginosvm.features.tenants.usage import admission
from girginosvm.features.transfer.vm_import.fields import ImportChoices
from girginosvm.features.transfer.vm_import.reports import CreateImport
from girginosvm.features.vm.hardware.attachment import AttachDisk
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, DetachDisk, GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.hardware.plan_commands import AddPlan, ChangePlan
from girginosvm.features.vm.order.commands import SetOrder
from girginosvm.features.vm.order.plan_commands import SetPlanContents
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import RevertSnapshot
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms
from tests.support.feature_engine import NODE, Engine
from tests.support.node_records import create_vm
from tests.support.recorded_imports import ORIGIN, SOURCE
from tests.support.self_service import Hosting
from tests.unit.features.backup.cluster_restore.test_recovered_settings import Site
from tests.unit.features.tenants.self_service.test_contracts import finish_work, order


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    new_hosting.run(AddPlan(name="large", vcpu=2, memory_mb=256, disk_gb=4))
    return new_hosting


def change(hosting: Hosting, command: Any) -> None:
    hosting.run(command)
    finish_work(hosting, command.vm)


def imported(hosting: Hosting) -> Command:
    choices = ImportChoices(name="imported", project="acme", node=NODE, pool=hosting.id("pool", "default"))
    return CreateImport(choices=choices, origin=ORIGIN, source=SOURCE)


def adopted(hosting: Hosting) -> Command:
    uuid = "11111111-2222-4333-8444-555555555555"
    domain = ObservedDomain(id=uuid, name="old", managed=False, power=PowerState.RUNNING, vcpu=1, memory_bytes=GIB)
    hosting.run(ReportUnmanagedVms(node=NODE, domains=(domain,)))
    return AdoptVm(vm=uuid, project="acme")


def with_removed_disk(hosting: Hosting) -> tuple[str, str]:
    """Return a VM that has lost its second disk, and a backup that has it."""
    vm = order(hosting, "shop")
    change(hosting, AddDisk(vm=vm, size_gb=1))
    backup = hosting.back_up(vm)
    change(hosting, DetachDisk(vm=vm, number=1))
    return vm, backup


def attached(hosting: Hosting) -> Command:
    vm, _ = with_removed_disk(hosting)
    spare = hosting.engine.reader.value("SELECT id FROM disk_kept")
    return AttachDisk(vm=vm, disk=spare)


def returned(hosting: Hosting) -> Command:
    hosting.run(DestroyVm(vm=hosting.vm, force=True, purge=True))
    hosting.report(hosting.vm, "gone")
    return RestoreBackup(backup=hosting.own["backup"])


class Way(NamedTuple):
    """``module`` is the one that writes the VM, its size or its disks."""

    module: str
    request: Callable[[Hosting], Command]


WAYS = {
    "creation": Way("vm/vm/commands", lambda h: h.creation("new")),
    "clone": Way("vm/snapshot/clone", lambda h: CloneVm(vm=h.vm, name="copy")),
    "import": Way("transfer/vm_import/new_vm", imported),
    "adoption": Way("vm/vm/adoption", adopted),
    "restore as a copy": Way("backup/vm_restore/new_vm", lambda h: RestoreBackup(backup=h.own["backup"], name="copy")),
    "restore of a deleted VM": Way("backup/vm_restore/new_vm", returned),
    "restore in place": Way(
        "backup/vm_restore/in_place", lambda h: RestoreBackup(backup=h.own["backup"], replace=True)
    ),
    "restore of one disk": Way(
        "backup/vm_restore/some_disks",
        lambda h: RestoreBackup(backup=with_removed_disk(h)[1], replace=True, purge=True, disks=(1,)),
    ),
    "rebuild": Way("vm/repair/rebuild", lambda h: RebuildVm(vm=h.vm, confirm=True)),
    "attachment": Way("vm/hardware/disk_changes", attached),
    "new disk": Way("vm/hardware/disk_changes", lambda h: AddDisk(vm=h.vm, size_gb=1)),
    "larger disk": Way("vm/hardware/disk_changes", lambda h: GrowDisk(vm=h.vm, size_gb=3)),
    "more vCPUs": Way("vm/hardware/commands", lambda h: ChangeVm(vm=h.vm, plan="", vcpu=2)),
    "another plan": Way("vm/hardware/commands", lambda h: ChangeVm(vm=h.vm, plan="large")),
    "order": Way("vm/order/commands", lambda h: SetOrder(vm=h.vm, extra_disk_gb=1)),
    "interface": Way("vm/hardware/interfaces", lambda h: AddInterface(vm=h.vm, network=h.own["network-id"])),
}
# These add nothing that a user has requested just now.
OTHER_WRITERS = {
    "administration/cluster_selftest/reports": "its VMs belong to nobody",
    "administration/join/commands": "the VM exists on its host already; it only loses an external ID that is taken",
    "backup/recovery/former_node": "it gives a VM the disks back that it had before a recovery",
    "backup/recovery/service": "an administrator recovers a VM that exists already, and no limit may keep it off",
    "backup/vm_restore/older_backups": "a node completes a restore whose backup is damaged with an older one",
    "vm/snapshot/former_disks": "it completes a restore of some disks, or the replacement of a disk by a retained one",
    "transfer/adopted_conversion/reports": "it replaces disks by others of the same size",
    "vm/disk_change/service": "it completes a request for a replicated disk",
    "vm/disk_change/tasks": "it completes a request for a replicated disk",
    "vm/hardware/disk_tasks": "it gives a disk its former size after a growth has failed",
    "vm/vm/adopted_disks": "a node reports the disks that a VM has",
    "vm/vm/legacy": "an old version of the adoption",
    "vm/vm/reports": "a node reports the size that a guest has",
    "vm/vm/rows": "it has the functions that the others call",
}
WRITING_CALLS = {
    *("insert_vm", "rows.insert_vm", "claim_disk", "rows.claim_disk", "rows.insert_disk", "rows.resize_disk"),
    *("book_guest", "changes.begin_new_disk", "changes.begin_growth"),
    *("tx.insert('vm'", "tx.insert('vm_disk'", "tx.insert('restore_disk'"),
}


def writes_sizes(source: str) -> bool:
    calls = [node for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Call)]
    names = {ast.unparse(call.func) for call in calls}
    inserts = {f"tx.insert({ast.unparse(call.args[0])}" for call in calls if ast.unparse(call.func) == "tx.insert"}
    return not WRITING_CALLS.isdisjoint(names | inserts)


def test_every_module_that_adds_or_enlarges_a_vm_is_listed() -> None:
    root, words = Path(features.__file__).parent, {call.rpartition(".")[2].partition("(")[0] for call in WRITING_CALLS}
    sources = {path.relative_to(root).with_suffix("").as_posix(): path.read_text() for path in root.rglob("*.py")}
    writers = {name for name, text in sources.items() if any(word in text for word in words) and writes_sizes(text)}
    assert writers - {way.module for way in WAYS.values()} == set(OTHER_WRITERS), "add the new way to WAYS"


@pytest.mark.parametrize("way", WAYS)
async def test_way_reaches_the_checks_and_their_refusal_changes_nothing(hosting: Hosting, way: str) -> None:
    command = WAYS[way].request(hosting)
    tables = ("vm", "vm_disk", "vm_task", "usage_interval")
    before = [hosting.engine.rows(f"SELECT * FROM {table}") for table in tables]
    with patch.object(admission, "admit", side_effect=provider_only()):
        assert hosting.refusal(command) == "provider-only"
    assert [hosting.engine.rows(f"SELECT * FROM {table}") for table in tables] == before
    assert hosting.refusal(command) == ""


async def test_revert_changes_no_size(hosting: Hosting) -> None:
    change(hosting, GrowDisk(vm=hosting.vm, size_gb=3))
    change(hosting, RevertSnapshot(vm=hosting.vm, snapshot="acme-snapshot"))
    assert (await hosting.get("/v1/vms/acme-vm"))["disk_gb"] == 3


def test_recovery_passes_a_full_quota_and_a_taken_external_id() -> None:
    with closing(Engine(level=REGISTRY.level)) as engine:
        site = Site(engine)
        engine.run(ChangeVm(vm=site.vm, external_id="service-1"))
        site.back_up()
        site.lose_node()
        create_vm(engine, "successor", external_id="service-1")
        engine.run(SetQuota(project=engine.reader.value("SELECT id FROM project"), vms=0))
        with patch.object(admission, "admit", side_effect=provider_only()):
            remarks = site.bring_back()
        assert "VM default/successor has the external ID service-1 now, so this VM gets none" in remarks
        assert engine.reader.mapping("SELECT name, external_id FROM vm") == {"mail": "", "successor": "service-1"}


async def test_vm_that_joins_loses_an_external_id_that_is_taken(hosting: Hosting) -> None:
    vm = order(hosting, "shop", external_id="service-1")
    brought = next(each for each in joining_vms(hosting.engine.reader, REGISTRY.holdings, NODE, str) if each.id == vm)
    other = "11111111-2222-4333-8444-555555555555"
    hosting.run(replace(brought, id=other, name="twin", nics=(), disks=(), rows=()))
    assert hosting.row(other)["external_id"] == ""
    assert hosting.engine.reader.column("SELECT subject_id FROM event WHERE kind = 'vm.external-id-dropped'") == [other]


async def restore_as_new(hosting: Hosting, backup: str, name: str = "copy") -> Any:
    return await hosting.ada.send("POST", f"/v1/backups/{backup}/restore", {"name": name})


@pytest.mark.parametrize("excess", ["plan", "no plan", "size", "disk", "address"])
async def test_tenant_cannot_multiply_what_a_new_vm_would_not_get(hosting: Hosting, excess: str) -> None:
    vm = order(hosting, "shop")
    changes = {
        "plan": ChangeVm(vm=vm, plan="large"),
        "no plan": ChangeVm(vm=vm, plan=""),
        "size": GrowDisk(vm=vm, size_gb=3),
        "disk": AddDisk(vm=vm, size_gb=1),
        "address": AddInterface(vm=vm, network=hosting.own["network-id"]),
    }
    change(hosting, changes[excess])
    backup = hosting.back_up(vm)
    assert (await restore_as_new(hosting, backup)).code == "provider-only"
    assert hosting.refusal(RestoreBackup(backup=backup, name="copy")) == ""


async def test_copy_of_a_tenant_has_the_present_plan_and_does_not_revive_a_service(hosting: Hosting) -> None:
    vm = order(hosting, "shop", external_id="service-1")
    backup = hosting.back_up(vm)
    hosting.run(DestroyVm(vm=vm, force=True, purge=True))
    hosting.report(vm, "gone")
    hosting.run(ChangePlan(plan="acme-plan", memory_mb=128))
    copy = (await restore_as_new(hosting, backup, "shop")).json["vm"]
    shown = await hosting.get(f"/v1/vms/{copy}")
    assert (copy == vm, hosting.row(copy)["external_id"]) == (False, "")
    assert (shown["plan"], shown["memory_mb"]) == ("acme-plan", 128)


async def test_copy_of_a_tenant_needs_a_node_in_a_location_of_its_plan(hosting: Hosting) -> None:
    hosting.run(SetNodeTags(node=NODE, tags=("ankara",)))
    hosting.run(SetPlanContents(plan="acme-plan", locations=("ankara",)))
    assert (await restore_as_new(hosting, hosting.own["backup"], "first")).code == ""
    hosting.run(SetNodeTags(node=NODE, tags=()))
    assert (await restore_as_new(hosting, hosting.own["backup"])).code == "provider-only"
    assert hosting.refusal(RestoreBackup(backup=hosting.own["backup"], name="copy")) == ""


async def test_restore_of_a_tenant_returns_no_disk_and_no_space_that_was_given_up(hosting: Hosting) -> None:
    vm, with_two = with_removed_disk(hosting)
    change(hosting, GrowDisk(vm=vm, size_gb=3))
    large = hosting.back_up(vm)
    assert "disk 0 shrinks" in str(PreviewRestore(backup=with_two, replace=True).fetch(hosting.engine.reader).remarks)
    hosting.run(RestoreBackup(backup=with_two, replace=True, purge=True, disks=(0,)))
    finish_work(hosting, vm)
    assert (await hosting.ada.send("POST", f"/v1/backups/{large}/restore", {"confirm": True})).code == "provider-only"
    assert (await hosting.ada.send("POST", f"/v1/backups/{with_two}/restore", {"confirm": True})).code == ""
    finish_work(hosting, vm)
    assert [disk["size_gb"] for disk in (await hosting.get(f"/v1/vms/{vm}"))["disks"]] == [2]


async def test_rebuild_of_a_tenant_does_not_grow_the_disk_beyond_the_plan(hosting: Hosting) -> None:
    facts = {"source": "upload", "sha256": "9" * 64, "format": "raw", "size_bytes": 1, "virtual_bytes": 3 * GIB}
    image = hosting.run(RecordImage(name="big", node=NODE, state="ready", **facts))["image"]
    hosting.run(AddOffers(images=(image,)))
    answer = await hosting.ada.send("POST", "/v1/vms/acme-vm/rebuild", {"confirm": True, "image": "big"})
    assert answer.code == "provider-only"


async def test_disk_that_stays_frees_no_quota_for_a_restored_one(hosting: Hosting) -> None:
    _, backup = with_removed_disk(hosting)
    hosting.run(SetQuota(customer=hosting.acme, disk_gb=0))
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True, purge=True, disks=(1,))) == "quota-exceeded"
    assert hosting.refusal(RestoreBackup(backup=backup, replace=True, purge=True, disks=(0,))) == ""


@pytest.mark.parametrize("is_strict", [True, False])
async def test_vm_of_a_billing_system_is_resized_and_deleted_only_by_it(hosting: Hosting, is_strict: bool) -> None:
    hosting.run(ChangePortal(strict_contracts=is_strict))
    hosting.run(AddOffers(plans=("large",)))
    vm = order(hosting, "shop", external_id="service-7")
    assert [(await hosting.get(f"/v1/vms/{each}"))["self_service"] for each in (vm, hosting.vm)] == [
        not is_strict,
        True,
    ]
    resize = await hosting.ada.send("POST", f"/v1/vms/{vm}/resize", {"plan": "large"})
    finish_work(hosting, vm)
    deletion = await hosting.ada.send("DELETE", f"/v1/vms/{vm}", {})
    assert {resize.code, deletion.code} == {"provider-only" if is_strict else ""}


@pytest.mark.parametrize("plan", ["large", ""])
async def test_copy_of_a_tenant_needs_no_offered_plan_without_strict_contracts(hosting: Hosting, plan: str) -> None:
    hosting.run(ChangePortal(strict_contracts=False))
    change(hosting, ChangeVm(vm=hosting.vm, plan=plan))
    assert (await restore_as_new(hosting, hosting.back_up(hosting.vm))).code == ""
