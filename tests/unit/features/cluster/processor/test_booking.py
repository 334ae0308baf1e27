"""Cores and huge pages are booked and released with the changes of their VM."""

import msgspec
import pytest

from girginosvm.core.errors import Problem
from girginosvm.core.host.tuning_types import HostCapabilities
from girginosvm.core.parsing.units import GIB
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.cluster.node.commands import ReportNode, ReportReachability
from girginosvm.features.cluster.processor.pinning_queries import ListNumaNodes
from girginosvm.features.cluster.processor.pinning_reconciler import PinningReconciler
from girginosvm.features.ha.failover.commands import CreateReplicas, PromoteReplica
from girginosvm.features.ha.failover.facts import load_facts, load_vm
from girginosvm.features.registry import REGISTRY
from girginosvm.features.replication.replica.reports import ReportReplicaRemoved
from girginosvm.features.replication.reserve.commands import SetReserve
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.hardware.plan_commands import AddPlan, RemovePlan
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.reports import CompleteMigration, EndMigration, ReportTargetReady
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.vm.commands import DestroyVm
from girginosvm.features.vm.vm.power import StopVm
from girginosvm.features.vm.vm.queries import ListVms, ShowVm
from girginosvm.features.vm.vm.reports import ReportVm
from tests.support.feature_engine import FACTS, Engine
from tests.support.feature_reconciler import ReconcilerHarness
from tests.support.node_records import create_cluster, create_vm
from tests.support.numa_records import capabilities


def report(engine, node, **hardware):
    facts = msgspec.structs.replace(FACTS, cpus=16, memory_bytes=256 * GIB)
    engine.run(ReportNode(node=node, name=node, facts=facts, capabilities=capabilities(**hardware)), node=node)


@pytest.fixture(autouse=True)
def two_nodes(engine):
    """Each has 14 free processors: 6 and 8."""
    create_cluster(engine, "n2")
    for node in ("n1", "n2"):
        report(engine, node)
    engine.run(AddPlan(name="vds-big", vcpu=2, memory_mb=64 * 1024))


def show(engine, vm):
    return ShowVm(vm=vm).fetch(engine.reader)


def settle(engine, vm, state="running"):
    row = engine.rows("SELECT node, generation FROM vm WHERE id = ?", vm)[0]
    engine.run(ReportVm(vm=vm, node=row["node"], state=state, observed_generation=row["generation"]), node=row["node"])


def run_vm(engine, name, plan, node="n1", **fields):
    vm = create_vm(engine, name, plan=plan, node=node, **fields)["vm"]
    settle(engine, vm)
    return vm


def stop(engine, vm):
    engine.run(StopVm(vm=vm))
    settle(engine, vm, "stopped")


def replicate(engine, vm):
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    engine.run(CompleteMigration(vm=vm, node="n1", generation=show(engine, vm).generation))
    settle(engine, vm)


def free_cpus(engine):
    return [numa.free_cpus for numa in ListNumaNodes().fetch(engine.reader).items]


def refusal(call, *arguments, **fields):
    with pytest.raises(Problem) as caught:
        call(*arguments, **fields)
    return caught.value


def test_plan_gives_size_and_limits_and_stays_with_the_vm(engine):
    engine.run(AddPlan(name="small", vcpu=2, memory_mb=512, disk_gb=7, disk_iops=300))
    vm = run_vm(engine, "web", "small")
    engine.run(RemovePlan(plan="small"))
    found = show(engine, vm)
    assert (found.vcpu, found.memory_mb, found.disk_gb, found.limits.disk_iops, found.pinning) == (2, 512, 7, 300, None)
    assert [item.name for item in ListVms(filter="plan=small").fetch(engine.reader).items] == ["web"]


def test_vm_leaves_a_deleted_plan_with_its_next_size_and_keeps_its_limits(engine):
    engine.run(AddPlan(name="small", vcpu=2, memory_mb=512, disk_iops=300))
    vm = run_vm(engine, "web", "small")
    assert "has the size of its plan" in refusal(engine.run, ChangeVm(vm=vm, vcpu=1)).detail
    engine.run(RemovePlan(plan="small"))
    for vcpu, plan in ((2, "small"), (1, "")):
        engine.run(ChangeVm(vm=vm, vcpu=vcpu))
        settle(engine, vm)
        found = show(engine, vm)
        assert (found.vcpu, found.plan, found.limits.disk_iops) == (vcpu, plan, 300)


