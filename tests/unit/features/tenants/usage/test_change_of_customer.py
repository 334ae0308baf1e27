"""What a customer is billed for, and what an operator is told, when a VM changes hands or a customer is gone."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing

import pytest

from girginosvm.features.access.customer.project_commands import ChangeProject, CreateProject
from girginosvm.features.access.portal.commands import ChangePortal
from girginosvm.features.access.quota.commands import SetCustomerQuota
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE
from tests.support.usage_records import billed_now, check_usage, used


@pytest.fixture
def cluster(request: pytest.FixtureRequest) -> Iterator[CustomerCluster]:
    cluster = CustomerCluster(level=getattr(request, "param", 4))
    with closing(cluster.engine):
        yield cluster
        check_usage(cluster.engine.reader)


def finish_snapshot(cluster: CustomerCluster, vm: str) -> None:
    (task,) = cluster.engine.rows("SELECT created_index AS task FROM vm_task WHERE vm = ?", vm)
    cluster.run(ReportTask(vm=vm, node=NODE, result={"consistency": "crash", "allocated_bytes": 4096}, **task))
    cluster.report(vm, "running")


def take_snapshot(cluster: CustomerCluster, vm: str, name: str) -> None:
    cluster.run(CreateSnapshot(vm=vm, name=name))
    finish_snapshot(cluster, vm)


def snapshots_billed(cluster: CustomerCluster) -> tuple[int, int, bool]:
    """Return the snapshots of acme in its quota and in its usage, and whether they take space there."""
    (use,) = billed_now(cluster.engine, cluster.acme)
    return used(cluster.engine, cluster.acme).get("snapshots", 0), use.snapshots, use.snapshot_bytes > 0


def give_to_acme(cluster: CustomerCluster, vm: str, way: str) -> None:
    if way == "vm":
        cluster.run(ChangeVm(vm=vm, project="acme"))
    else:
        cluster.run(ChangeProject(project=cluster.id("project", cluster.row(vm)["project"]), customer=cluster.acme))


@pytest.mark.parametrize("way", ["vm", "project"])
@pytest.mark.parametrize("project", ["beta", "internal"])
def test_customer_pays_only_for_the_snapshots_that_it_sees(cluster: CustomerCluster, project: str, way: str) -> None:
    vm = cluster.add_vm("blog", project)
    take_snapshot(cluster, vm, "before")
    cluster.run(SetCustomerQuota(customer=cluster.acme, snapshots=1))
    give_to_acme(cluster, vm, way)
    assert snapshots_billed(cluster) == (0, 0, False)
    take_snapshot(cluster, vm, "by-operator")
    assert snapshots_billed(cluster) == (1, 1, True)


def test_snapshot_that_was_begun_for_the_former_customer_is_not_billed(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("blog", "beta")
    cluster.run(CreateSnapshot(vm=vm, name="running"))
    give_to_acme(cluster, vm, "vm")
    assert snapshots_billed(cluster) == (0, 0, False)
    finish_snapshot(cluster, vm)
    assert snapshots_billed(cluster) == (0, 0, False)


@pytest.mark.parametrize("cluster", [3], indirect=True)
def test_level_3_keeps_its_results(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("blog", "beta", external_id="1042")
    take_snapshot(cluster, vm, "before")
    assert cluster.run(ChangeVm(vm=vm, project="acme")) == {"vm": vm, "restart_needed": False}
    assert (snapshots_billed(cluster), cluster.row(vm)["external_id"]) == ((1, 1, True), "1042")


@pytest.mark.parametrize("way", ["vm", "project"])
def test_service_of_the_former_customer_no_longer_reaches_the_vm(cluster: CustomerCluster, way: str) -> None:
    vm = cluster.add_vm("shop", "beta", external_id="1042")
    give_to_acme(cluster, vm, way)
    assert cluster.row(vm)["external_id"] == ""


def test_move_says_what_stays_and_what_to_do(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("shop", "beta", external_id="1042")
    take_snapshot(cluster, vm, "before")
    login, external_id, snapshots = cluster.run(ChangeVm(vm=vm, project="acme"))["warnings"]
    assert ("customer beta" in login, login.endswith("vm rebuild acme/shop")) == (True, True)
    assert "has lost its external ID 1042" in external_id
    assert snapshots.endswith("vm snapshot list acme/shop")


def test_external_id_stays_if_it_is_named_or_the_customer_stays(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("shop", "beta", external_id="1042")
    cluster.run(CreateProject(name="staging", customer=cluster.beta))
    assert "warnings" not in cluster.run(ChangeVm(vm=vm, project="staging"))
    assert cluster.row(vm)["external_id"] == "1042"
    assert len(cluster.run(ChangeVm(vm=vm, project="acme", external_id="1042"))["warnings"]) == 1
    assert cluster.row(vm)["external_id"] == "1042"


def test_external_id_stays_with_a_warning_without_strict_contracts(cluster: CustomerCluster) -> None:
    cluster.run(ChangePortal(strict_contracts=False))
    vm = cluster.add_vm("shop", "beta", external_id="1042")
    assert "keeps its external ID 1042" in cluster.run(ChangeVm(vm=vm, project="acme"))["warnings"][1]
    assert cluster.row(vm)["external_id"] == "1042"
