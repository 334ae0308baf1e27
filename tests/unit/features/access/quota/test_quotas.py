"""Every request that adds or enlarges has to fit into the quotas, and nothing else is refused for them."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest

from girginosvm.core.action import Command
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Invalid, ResourceExhausted
from girginosvm.core.host.host_types import ObservedDomain, PowerState
from girginosvm.core.parsing.units import GIB
from girginosvm.features.access.customer.commands import RemoveCustomer
from girginosvm.features.access.customer.project_commands import ChangeProject
from girginosvm.features.access.quota.commands import SetCustomerQuota, SetDefaultQuota, SetQuota
from girginosvm.features.access.quota.queries import ListQuotas, ShowQuota
from girginosvm.features.access.quota.service import is_held_by_quotas
from girginosvm.features.administration.batch.commands import SnapshotVms
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_backup.reports import BeginVmBackup, CompleteBackup, ReportVmBackup
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.disk_change.tasks import AddReplicatedDisk
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.disks import AddDisk, GrowDisk
from girginosvm.features.vm.hardware.interfaces import AddInterface
from girginosvm.features.vm.hardware.plan_commands import AddPlan
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, ReportTargetReady
from girginosvm.features.vm.repair.rebuild import RebuildVm
from girginosvm.features.vm.schedule.commands import AddSchedule, RunSchedule
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.adoption import AdoptVm
from girginosvm.features.vm.vm.commands import CreateVm, DestroyVm
from girginosvm.features.vm.vm.desired_state import VmSize
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.reports import ReportUnmanagedVms
from girginosvm.features.vm.vm.service import get_vm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import Engine
from tests.support.member_records import FIRST, SECOND
from tests.support.node_records import create_vm
from tests.support.replica_records import create_members, replicate, report_vm, run_vm
from tests.support.usage_records import add_customer, check_usage, used


class Shop:
    """A cluster with the customer acme, which has one running VM."""

    def __init__(self, engine: Engine) -> None:
        create_members(engine)
        engine.run(SetDefaultQuota(unlimited=("all",)))
        self.engine, self.customer = engine, add_customer(engine, "acme")
        self.vm = self.add_vm("web")
        settings = DestinationSettings(kind="local", path="/mnt/backups")
        self.destination = engine.run(StoreDestination(name="backups", settings=settings))["destination"]

    def add_vm(self, name: str, project: str = "acme") -> str:
        return run_vm(self.engine, name, project=project, vcpu=2, memory_mb=1024, disk_gb=10)

    def limit(self, **limits: Any) -> None:
        self.engine.run(SetQuota(customer=self.customer, **limits))

    def used(self) -> dict[str, int]:
        return used(self.engine, self.customer)

    def end_task(self, **report: Any) -> None:
        task = self.engine.reader.value("SELECT created_index FROM vm_task WHERE vm = ?", (self.vm,))
        self.engine.run(ReportTask(vm=self.vm, node=FIRST, task=task, **report), node=FIRST)
        report_vm(self.engine, self.vm)

    def end_snapshot(self) -> None:
        self.end_task(result={"consistency": "crash", "allocated_bytes": GIB})

    def network(self, cidr: str = "203.0.113.0/24") -> str:
        self.engine.run(AddNetwork(name="lan", bridge="br0", cidr=cidr))
        return str(self.engine.reader.value("SELECT id FROM network WHERE name = 'lan'"))

    def backup(self) -> str:
        backup = str(self.engine.run(RunVmBackup(vm=self.vm))["backup"])
        run: dict[str, Any] = {"vm": self.vm, "node": FIRST, "backup": backup}
        self.engine.run(BeginVmBackup(**run), node=FIRST)
        spec = load_spec(self.engine.reader, get_vm(self.engine.reader, self.vm))
        place: dict[str, Any] = {"cluster": "c", "repository": "c/vm", "key": "k", "snapshot": "0" * 64}
        result = CompleteBackup(id=backup, taken_at_ms=1, consistency="frozen", spec=spec, **place)
        self.engine.run(ReportVmBackup(**run, result=result), node=FIRST)
        return backup

    def id(self, table: str, name: str) -> str:
        return str(self.engine.reader.value(f"SELECT id FROM {table} WHERE name = ?", (name,)))

    def creation(self, **fields: Any) -> CreateVm:
        vm = get_vm(self.engine.reader, self.vm)
        parts = {"image": vm.image, "pool": self.id("pool", "default"), "network": self.id("network", "default")}
        return CreateVm(name="new", project="acme", node=FIRST, **parts | fields)

    def project_with_vm(self) -> str:
        self.add_vm("theirs", "lab")
        return self.id("project", "lab")

    def unmanaged_vm(self) -> str:
        uuid = "11111111-2222-4333-8444-555555555555"
        domain = ObservedDomain(id=uuid, name="old", managed=False, power=PowerState.RUNNING, vcpu=2, memory_bytes=GIB)
        self.engine.run(ReportUnmanagedVms(node=FIRST, domains=(domain,)), node=FIRST)
        return uuid

    def replicated(self) -> str:
        replicate(self.engine, self.vm)
        return self.vm

    def plan(self) -> str:
        return str(self.engine.run(AddPlan(name="large", vcpu=3, memory_mb=1024))["name"])


@pytest.fixture
def shop(engine: Engine) -> Iterator[Shop]:
    yield Shop(engine)
    check_usage(engine.reader)


# For each request: the limit that it needs, the smallest value that allows it, and the request.
GROWTH: dict[str, tuple[str, int, Callable[[Shop], Command]]] = {
    "new VM": ("vms", 2, lambda shop: shop.creation()),
    "vCPUs of a new VM": ("vcpu", 5, lambda shop: shop.creation(vcpu=3)),
    "memory of a new VM": ("memory_mb", 1536, lambda shop: shop.creation(memory_mb=512)),
    "disk of a new VM": ("disk_gb", 17, lambda shop: shop.creation(disk_gb=7)),
    "address of a new VM": ("addresses", 1, lambda shop: shop.creation(network=shop.network())),
    "adopted VM": ("vcpu", 4, lambda shop: AdoptVm(vm=shop.unmanaged_vm(), project="acme")),
    "VM of another project": ("vms", 2, lambda shop: ChangeVm(vm=shop.add_vm("theirs", "lab"), project="acme")),
    "project": ("disk_gb", 20, lambda shop: ChangeProject(project=shop.project_with_vm(), customer=shop.customer)),
    "clone": ("vms", 2, lambda shop: CloneVm(vm=shop.vm, name="copy")),
    "more vCPUs": ("vcpu", 4, lambda shop: ChangeVm(vm=shop.vm, vcpu=4)),
    "more memory": ("memory_mb", 2048, lambda shop: ChangeVm(vm=shop.vm, memory_mb=2048)),
    "plan": ("vcpu", 3, lambda shop: ChangeVm(vm=shop.vm, plan=shop.plan())),
    "new disk": ("disk_gb", 15, lambda shop: AddDisk(vm=shop.vm, size_gb=5)),
    "larger disk": ("disk_gb", 12, lambda shop: GrowDisk(vm=shop.vm, size_gb=12)),
    "new replicated disk": ("disk_gb", 15, lambda shop: AddDisk(vm=shop.replicated(), size_gb=5)),
    "larger replicated disk": ("disk_gb", 12, lambda shop: GrowDisk(vm=shop.replicated(), size_gb=12)),
    "rebuild that retains": ("disk_gb", 20, lambda shop: RebuildVm(vm=shop.vm, confirm=True)),
    "replicated rebuild": ("disk_gb", 20, lambda shop: RebuildVm(vm=shop.replicated(), confirm=True)),
    "snapshot": ("snapshots", 1, lambda shop: CreateSnapshot(vm=shop.vm)),
    "space of a snapshot": ("disk_gb", 21, lambda shop: CreateSnapshot(vm=shop.vm, memory=True)),
    "interface": ("addresses", 1, lambda shop: AddInterface(vm=shop.vm, network=shop.network())),
    "backup": ("backups", 1, lambda shop: RunVmBackup(vm=shop.vm)),
    "restore as a copy": ("vms", 2, lambda shop: RestoreBackup(backup=shop.backup(), name="copy")),
    "restore in place": ("disk_gb", 20, lambda shop: RestoreBackup(backup=shop.backup(), replace=True)),
    "VPC": ("vpcs", 1, lambda shop: CreateVpc(name="inner", cidr="10.9.0.0/24", project="acme")),
}
NO_GROWTH: dict[str, Callable[[Shop], Command]] = {
    "stop": lambda shop: StopVm(vm=shop.vm),
    "less memory": lambda shop: ChangeVm(vm=shop.vm, memory_mb=512),
    "rebuild that purges": lambda shop: RebuildVm(vm=shop.vm, confirm=True, purge=True),
    "private address": lambda shop: AddInterface(vm=shop.vm, network=shop.network("172.31.0.0/24")),
    "deletion": lambda shop: DestroyVm(vm=shop.vm, force=True),
}
# They move, protect or repair what exists. Quotas hold for every other command that a user can send.
NOT_HELD = {
    *("EnableEncryption", "DisableEncryption"),
    *("DrainMember", "UndrainMember", "SetLeaderPreference", "RemoveMember", "RevokeJoinToken", "ConfirmRestore"),
    *("CordonNode", "UncordonNode", "BeginMaintenance", "EndMaintenance", "SetFailureDomain", "SetReserve"),
    *("MigrateVm", "MigrateVms", "MoveDisk", "CancelMigration", "FailOperation", "CancelOperation"),
    *("PrepareVm", "UnprepareVm", "PromoteReplica", "PromoteVm", "RecoverReplicas", "FailBack", "StartDrill"),
    *("ArmHa", "DisarmHa", "PauseFailover", "ResumeFailover", "EndHold", "ChangeHaSettings"),
    "RestoreVms",
    "RecoverVm",
    "RecoverNode",
    *("SetNodeTags", "SetMigrationNetwork"),
}
NOTHING: dict[str, Any] = dict.fromkeys(("vms", "vcpu", "memory_mb", "disk_gb", "addresses", "snapshots"), 0)


@pytest.mark.parametrize("case", GROWTH)
def test_growth_is_refused_below_what_it_needs_and_accepted_at_that(shop: Shop, case: str) -> None:
    name, needed, build = GROWTH[case]
    command = build(shop)
    shop.limit(**{name: needed - 1})
    before = shop.used()
    with pytest.raises(ResourceExhausted) as refusal:
        shop.engine.run(command)
    assert (refusal.value.code, shop.used()) == ("quota-exceeded", before)
    shop.limit(**{name: needed})
    shop.engine.run(command)
    assert shop.used() != before


def test_every_command_of_users_is_held_unless_it_is_listed() -> None:
    of_users = [kind for kind in REGISTRY.commands.values() if not kind.action.permission.endswith(".report")]
    assert {kind.__name__ for kind in of_users if not is_held_by_quotas(kind)} == NOT_HELD


@pytest.mark.parametrize("case", NO_GROWTH)
def test_quota_below_the_use_prevents_only_growth(shop: Shop, case: str) -> None:
    shop.limit(**NOTHING)
    before = shop.used()
    shop.engine.run(NO_GROWTH[case](shop))
    assert shop.used() == before


def test_refusal_names_limit_use_and_request(shop: Shop) -> None:
    shop.limit(memory_mb=1536)
    with pytest.raises(ResourceExhausted) as refusal:
        shop.add_vm("second")
    assert refusal.value.detail == (
        "the quota of customer acme for memory is 1.5 GiB; 1 GiB in use, and this request needs 1 GiB more"
    )
    assert shop.engine.reader.column("SELECT name FROM vm") == ["web"]


def test_quota_of_a_customer_leaves_others_alone(shop: Shop) -> None:
    shop.limit(vms=1)
    other = add_customer(shop.engine, "other")
    shop.add_vm("theirs", "other")
    shop.add_vm("own", "default")
    assert (shop.used()["vms"], used(shop.engine, other)["vms"]) == (1, 1)


def test_project_without_customer_has_a_quota_of_its_own(shop: Shop) -> None:
    shop.add_vm("first", "lab")
    project = shop.engine.reader.value("SELECT id FROM project WHERE name = 'lab'")
    shop.engine.run(SetQuota(project=project, vms=1))
    with pytest.raises(ResourceExhausted, match="project lab"):
        shop.add_vm("second", "lab")
    with pytest.raises(Invalid, match="does not belong to customer acme"):
        ShowQuota(customer=shop.customer, project=project).fetch(shop.engine.reader)


def test_limit_for_a_customer_and_a_project_at_once_is_refused() -> None:
    with pytest.raises(Invalid, match="either --customer or --project"):
        SetQuota(customer="acme", project="acme", vms=1).validate()


def test_smaller_size_is_free_only_when_the_guest_has_it(shop: Shop) -> None:
    shop.engine.run(ChangeVm(vm=shop.vm, vcpu=1))
    assert shop.used()["vcpu"] == 2
    report_vm(shop.engine, shop.vm, guest_size=VmSize(1, GIB))
    assert shop.used()["vcpu"] == 1


def test_retained_disk_counts_after_its_vm(shop: Shop) -> None:
    shop.engine.run(DestroyVm(vm=shop.vm, force=True))
    report_vm(shop.engine, shop.vm, "gone")
    assert shop.used() == {"disk": 10 * GIB}


def test_failed_work_gives_its_part_back(shop: Shop) -> None:
    before = shop.used()
    shop.engine.run(AddDisk(vm=shop.replicated(), size_gb=5))
    assert shop.engine.reader.value("SELECT kind FROM vm_task") == AddReplicatedDisk.kind
    shop.end_task(problem_code="disk-failed", problem="no")
    assert shop.used() == before


def test_report_of_a_node_is_never_refused(shop: Shop) -> None:
    shop.engine.run(CreateSnapshot(vm=shop.vm))
    shop.limit(**NOTHING)
    shop.end_task(result={"consistency": "crash", "allocated_bytes": 11 * GIB})
    assert shop.used()["disk"] == 21 * GIB


def test_migration_is_never_refused(shop: Shop) -> None:
    shop.limit(**NOTHING)
    before, generation = shop.used(), get_vm(shop.engine.reader, shop.vm).generation
    shop.engine.run(MigrateVm(vm=shop.vm, target=SECOND))
    shop.engine.run(ReportTargetReady(vm=shop.vm, node=SECOND, generation=generation, port=49152), node=SECOND)
    shop.engine.run(CompleteMigration(vm=shop.vm, node=FIRST, generation=generation), node=FIRST)
    assert (get_vm(shop.engine.reader, shop.vm).node, shop.used()) == (SECOND, before)


def test_batch_refuses_only_the_vms_beyond_the_quota(shop: Shop) -> None:
    vms = (shop.vm, shop.add_vm("second"), shop.add_vm("own", "default"))
    shop.limit(snapshots=1)
    shop.engine.run(SnapshotVms(vms=vms))
    assert shop.engine.reader.column("SELECT problem_code FROM batch_result ORDER BY n") == ["", "quota-exceeded", ""]


@pytest.mark.parametrize(("keep", "result"), [(1, "done"), (2, "refused")])
def test_schedule_replaces_its_snapshot_at_the_limit_but_adds_none(shop: Shop, keep: int, result: str) -> None:
    shop.limit(snapshots=1)
    schedule = shop.engine.run(AddSchedule(vm=shop.vm, what="snapshot", cron="* * * * *", keep=keep))["schedule"]

    def run() -> str:
        shop.engine.ahead_ms += 60_000
        return str(shop.engine.run(RunSchedule(schedule=schedule, node=FIRST), node=FIRST)["result"])

    assert run() == "done"
    shop.end_snapshot()
    assert run() == result
    assert shop.used()["snapshots"] == 1


def test_limits_are_set_one_by_one_and_removed(shop: Shop) -> None:
    shop.limit(vcpu=1, disk_gb=40)
    shop.engine.run(SetCustomerQuota(customer=shop.customer, vms=0))
    lines = ListQuotas(sort="resource").fetch(shop.engine.reader).items
    assert [(line.customer, line.resource, line.limit, line.used, line.free) for line in lines] == [
        ("acme", "disk", 40 * GIB, 10 * GIB, 30 * GIB),
        ("acme", "vcpu", 1, 2, 0),
        ("acme", "vms", 0, 1, 0),
    ]
    shop.limit(unlimited=("vcpu", "vms"))
    create_vm(shop.engine, "second", project="acme", node=FIRST)
    shop.limit(unlimited=("all",))
    assert ListQuotas().fetch(shop.engine.reader).items == []
    assert shop.engine.event_texts("quota.changed")[1] == "the quota of customer acme was changed: vcpu 1, disk 40 GiB"


@pytest.mark.parametrize("fields", [{}, {"vcpu": 4, "unlimited": ("vcpu",)}])
def test_request_without_a_clear_change_is_invalid(fields: dict[str, Any]) -> None:
    with pytest.raises(Invalid):
        SetQuota(customer="acme", **fields).validate()


def test_new_customer_does_not_inherit_the_limits_of_a_deleted_one(shop: Shop) -> None:
    former = add_customer(shop.engine, "other", vms=0)
    project = shop.engine.reader.value("SELECT id FROM project WHERE name = 'other'")
    shop.engine.run(SetQuota(project=project, vms=0))
    shop.engine.run(RemoveCustomer(customer=former))
    assert not shop.engine.rows("SELECT * FROM quota WHERE maximum IS NOT NULL")