def test_deleted_plan_with_dedicated_cores_is_left_only_on_request(engine):
    vm = run_vm(engine, "web", "vds-2")
    stop(engine, vm)
    engine.run(RemovePlan(plan="vds-2"))
    assert "has the size of its plan" in refusal(engine.run, ChangeVm(vm=vm, vcpu=4)).detail


def test_size_that_contradicts_the_plan_is_refused(engine):
    assert "plan vds-2 sets the size" in refusal(create_vm, engine, "web", plan="vds-2", vcpu=4).detail
    vm = run_vm(engine, "web", "vds-2", vcpu=2)
    assert "has the size of its plan" in refusal(engine.run, ChangeVm(vm=vm, memory_mb=512)).detail


def test_full_numa_nodes_refuse_with_the_reason_for_each_node_until_a_vm_is_deleted(engine):
    first, second = (create_vm(engine, name, plan="vds-8") for name in "ab")
    assert {first["node"], second["node"]} == {"n1", "n2"}
    problem = refusal(create_vm, engine, "c", plan="vds-8")
    assert (problem.code, problem.detail.count("6 free, 8 requested")) == ("numa-node-full", 2)
    engine.run(DestroyVm(vm=first["vm"], force=True))
    assert free_cpus(engine) == [6, 0, 6, 0]  # it may still run
    settle(engine, first["vm"], "gone")
    assert create_vm(engine, "c", plan="vds-8")["node"] == first["node"]


@pytest.mark.parametrize(("succeeds", "free"), [(True, [6, 8, 2, 8]), (False, [2, 8, 6, 8])])
def test_migration_books_both_nodes_and_releases_one(engine, succeeds, free):
    vm = run_vm(engine, "web", "vds-4")
    engine.run(MigrateVm(vm=vm))
    assert free_cpus(engine) == [2, 8, 2, 8]
    engine.run(ReportTargetReady(vm=vm, node="n2", generation=1, port=49152), node="n2")
    end = {"vm": vm, "node": "n1", "generation": 1}
    engine.run(CompleteMigration(**end) if succeeds else EndMigration(problem_code="x", problem="x", **end))
    assert free_cpus(engine) == free


def test_migration_keeps_the_layout_whatever_the_settings_of_the_target(engine):
    report(engine, "n1", huge_pages=64)
    report(engine, "n2", huge_pages_from_bytes=0)
    vm = run_vm(engine, "db", "vds-big")
    assert "too few huge pages" in refusal(engine.run, MigrateVm(vm=vm)).detail


def test_standby_node_keeps_cores_for_the_failover(engine):
    vm = run_vm(engine, "db", "vds-8")
    replicate(engine, vm)
    assert refusal(create_vm, engine, "other", plan="vds-8").code == "numa-node-full"
    engine.run(ReportReachability(node="n1", away=True), node="n2")
    engine.run(PromoteReplica(vm=vm, force=True), node="n2")
    assert (show(engine, vm).node, show(engine, vm).pinning.numa_node) == ("n2", 1)


def test_failed_replication_releases_the_standby_node(engine):
    vm = run_vm(engine, "db", "vds-8")
    engine.run(CreateReplicas(vm=vm, secret="sealed:1:x"))
    engine.run(EndMigration(vm=vm, node="n1", generation=1, problem_code="x", problem="x"))
    for node in ("n1", "n2"):
        engine.run(ReportReplicaRemoved(vm=vm, node=node), node=node)
    assert free_cpus(engine) == [6, 0, 6, 8]


def test_huge_pages_are_neither_given_to_ordinary_vms_nor_counted_twice(engine):
    for node in ("n1", "n2"):
        report(engine, node, huge_pages=120)  # 16 GiB are left
    assert refusal(create_vm, engine, "plain", memory_mb=17 * 1024).code == "memory-short"
    vm = run_vm(engine, "db", "vds-big")
    replicate(engine, vm)
    plain = run_vm(engine, "plain", "", memory_mb=16 * 1024)
    assert refusal(engine.run, ChangeVm(vm=plain, memory_mb=17 * 1024)).code == "memory-short"
    assert load_facts(engine.reader, load_vm(engine.reader, vm), 0).missing_memory_bytes == 0
    replicate(engine, plain)
    assert refusal(run_vm, engine, "third", "", node="n2", memory_mb=1024).code == "memory-short"
    engine.run(SetReserve(scope="none"))
    run_vm(engine, "third", "", node="n2", memory_mb=1024)
    assert load_facts(engine.reader, load_vm(engine.reader, plain), 0).missing_memory_bytes == GIB
    stop(engine, vm)
    assert refusal(engine.run, ChangeVm(vm=vm, plan="")).code == "memory-short"


