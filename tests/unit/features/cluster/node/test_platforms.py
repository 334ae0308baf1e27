"""A VM and its copies stay on nodes of one platform, and replicated disks on nodes with one version of DRBD."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict
from girginosvm.features.backup.recovery.commands import RecoverVm
from girginosvm.features.backup.vm_backup.commands import RunVmBackup
from girginosvm.features.backup.vm_restore.commands import RestoreBackup
from girginosvm.features.cluster.node.commands import ReportReachability
from girginosvm.features.cluster.node.reconciler import NodeReconciler
from girginosvm.features.cluster.processor.service import get_settings
from girginosvm.features.ha.failover.commands import CreateReplicas
from girginosvm.features.ha.shared_standby.service import choose_node
from girginosvm.features.replication.protection.service import standby_node
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import add_node, create_cluster, create_vm
from tests.support.policy_cluster import PolicyCluster
from tests.support.processor_records import NEW, move, report_processors, running_vm
from tests.support.shared_pools import add_shared_pool

ALMALINUX, DEBIAN = "AlmaLinux 10.1 (Heliotrope Lion)", "Debian GNU/Linux 13 (trixie)"
RED_HAT_TYPE = "pc-q35-rhel10.0.0"
OTHER_PLATFORM = "node n2 runs Debian, but the VM's node runs AlmaLinux, and their machine types differ"


@pytest.fixture
def mixed(engine: Engine) -> Engine:
    """Only n2 has Debian. It has the most memory, so it would be chosen."""
    create_cluster(engine, "n2", "n3")
    report_processors(engine, n1=NEW, n2=NEW, n3=NEW)
    add_node(engine, "n1", os=ALMALINUX, drbd_version=9)
    add_node(engine, "n2", os=DEBIAN, drbd_version=8, memory_gb=64)
    add_node(engine, "n3", os=ALMALINUX, drbd_version=9)
    return engine


@pytest.fixture
def saved(mixed: Engine) -> tuple[str, str]:
    """A VM on n1 and its backup. The platforms have machine types of their own."""
    red_hat = replace(NEW, machine_types=(RED_HAT_TYPE,))
    report_processors(mixed, n1=red_hat, n3=red_hat)
    vm, backups = running_vm(mixed, "web", "n1"), PolicyCluster(mixed, shared=True)
    mixed.run(RunVmBackup(vm=vm, destination=backups.destination))
    return vm, backups.finish(vm)


def protect(engine: Engine, vm: str, **options) -> str:
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x", **options))
    return standby_node(engine.reader, vm, "n1")


@pytest.mark.parametrize(
    "request_for",
    [
        lambda vm: MigrateVm(vm=vm, target="n2"),
        lambda vm: CreateReplicas(vm=vm, secret="sealed:1:x", target="n2"),
        lambda vm: CreateReplicas(vm=vm, secret="sealed:1:x", target="n2", failover_only=True),
        lambda vm: CloneVm(vm=vm, name="copy", node="n2"),
    ],
    ids=["move", "standby", "failover-only", "clone"],
)
def test_node_of_the_other_platform_is_refused_with_that_reason(mixed: Engine, request_for) -> None:
    vm = running_vm(mixed, "web", "n1")
    with pytest.raises(Conflict) as refused:
        mixed.run(request_for(vm))
    assert (refused.value.code, refused.value.detail) == ("platform-differs", OTHER_PLATFORM)


def test_automatic_choices_skip_the_other_platform(mixed: Engine) -> None:
    assert move(mixed, running_vm(mixed, "web", "n1")) == "n3"
    assert protect(mixed, running_vm(mixed, "db", "n1")) == "n3"


def test_evacuation_says_why_a_vm_stays_if_only_the_other_platform_is_left(mixed: Engine) -> None:
    add_node(mixed, "n3", os=DEBIAN)
    running_vm(mixed, "web", "n1")
    (vm,) = ShowEvacuation(node="n1", preview=True).fetch(mixed.reader).items
    assert (vm.state, vm.code) == ("stays", "platform-differs")


@pytest.mark.parametrize(("node", "machine_type"), [("", RED_HAT_TYPE), ("n3", RED_HAT_TYPE), ("n2", "")])
def test_restore_changes_the_platform_only_with_a_named_node(mixed: Engine, saved, node, machine_type) -> None:
    answer = mixed.run(RestoreBackup(backup=saved[1], name="copy", node=node))
    assert (get_vm(mixed.reader, answer["vm"]).node == "n2") == (node == "n2")
    assert get_settings(mixed.reader, answer["vm"]).machine_type == machine_type
    assert ("the platform of node n2 lacks" in str(answer)) == (node == "n2")


def test_recovery_from_a_backup_stays_on_its_platform(mixed: Engine, saved) -> None:
    mixed.run(ReportReachability(node="n1", away=True), node="n3")
    with pytest.raises(Conflict, match=OTHER_PLATFORM):
        mixed.run(RecoverVm(vm=saved[0], node="n2"), node="n3")
    mixed.run(RecoverVm(vm=saved[0]), node="n3")
    assert get_vm(mixed.reader, saved[0]).node == "n3"


def test_vm_on_shared_disks_fails_over_only_within_its_platform(mixed: Engine) -> None:
    row = get_vm(mixed.reader, create_vm(mixed, "web", node="n1", pool=add_shared_pool(mixed))["vm"])
    assert choose_node(mixed.reader, row) == "n3"
    with pytest.raises(Conflict, match=OTHER_PLATFORM):
        choose_node(mixed.reader, row, "n2")


def test_other_version_of_drbd_gets_no_copy_but_may_get_the_vm(mixed: Engine) -> None:
    add_node(mixed, "n2", os=ALMALINUX, drbd_version=8, memory_gb=64)
    vm = running_vm(mixed, "web", "n1")
    with pytest.raises(Conflict, match="node n2 has DRBD 8, but the VM's node has DRBD 9"):
        protect(mixed, vm, target="n2")
    assert protect(mixed, vm) == "n3"
    assert move(mixed, running_vm(mixed, "db", "n1")) == "n2"


def test_unknown_system_and_missing_drbd_exclude_no_node(mixed: Engine) -> None:
    add_node(mixed, "n2", os="Ubuntu 24.04 LTS", memory_gb=64)
    assert protect(mixed, running_vm(mixed, "web", "n1")) == "n2"


async def test_node_reports_each_change_of_its_drbd(engine: Engine, tmp_path) -> None:
    engine.furnish()
    node = ReconcilerHarness(engine, tmp_path)
    for version, rows in ((8, [{"version": 8}]), (9, [{"version": 9}]), (0, [])):
        with node.host.state.edit("replication") as section:
            section["version"] = version
        await run_round(NodeReconciler(node.context, "h1"))
        assert engine.rows("SELECT version FROM node_drbd") == rows
