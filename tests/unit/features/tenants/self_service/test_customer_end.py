"""One request ends a customer with all that it has, and touches nothing of anybody else."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Role
from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject
from girginosvm.features.access.customer.queries import ShowCustomer
from girginosvm.features.administration.event.commands import PruneHistory
from girginosvm.features.backup.deleted.commands import SetDeletionRules, UndeleteBackup
from girginosvm.features.backup.deleted.purge import PurgeDeletedBackups
from girginosvm.features.backup.vm_backup.commands import ProtectVmBackup
from girginosvm.features.backup.vm_backup.reports import ReportVmBackupDeletion
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.network.ipam.port_forward_commands import AddForward
from girginosvm.features.network.ipam.reverse_dns_commands import SetReverseName
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.storage.image.commands import RecordImage
from girginosvm.features.storage.image.ownership import ChangeImage
from girginosvm.features.storage.pool.commands import ReportDisk
from girginosvm.features.tenants.customer_end.chore import CUSTOMER_END
from girginosvm.features.tenants.customer_end.commands import ContinueCustomerEnd, EndCustomer
from girginosvm.features.tenants.customer_end.plan import RETRY_MS
from girginosvm.features.tenants.customer_end.queries import CustomerEnd, PreviewCustomerEnd
from girginosvm.features.tenants.suspension.commands import UnsuspendCustomer
from girginosvm.features.tenants.usage.commands import ReportTraffic
from girginosvm.features.tenants.usage.intervals import DAY_MS
from girginosvm.features.tenants.usage.queries import ListUsage
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.state.sqlite import open_writer
from tests.support.feature_engine import NODE
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.former_customer import HISTORY, USAGE, tables_with, words_of
from tests.support.node_records import add_node
from tests.support.self_service import BILLING, OPERATOR, SSH_KEY, Hosting
from tests.support.usage_records import billed_now

NODE_ACTOR = replace(OPERATOR, kind="node", id=f"node:{NODE}", name="node")


@pytest.fixture
def hosting(new_hosting: Hosting) -> Hosting:
    new_hosting.run(SetDeletionRules(keep="7d"))
    return new_hosting


def end(hosting: Hosting, **fields: Any) -> str:
    return str(hosting.run(EndCustomer(customer=hosting.acme), **({"actor": BILLING} | fields))["operation"])


def preview(hosting: Hosting) -> CustomerEnd:
    return PreviewCustomerEnd(customer=hosting.acme).fetch(hosting.engine.reader)


def let_the_node_work(hosting: Hosting) -> None:
    """Report all deletions that were requested, and continue the end, until nothing is left to do."""
    for _ in range(4):
        for vm in hosting.engine.reader.column("SELECT id FROM vm WHERE doomed <> ''"):
            hosting.report(vm, "gone")
        for disk in hosting.engine.reader.column("SELECT id FROM disk_kept WHERE deleting"):
            hosting.engine.run(ReportDisk(disk=disk, node=NODE))
        hosting.engine.run(ContinueCustomerEnd(customer=hosting.acme, node=NODE), actor=NODE_ACTOR)


def retain_disk(hosting: Hosting, name: str, project: str) -> None:
    vm = hosting.add_vm(name, project)
    hosting.run(DestroyVm(vm=vm, force=True))
    hosting.report(vm, "gone")


def state_of(hosting: Hosting, operation: str) -> str:
    return str(hosting.engine.reader.value("SELECT state FROM operation WHERE id = ?", (operation,)))


def objects(hosting: Hosting, *projects: str) -> list[Any]:
    """Return all rows of these projects. A backup also says whether its VM still exists, whoever has that now."""
    tables = ("vm", "vm_backup", "disk_kept", "network")
    sql = "SELECT * FROM {} WHERE project = ?"
    rows = (row for table in tables for name in projects for row in hosting.engine.rows(sql.format(table), name))
    return [row | {"vm_deleted_at_ms": 0} for row in rows]


async def test_only_usage_and_events_of_a_former_customer_are_left(hosting: Hosting) -> None:
    hosting.run(CreateProject(name="acme-lab", customer=hosting.acme))
    inner = hosting.add_vm("acme-inner", network=hosting.own["vpc-id"], external_id="acme-service")
    hosting.run(AddForward(vm=inner, port=2201, vm_port=22))
    hosting.run(SetReverseName(vm=hosting.vm, name="mail.acme.example"))
    hosting.run(ReportTraffic(node=NODE, vms=((inner, 1, 2),)))
    retain_disk(hosting, "acme-old", "acme-lab")
    assert (await hosting.ada.send("POST", "/v1/ssh-keys", {"public_key": SSH_KEY})).status == 201
    words = words_of(hosting.engine, hosting.acme) - {
        "acme"
    }  # plans, images and networks of the fixture have that, too
    words |= set(SSH_KEY.split()[1:])
    assert len(tables_with(hosting.engine, words)) > 25

    operation = end(hosting)
    assert billed_now(hosting.engine, hosting.acme) == []
    assert (await hosting.ada.send("GET", "/v1/vms")).status == 401
    let_the_node_work(hosting)
    assert state_of(hosting, operation) == "done"
    assert tables_with(hosting.engine, words) - HISTORY == USAGE | {"deleted_backup"}

    hosting.advance_time(8 * DAY_MS)
    hosting.engine.run(PurgeDeletedBackups(node=NODE))
    hosting.engine.run(ReportVmBackupDeletion(backup=hosting.own["backup"], node=NODE, is_deleted=True))
    hosting.advance_time(3 * DAY_MS)
    for _ in range(10):
        hosting.engine.run(PruneHistory(events_before_ms=2**46, operations_before_ms=2**46))
    assert tables_with(hosting.engine, words) - {"request"} == USAGE
    rows = ListUsage(start="2027-01", end="2027-02").fetch(hosting.engine.reader).items
    assert {row.kind for row in rows if row.customer_id == hosting.acme} == {"vm", "disk", "backup", "vpc"}


async def test_nothing_of_the_operator_or_of_another_customer_changes(hosting: Hosting) -> None:
    """The VM that has gone to beta leaves a backup with acme, and the one that has come from beta one with beta."""
    hosting.run(CreateVpc(name="own", cidr="10.9.0.0/24"))
    for project in ("default", "beta"):
        hosting.back_up(hosting.add_vm("acme-vm", project))
        retain_disk(hosting, "acme-old", project)
    gone, come = hosting.add_vm("gone"), hosting.add_vm("come", "beta")
    left_behind = hosting.back_up(gone)
    hosting.back_up(come)
    for vm, project in ((gone, "beta"), (come, "acme")):
        hosting.run(ChangeVm(vm=vm, project=project))
        hosting.report(vm, "running")
    hosting.back_up(gone)
    before, tables = objects(hosting, "default", "beta", ""), tables_with(hosting.engine, [hosting.beta])
    usage = billed_now(hosting.engine, hosting.beta)

    operation = end(hosting)
    let_the_node_work(hosting)
    assert state_of(hosting, operation) == "done"
    assert objects(hosting, "default", "beta", "") == before
    assert (tables_with(hosting.engine, [hosting.beta]), billed_now(hosting.engine, hosting.beta)) == (tables, usage)
    assert set(hosting.engine.reader.column("SELECT id FROM deleted_backup")) == {left_behind, hosting.own["backup"]}
    assert (await hosting.bob.send("GET", "/v1/vms")).status == 200


async def test_nothing_can_be_given_to_a_customer_that_is_being_ended(hosting: Hosting) -> None:
    own = hosting.add_vm("dns", "internal")
    end(hosting)
    for command in (
        ChangeVm(vm=own, project="acme"),
        hosting.creation("new"),
        ChangeProject(project=hosting.id("project", "internal"), customer=hosting.acme),
        CreateProject(name="more", customer=hosting.acme),
        CreateVpc(name="more", cidr="10.8.0.0/24", project="acme"),
        ChangeImage(image=hosting.image, customer=hosting.acme),
        UndeleteBackup(backup=hosting.own["backup"]),
        UnsuspendCustomer(customer=hosting.acme),
    ):
        assert hosting.refusal(command) == "customer-ending", command


async def test_deleted_backup_comes_back_without_a_customer(hosting: Hosting) -> None:
    end(hosting)
    let_the_node_work(hosting)
    hosting.add_customer("acme")
    hosting.run(UndeleteBackup(backup=hosting.own["backup"]))
    sql = "SELECT p.customer FROM vm_backup b JOIN project p ON p.name = b.project WHERE b.id = ?"
    assert hosting.engine.rows(sql, hosting.own["backup"]) == [{"customer": None}]


async def test_protected_objects_wait_for_an_administrator_and_are_not_billed(hosting: Hosting) -> None:
    other = hosting.add_vm("other")
    held = hosting.back_up(other)
    hosting.run(ProtectVmBackup(backup=held))
    hosting.run(ChangeVm(vm=hosting.vm, delete_protection=True))
    operation = end(hosting)
    let_the_node_work(hosting)
    shown = preview(hosting)
    assert (shown.vms, shown.protected_vms, shown.protected_backups) == (["acme/acme-vm"], ["acme/acme-vm"], 2)
    assert (hosting.row(hosting.vm)["power"], billed_now(hosting.engine, hosting.acme)) == ("off", [])
    assert ShowCustomer(customer=hosting.acme).fetch(hosting.engine.reader).state == "ending"
    everything = EndCustomer(customer=hosting.acme, include_protected=True)
    for actor in (BILLING, replace(OPERATOR, role=Role.OPERATOR)):
        assert hosting.refusal(everything, actor=actor) == "permission-missing"
    hosting.run(everything)
    let_the_node_work(hosting)
    assert state_of(hosting, operation) == "done"


async def test_project_that_is_taken_away_keeps_what_is_left(hosting: Hosting) -> None:
    hosting.run(ChangeVm(vm=hosting.vm, delete_protection=True))
    operation = end(hosting)
    hosting.run(ChangeProject(project=hosting.own["project-id"], customer=hosting.beta))
    hosting.run(ChangeVm(vm=hosting.vm, delete_protection=False))
    let_the_node_work(hosting)
    assert (state_of(hosting, operation), hosting.row(hosting.vm)["doomed"]) == ("done", "")
    assert hosting.vm in [row.object for row in billed_now(hosting.engine, hosting.beta)]


async def test_network_and_image_of_the_provider_stay(hosting: Hosting) -> None:
    hosting.run(AddNetwork(name="vlan", bridge="br9", cidr="198.18.9.0/24", project="acme"))
    hosting.run(ChangeImage(image=hosting.own["iso-id"], customer=hosting.acme))
    operation = end(hosting)
    let_the_node_work(hosting)
    assert hosting.engine.rows("SELECT project FROM network WHERE name = 'vlan'") == [{"project": "default"}]
    assert (state_of(hosting, operation), preview(hosting).needs_operator) == ("running", ["acme-iso"])
    hosting.run(ChangeImage(image=hosting.own["iso-id"], customer=""))
    let_the_node_work(hosting)
    assert state_of(hosting, operation) == "done"


async def test_request_is_accepted_and_can_be_repeated_while_the_node_is_down(hosting: Hosting) -> None:
    add_node(hosting.engine, "n2")
    hosting.run(ReportReachability(node=NODE, away=True), node="n2")
    operations = [end(hosting, node="n2") for _ in range(2)]
    assert (preview(hosting).unreachable_nodes, billed_now(hosting.engine, hosting.acme)) == (["secret-host"], [])
    hosting.run(ReportReachability(node=NODE, away=False), node="n2")
    let_the_node_work(hosting)
    assert [state_of(hosting, each) for each in operations] == ["done", "done"]
    assert hosting.refusal(EndCustomer(customer=hosting.acme), actor=BILLING) == "customer-missing"


async def test_node_continues_a_large_customer_and_repeats_a_failed_deletion(hosting: Hosting, tmp_path: Path) -> None:
    for _ in range(25):
        hosting.back_up(hosting.vm)
    retain_disk(hosting, "old", "acme")
    (reconciler,) = CUSTOMER_END.reconcilers(ReconcilerHarness(hosting.engine, tmp_path / "node").context)
    end(hosting)
    assert preview(hosting).backups == 7
    await run_round(reconciler)
    (disk,) = hosting.engine.reader.column("SELECT id FROM disk_kept WHERE deleting")
    hosting.engine.run(ReportDisk(disk=disk, node=NODE, problem_code="io-error", problem="the disk has failed"))
    entries = len(hosting.engine.log)
    await run_round(reconciler)
    assert (preview(hosting).backups, len(hosting.engine.log)) == (0, entries)
    hosting.advance_time(RETRY_MS + 1000)
    hosting.engine.run(ReportTraffic(node=NODE, vms=()))
    await run_round(reconciler)
    assert hosting.engine.reader.column("SELECT id FROM disk_kept WHERE deleting") == [disk]


def back_up_by_policy(hosting: Hosting, vm: str) -> str:
    hosting.advance_time(1000)
    backup = hosting.back_up(vm)
    with closing(open_writer(hosting.engine.path)) as db:
        db.execute("UPDATE vm_backup SET policy = 'nightly' WHERE id = ?", (backup,))
    hosting.advance_time(1000)
    return backup


def listed_backups(hosting: Hosting) -> set[str]:
    return set(hosting.engine.reader.column("SELECT id FROM vm_backup WHERE policy <> '' AND deleter = ''"))


@pytest.mark.parametrize("way", ["vm", "vm that leaves again", "project", "project with a deleted vm"])
async def test_backups_of_a_policy_from_before_the_customer_wait_for_an_administrator(
    hosting: Hosting, way: str
) -> None:
    hosting.run(SetDeletionRules(admin_only=True))
    vm = hosting.add_vm("dns", "internal")
    backup = back_up_by_policy(hosting, vm)
    if way == "project with a deleted vm":
        hosting.run(DestroyVm(vm=vm, force=True, purge=True))
        hosting.report(vm, "gone")
    if way.startswith("vm"):
        hosting.run(ChangeVm(vm=vm, project="acme"))
    else:
        hosting.run(ChangeProject(project=hosting.id("project", "internal"), customer=hosting.acme))
    if way == "vm that leaves again":
        hosting.run(ChangeVm(vm=vm, project="internal"))
    assert preview(hosting).protected_backups == 1
    operation = end(hosting)
    let_the_node_work(hosting)
    assert (state_of(hosting, operation), listed_backups(hosting)) == ("running", {backup})
    hosting.run(EndCustomer(customer=hosting.acme, include_protected=True))
    let_the_node_work(hosting)
    assert state_of(hosting, operation) == "done"


@pytest.mark.parametrize(
    ("admin_only", "has_delay", "waits"), [(True, True, False), (True, False, True), (False, False, False)]
)
async def test_own_backups_of_a_policy_wait_only_if_they_could_not_be_brought_back(
    hosting: Hosting, admin_only: bool, has_delay: bool, waits: bool
) -> None:
    hosting.run(SetDeletionRules(admin_only=admin_only, keep="7d" if has_delay else "off"))
    hosting.advance_time(8 * DAY_MS)
    gone = hosting.add_vm("gone")
    backups = {back_up_by_policy(hosting, vm) for vm in (hosting.vm, gone)}
    hosting.run(ChangeVm(vm=gone, project="beta"))
    operation = end(hosting)
    let_the_node_work(hosting)
    assert listed_backups(hosting) == (backups if waits else set())
    assert (state_of(hosting, operation) == "done") == has_delay


async def test_image_is_not_deleted_for_the_name_of_its_vm(hosting: Hosting) -> None:
    facts = {"source": "upload", "sha256": "9" * 64, "format": "raw", "size_bytes": 1, "virtual_bytes": 1}
    image = hosting.run(RecordImage(name="golden", node=NODE, state="ready", origin="vm:acme-vm", **facts))["image"]
    hosting.run(ChangeImage(image=image, customer=hosting.acme))
    end(hosting)
    let_the_node_work(hosting)
    assert preview(hosting).needs_operator == ["golden"]
