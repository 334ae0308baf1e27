"""A suspended VM is shut down and stays off, whoever tries to start it."""

from __future__ import annotations

import pytest

from girginosvm.core.access import Actor, Role
from girginosvm.features.access.customer.project_commands import ChangeProject
from girginosvm.features.tenants.suspension.commands import SuspendCustomer, SuspendVm, UnsuspendCustomer, UnsuspendVm
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StartVm, StopVm
from girginosvm.features.vm.vm.reports import ExpireRequest
from tests.support.customer_cluster import CustomerCluster
from tests.support.feature_engine import NODE


def test_suspension_powers_off_after_two_minutes_and_no_stop_gains_time(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("web")
    cluster.run(SuspendVm(vm=vm), reason="unpaid")
    deadline_ms = cluster.engine.now_ms + 120_000
    assert cluster.show(vm).suspension.reason == "unpaid"
    for repeated in (SuspendVm(vm=vm), StopVm(vm=vm), StopVm(vm=vm, force=True, after_s=3600)):
        cluster.run(repeated)
        assert (cluster.row(vm)["power"], cluster.row(vm)["stop_by_ms"]) == ("off", deadline_ms)
    cluster.expect_refusal("vm-suspended", StartVm(vm=vm))


@pytest.mark.parametrize(("before", "power"), [("running", "on"), ("stopped", "off"), ("shut down by itself", "off")])
def test_unsuspend_restores_the_power(cluster: CustomerCluster, before: str, power: str) -> None:
    vm = cluster.add_vm("web", start=before != "stopped")
    if before == "shut down by itself":
        cluster.report(vm, "stopped", reason="shutdown")
    cluster.run(SuspendVm(vm=vm))
    cluster.report(vm, "stopped")
    cluster.run(UnsuspendVm(vm=vm))
    assert (cluster.row(vm)["power"], cluster.show(vm).suspended) == (power, False)


def test_suspensions_of_vm_and_customer_end_separately(cluster: CustomerCluster) -> None:
    own, plain, foreign = cluster.add_vm("own"), cluster.add_vm("plain"), cluster.add_vm("other", "beta")

    def powers() -> list[str]:
        return [cluster.row(vm)["power"] for vm in (own, plain, foreign)]

    cluster.run(SuspendCustomer(customer=cluster.acme))
    cluster.run(SuspendVm(vm=own))
    assert cluster.run(UnsuspendVm(vm=plain))["suspended"]
    assert powers() == ["off", "off", "on"]
    cluster.run(UnsuspendCustomer(customer=cluster.acme))
    assert powers() == ["off", "on", "on"]
    cluster.run(UnsuspendVm(vm=own))
    assert powers() == ["on", "on", "on"]


def test_vm_is_suspended_for_as_long_as_it_belongs_to_a_suspended_customer(cluster: CustomerCluster) -> None:
    moved, with_project = cluster.add_vm("moved", "beta"), cluster.add_vm("web", "shop")
    cluster.run(SuspendCustomer(customer=cluster.acme))
    created = cluster.run(cluster.creation("new"))["vm"]
    cluster.run(ChangeVm(vm=moved, project="acme"))
    cluster.run(ChangeProject(project=cluster.id("project", "shop"), customer=cluster.acme))
    assert [cluster.row(vm)["power"] for vm in (created, moved, with_project)] == ["off"] * 3
    cluster.run(ChangeVm(vm=moved, project="beta"))
    assert cluster.row(moved)["power"] == "on"


def test_report_of_a_node_cannot_switch_a_suspended_vm_on(cluster: CustomerCluster) -> None:
    """An expired request to stop sets the desired power back to on."""
    vm = cluster.add_vm("web")
    cluster.run(SuspendVm(vm=vm))
    cluster.advance_time(24 * 3600 * 1000)
    expiry = ExpireRequest(vm=vm, node=NODE, generation=cluster.row(vm)["generation"])
    assert cluster.run(expiry, actor=Actor("node", f"node:{NODE}", "h1", Role.ADMIN)) == {"expired": True}
    assert cluster.row(vm)["power"] == "off"
    assert 0 < cluster.row(vm)["stop_by_ms"] < cluster.engine.now_ms


def test_suspension_does_not_take_a_deletion_back(cluster: CustomerCluster) -> None:
    vm = cluster.add_vm("web")
    cluster.run(SuspendVm(vm=vm))
    cluster.run(DestroyVm(vm=vm, force=True, purge=True))
    cluster.run(UnsuspendVm(vm=vm))
    assert (cluster.row(vm)["power"], cluster.row(vm)["doomed"]) == ("off", "purge")


@pytest.mark.parametrize("scope", ["vm", "customer"])
def test_repeated_suspension_keeps_its_reason_unless_it_has_another(cluster: CustomerCluster, scope: str) -> None:
    vm = cluster.add_vm("web")
    command = SuspendVm(vm=vm) if scope == "vm" else SuspendCustomer(customer=cluster.acme)
    for given, shown in (("unpaid", "unpaid"), ("", "unpaid"), ("abuse", "abuse")):
        cluster.run(command, reason=given)
        assert cluster.show(vm).suspension.reason == shown
