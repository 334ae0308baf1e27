"""Nothing gets to a customer by a mere equal name, and nothing that a customer owns is lost with a deletion."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.backup.destinations import DestinationSettings
from girginosvm.core.errors import Invalid
from girginosvm.features.access.customer.commands import ChangeCustomer, CreateCustomer, RemoveCustomer
from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject, RemoveProject
from girginosvm.features.access.customer.queries import ListProjects
from girginosvm.features.access.customer.records import resolve_customer
from girginosvm.features.administration.cluster.commands import RaiseFeatureLevel
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.backup.destination.commands import StoreDestination
from girginosvm.features.backup.vm_backup.reports import CompleteBackup
from girginosvm.features.backup.vm_backup.scan_commands import ReportScan, ScanDestination
from girginosvm.features.backup.vm_backup.vm_spec import load_spec
from girginosvm.features.cluster.node.commands import ReportRelease
from girginosvm.features.network.network.commands import AddNetwork
from girginosvm.features.network.network.vpc import CreateVpc
from girginosvm.features.registry import REGISTRY
from girginosvm.features.storage.pool.expiry import DISK_EXPIRY, ExpireDisks
from girginosvm.features.tenants.suspension.commands import SuspendCustomer
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm
from girginosvm.features.vm.vm.queries import ListVms, find_id
from girginosvm.features.vm.vm.service import get_vm
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE
from tests.support.feature_reconciler import ReconcilerHarness, run_round

DAY_MS = 24 * 3600 * 1000


def owners(cluster: CustomerCluster) -> dict[str, str]:
    return {project.name: project.customer for project in ListProjects().fetch(cluster.engine.reader).items}


def projects_in(cluster: CustomerCluster, table: str) -> list[str]:
    return [row["project"] for row in cluster.engine.rows(f"SELECT project FROM {table} ORDER BY created_index, id")]


def scan(cluster: CustomerCluster, source: CustomerCluster, vm: str) -> None:
    """Let a cluster find a backup of a VM of ``source``."""
    spec = load_spec(source.engine.reader, get_vm(source.engine.reader, vm))
    place = {"cluster": "c", "repository": f"c/vm/{vm}", "key": "k", "snapshot": "0" * 64}
    backup = CompleteBackup(id=vm, taken_at_ms=1, consistency="frozen", spec=spec, **place)
    settings = DestinationSettings(kind="local", path="/mnt/vms")
    destination = cluster.run(StoreDestination(name="vms", settings=settings))["destination"]
    cluster.run(ScanDestination(destination=destination, node=NODE))
    (row,) = cluster.engine.rows("SELECT created_index AS scan FROM backup_scan")
    cluster.run(ReportScan(destination=destination, node=NODE, found=(backup,), is_last=True, **row))


@pytest.fixture
def stranger():
    """Another cluster, whose project acme has nothing to do with that of the first."""
    other = CustomerCluster(level=2)
    other.engine.ahead_ms = 5000  # for other IDs
    yield other
    other.engine.close()


def test_projects_of_level_2_become_rows_without_a_customer(stranger: CustomerCluster) -> None:
    for name, project in (("a", "Müşteri 1"), ("b", "Müşteri 1"), ("c", "default"), ("d", "")):
        stranger.add_vm(name, project)
    stranger.run(CreateVpc(name="private", cidr="10.9.0.0/24", project="net-only"))
    stranger.run(ReportRelease(node=NODE, release="0.3.0", level=3))
    steps = stranger.engine.machine.pending_schema_steps(3)
    stranger.run(RaiseFeatureLevel(level=3, voters=(NODE,), reached=(NODE,), steps=steps))
    assert owners(stranger) == {"Müşteri 1": "", "default": "", "net-only": ""}
    stranger.expect_refusal("project-exists", CreateCustomer(name="net-only", email="a@b.c"))


def test_vm_in_new_project_creates_one_without_a_customer(cluster: CustomerCluster) -> None:
    own = cluster.add_vm("web")
    cluster.add_vm("web", "new")
    assert owners(cluster) == {"acme": "acme", "beta": "beta", "new": ""}
    listed = ListVms(customer=cluster.acme).fetch(cluster.engine.reader).items
    assert [(vm.id, vm.customer) for vm in listed] == [(own, "acme")]


def test_default_project_gets_no_customer(cluster: CustomerCluster) -> None:
    cluster.expect_refusal("project-exists", CreateCustomer(name="default", email="a@b.c"))
    cluster.expect_refusal("project-exists", CreateProject(name="default", customer=cluster.acme))
    cluster.add_vm("web", "default")
    change = ChangeProject(project=cluster.id("project", "default"), customer=cluster.acme)
    cluster.expect_refusal("project-default", change)


def test_external_id_finds_its_object_and_is_used_once(cluster: CustomerCluster) -> None:
    cluster.run(ChangeCustomer(customer=cluster.acme, external_id="7"))
    vm, other = cluster.add_vm("web", external_id="s/1"), cluster.add_vm("db")
    reader = cluster.engine.reader
    assert (resolve_customer(reader, "external:7"), find_id(reader, "external:s/1")) == (cluster.acme, vm)
    assert (resolve_customer(reader, "external:"), find_id(reader, "external:")) == (None, None)
    for repeated in (
        CreateCustomer(name="again", email="a@b.c", external_id=" 7"),
        cluster.creation("again", external_id="s/1"),
        ChangeVm(vm=other, external_id="s/1"),
    ):
        cluster.expect_refusal("external-id-taken", repeated)


@pytest.mark.parametrize("what", ["vm", "retained disk", "backup", "network"])
def test_customer_and_project_that_own_something_cannot_be_deleted(cluster: CustomerCluster, what: str) -> None:
    if what == "network":
        cluster.run(CreateVpc(name="private", cidr="10.9.0.0/24", project="acme"))
    else:
        vm = cluster.add_vm("web")
        if what == "backup":
            scan(cluster, cluster, vm)
        if what != "vm":
            cluster.run(DestroyVm(vm=vm, force=True, purge=what == "backup"))
            cluster.report(vm, "gone")
    cluster.expect_refusal("customer-in-use", RemoveCustomer(customer=cluster.acme))
    cluster.expect_refusal("project-in-use", RemoveProject(project=cluster.id("project", "acme")))
    cluster.run(RemoveCustomer(customer=cluster.beta))
    assert owners(cluster) == {"acme": "acme"}


def test_backups_follow_their_vm_only_within_a_customer(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("web")
    scan(cluster, cluster, vm)
    cluster.run(CreateProject(name="acme-test", customer=cluster.acme))
    cluster.run(ChangeVm(vm=vm, project="acme-test"))
    assert projects_in(cluster, "vm_backup") == ["acme-test"]
    cluster.run(ChangeVm(vm=vm, project="beta"))
    assert (cluster.show(vm).customer, projects_in(cluster, "vm_backup")) == ("beta", ["acme-test"])


def test_vm_moves_only_to_a_project_that_fits(cluster: CustomerCluster) -> None:
    cluster.run(CreateVpc(name="private", cidr="10.9.0.0/24", project="acme"))
    in_vpc, vm = cluster.add_vm("db", network=cluster.id("network", "private")), cluster.add_vm("web")
    cluster.add_vm("web", "beta")
    cluster.expect_refusal("network-invalid", ChangeVm(vm=in_vpc, project="beta"))
    cluster.expect_refusal("project-missing", ChangeVm(vm=vm, project="bata"))
    cluster.expect_refusal("name-taken", ChangeVm(vm=vm, project="beta"))
    cluster.run(ChangeVm(vm=vm, project="beta", name="web2"))
    assert cluster.row(vm)["project"] == "beta"


def test_found_backup_of_another_cluster_gets_no_customer(cluster: CustomerCluster, stranger: CustomerCluster) -> None:
    scan(cluster, stranger, stranger.add_vm("web"))
    assert (projects_in(cluster, "vm_backup"), owners(cluster)["imported-acme"]) == (["imported-acme"], "")


def bring(cluster: CustomerCluster, source: CustomerCluster, **changes: str) -> str:
    (command,) = joining_vms(source.engine.reader, REGISTRY.holdings, NODE, str)
    return str(cluster.run(replace(command, **changes))["vm"])


@pytest.mark.parametrize("is_same_project", [False, True])
def test_joining_vm_gets_a_customer_only_by_the_id_of_its_project(
    cluster: CustomerCluster, stranger: CustomerCluster, is_same_project: bool
) -> None:
    stranger.add_vm("web")
    vm = bring(cluster, stranger, **({"project_id": cluster.id("project", "acme")} if is_same_project else {}))
    assert cluster.show(vm).customer == ("acme" if is_same_project else "")


def test_network_of_a_joining_node_gets_no_customer(cluster: CustomerCluster) -> None:
    network = AddNetwork(
        name="theirs", bridge="br-theirs", kind="bridge", cidr="10.9.0.0/24", gateway="10.9.0.1", project="acme"
    )
    cluster.run(network, actor=Actor("node", f"node:{NODE}", "h1", Role.ADMIN))
    assert projects_in(cluster, "network")[-1] == "imported-acme"


def test_suspension_of_a_customer_survives_a_join(cluster: CustomerCluster) -> None:
    cluster.add_vm("web")
    cluster.run(SuspendCustomer(customer=cluster.acme))
    (command,) = joining_vms(cluster.engine.reader, REGISTRY.holdings, NODE, str)
    other = CustomerCluster()
    other.run(replace(command, project_id=""))
    other.expect_refusal("vm-suspended", StartVm(vm=command.id))
    assert other.show(command.id).suspension.scope == "vm"
    other.engine.close()


async def test_disks_are_deleted_when_the_time_of_purge_after_is_over(cluster: CustomerCluster, tmp_path: Path) -> None:
    for name, delay in (("ends", "7d"), ("stays", "")):
        vm = cluster.add_vm(name)
        cluster.run(DestroyVm(vm=vm, force=True, purge_after=delay))
        cluster.report(vm, "gone")
    cluster.advance_time(7 * DAY_MS - 1000)
    assert cluster.run(ExpireDisks(node=NODE)) == {"disks": 0}
    cluster.advance_time(1000)
    cluster.run(CreateProject(name="later"))  # moves the time of the log
    await run_round(*DISK_EXPIRY.reconcilers(ReconcilerHarness(cluster.engine, tmp_path).context))
    rows = cluster.engine.rows("SELECT vm_name, project, deleting FROM disk_kept ORDER BY vm_name")
    assert [tuple(row.values()) for row in rows] == [("ends", "acme", 1), ("stays", "acme", 0)]


@pytest.mark.parametrize("text", ["7", "0d", "soon", "-1d", "9999d"])
def test_purge_after_needs_a_time_with_a_unit(text: str) -> None:
    with pytest.raises(Invalid, match="such as 12h or 7d"):
        DestroyVm(vm="web", purge_after=text).validate()
