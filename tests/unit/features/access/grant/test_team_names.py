"""A name that a team or a tenant chooses neither takes a command of the operator, nor makes its names ambiguous."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, NotFound
from girginosvm.daemon.api.project_rights.admission import limit_reader
from girginosvm.features.administration.batch.restores import RestoreVms
from girginosvm.features.backup.copies.commands import CopyBackups
from girginosvm.features.backup.vm_backup.queries import ListVmBackups
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.queries import find_id
from tests.support.team_cluster import TeamCluster


@pytest.fixture
def cluster() -> Iterator[TeamCluster]:
    cluster = TeamCluster()
    with contextlib.closing(cluster.engine):
        yield cluster


def test_plain_name_means_the_vm_of_the_operator(cluster: TeamCluster) -> None:
    cluster.add_token("ci", default="operator")
    vms = {each: cluster.add_vm("db01", each) for each in ("acme", "shop", "default")}
    assert find_id(cluster.engine.reader, "db01") == vms["default"]
    assert find_id(cluster.engine.reader, "shop/db01") == vms["shop"]


def test_grant_does_not_turn_an_ambiguous_name_into_the_vm_of_another_project(cluster: TeamCluster) -> None:
    cluster.add_token("ci", lab="viewer")
    vms = {each: cluster.add_vm("db01", each) for each in ("acme", "lab")}
    assert find_id(cluster.engine.reader, "db01") == vms["lab"]
    cluster.add_vm("db01", "shop")
    with pytest.raises(Conflict, match=r"lab/db01, .*shop/db01"):
        find_id(cluster.engine.reader, "db01")


def test_team_does_not_take_the_name_of_a_customers_vm(cluster: TeamCluster) -> None:
    sold = cluster.add_vm("mail", "acme")
    assert find_id(cluster.engine.reader, "mail") == sold
    cluster.add_vm("mail", "shop")
    with pytest.raises(Conflict, match="acme/mail, shop/mail"):
        find_id(cluster.engine.reader, "mail")


def test_no_project_of_a_team_is_preferred_to_its_others(cluster: TeamCluster) -> None:
    both = cluster.add_token("both", acme="operator", default="operator")
    for project in ("acme", "default"):
        cluster.back_up(cluster.add_vm("web", project))
    reader = cluster.engine.reader
    limit_reader(reader, both, "vm.read")
    with pytest.raises(Conflict, match="acme/web, default/web"):
        find_id(reader, "web")
    assert {row.project for row in ListVmBackups(vm="web").fetch(reader).items} == {"acme", "default"}


def test_name_does_not_take_the_short_id_of_another_vm(cluster: TeamCluster) -> None:
    own = cluster.add_vm("db01", "default")
    cluster.add_vm(own[:8], "shop")
    with pytest.raises(Conflict, match=own):
        find_id(cluster.engine.reader, own[:8])
    by_chance = cluster.add_vm(own[:4], "shop")
    assert find_id(cluster.engine.reader, own[:4]) == by_chance


def test_backups_of_a_name_are_those_of_the_operator(cluster: TeamCluster) -> None:
    vms = {project: cluster.add_vm("db01", project) for project in ("shop", "default")}
    vms |= {f"mail of {project}": cluster.add_vm("mail", project) for project in ("shop", "acme")}
    for vm in vms.values():
        cluster.back_up(vm)
        cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        cluster.report(vm, "gone")
    reader = cluster.engine.reader
    assert [row.vm for row in ListVmBackups(vm="db01").fetch(reader).items] == [vms["default"]]
    assert CopyBackups.find_deleted(reader, "vm", "db01") == vms["default"]
    assert CopyBackups.find_deleted(reader, "vm", "shop/db01") == vms["shop"]
    with pytest.raises(NotFound, match="several deleted VMs"):
        CopyBackups.find_deleted(reader, "vm", "mail")


def test_restore_of_all_vms_does_not_take_a_further_vm_for_one_name(cluster: TeamCluster) -> None:
    for vm in (cluster.add_vm("db01", project) for project in ("shop", "default")):
        cluster.back_up(vm)
        cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        cluster.report(vm, "gone")
    restore = RestoreVms(destination=cluster.destination, with_deleted=True, only=("db01",))
    cluster.expect_refusal("vm-ambiguous", restore)
    cluster.run(replace(restore, only=("default/db01",)))
    assert len(cluster.engine.rows("SELECT vm FROM batch_result")) == 1


def test_grant_does_not_hide_the_backups_of_a_project_behind_those_of_another(cluster: TeamCluster) -> None:
    for vm in [cluster.add_vm("db01", project) for project in ("acme", "lab", "shop")]:
        cluster.back_up(vm)
        cluster.run(DestroyVm(vm=vm, force=True, purge=True))
        cluster.report(vm, "gone")
    reader = cluster.engine.reader
    with pytest.raises(NotFound, match="several deleted VMs"):
        CopyBackups.find_deleted(reader, "vm", "db01")
    assert {row.project for row in ListVmBackups(vm="db01").fetch(reader).items} == {"lab", "shop"}