def test_plan_changes_only_while_vm_is_off_and_on_both_of_its_nodes(engine):
    vm = run_vm(engine, "db", "vds-4")
    replicate(engine, vm)
    assert refusal(engine.run, ChangeVm(vm=vm, plan="vds-8")).code == "vm-running"
    stop(engine, vm)
    assert (refusal(engine.run, ChangeVm(vm=vm, plan="vds-16")).code, free_cpus(engine)) == (
        "numa-node-full",
        [2, 8, 2, 8],
    )
    engine.run(ChangeVm(vm=vm, plan="vds-8"))
    settle(engine, vm, "stopped")
    assert (show(engine, vm).vcpu, free_cpus(engine)) == (8, [6, 0, 6, 0])
    generation = show(engine, vm).generation
    engine.run(ChangeVm(vm=vm, plan=""))
    found = show(engine, vm)
    assert (found.vcpu, found.plan, found.generation, free_cpus(engine)) == (8, "", generation + 1, [6, 8, 6, 8])


def test_clone_has_cores_of_its_own(engine):
    vm = run_vm(engine, "web", "vds-2", secure_boot=True)
    clone = show(engine, engine.run(CloneVm(vm=vm, name="copy"))["vm"])
    assert (clone.plan, clone.secure_boot, clone.pinning.cpus) == ("vds-2", True, (2, 10))


def test_joining_node_keeps_the_cores_of_its_vms(engine):
    vm = run_vm(engine, "web", "vds-2")
    (command,) = joining_vms(engine.reader, REGISTRY.holdings, "n1", str)
    other = Engine()
    other.furnish()
    other.run(command)
    assert (show(other, vm).plan, show(other, vm).pinning) == ("vds-2", show(engine, vm).pinning)
    other.close()


@pytest.mark.parametrize("option", ["secure_boot", "tpm"])
def test_vm_is_placed_only_where_its_firmware_exists(engine, option):
    report(engine, "n1", host=HostCapabilities())
    vm = run_vm(engine, "windows", "", node="", **{option: True})
    assert (show(engine, vm).node, refusal(engine.run, MigrateVm(vm=vm)).code) == ("n2", "firmware-missing")
    other = run_vm(engine, "other", "", firmware="uefi")
    assert refusal(engine.run, ChangeVm(vm=other, **{option: True})).code == "vm-running"
    stop(engine, other)
    assert refusal(engine.run, ChangeVm(vm=other, **{option: True})).code == "firmware-missing"


def test_secure_boot_needs_uefi(engine):
    assert "needs the firmware UEFI" in refusal(create_vm, engine, "a", secure_boot=True, firmware="bios").detail
    vm = run_vm(engine, "a", "", secure_boot=True)
    assert "needs the firmware UEFI" in refusal(engine.run, ChangeVm(vm=vm, firmware="bios")).detail


def test_tpm_and_replication_are_combined_in_either_order(engine):
    with_tpm, replicated = run_vm(engine, "a", "", tpm=True), run_vm(engine, "b", "")
    replicate(engine, with_tpm)
    replicate(engine, replicated)
    stop(engine, replicated)
    engine.run(ChangeVm(vm=replicated, tpm=True))
    assert len(engine.rows("SELECT vm FROM replica_set JOIN vm_option USING (vm) WHERE options ->> 'tpm'")) == 2


async def test_other_vms_keep_off_used_cores_but_not_those_kept_for_a_failover(engine, tmp_path):
    """Fails if a VM without pinning does not avoid exactly the cores of the pinned VM that runs on its node, or still
    avoids any 10 s after that VM is deleted."""
    harness, shared = ReconcilerHarness(engine, tmp_path, node="n2"), run_vm(engine, "shared", "", node="n2")
    replicate(engine, run_vm(engine, "standby", "vds-8"))
    own = run_vm(engine, "own", "vds-2", node="n2")
    async with harness.run_reconcilers(PinningReconciler(harness.context)):
        await harness.wait_for(lambda: harness.host.state.section("avoided_cpus") == {shared: [1, 9]}, "the change")
        engine.run(DestroyVm(vm=own, force=True))
        settle(engine, own, "gone")
        harness.trigger()
        await harness.wait_for(lambda: harness.host.state.section("avoided_cpus") == {shared: []}, "the release")
