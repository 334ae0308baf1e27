"""Equal hosts, of which n2 has a newer QEMU; and an administrator who overrides the comparison of features."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from girginosvm.core.access import Actor, Role
from girginosvm.core.errors import Conflict, Forbidden, Invalid
from girginosvm.core.host.processor_types import FeatureDifference, GuestProcessor
from girginosvm.features.cluster.node.commands import BeginMaintenance
from girginosvm.features.cluster.node.processors import host_processor
from girginosvm.features.cluster.processor.commands import IgnoreCpuFeatures
from girginosvm.features.cluster.processor.queries import ShowDefaultCpuModel, ShowNodeProcessor
from girginosvm.features.cluster.processor.reconciler import ProcessorReconciler
from girginosvm.features.cluster.processor.service import guest_processor
from girginosvm.features.ha.failover.queries import all_protections
from girginosvm.features.network.firewall.reconciler import FirewallReconciler
from girginosvm.features.network.network.reconciler import NetworkReconciler
from girginosvm.features.vm.migration.commands import MigrateVm
from girginosvm.features.vm.migration.evacuation import MoveVmAway
from girginosvm.features.vm.migration.evacuation_status import ShowEvacuation
from girginosvm.features.vm.snapshot.commands import RevertSnapshot
from girginosvm.features.vm.vm.on_host.reconciler import VmReconciler
from girginosvm.features.vm.vm.service import get_vm
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_cluster, create_vm
from tests.support.processor_records import (
    AMD,
    EARLIER_QEMU,
    KEPT_FOR_OLD_TYPES,
    LATER_QEMU,
    OLD,
    move,
    report_processors,
    report_running,
    running_vm,
)
from tests.unit.features.cluster.processor.test_mixed_cluster import replicate, save_memory
from tests.unit.features.vm.vm.on_host.test_reconciler import finished_state

AVX512 = ("avx512bw", "avx512cd", "avx512dq", "avx512f", "avx512vl")
OLD_TYPE = GuestProcessor(model="host", machine_type="pc-q35-7.2")


@pytest.fixture
def updated(engine: Engine) -> Engine:
    create_cluster(engine, "n2")
    report_processors(engine, n1=EARLIER_QEMU, n2=LATER_QEMU)
    return engine


def test_guest_moves_to_the_updated_host_and_back(updated: Engine) -> None:
    vm = running_vm(updated, "web", "n1")
    assert [item.code for item in ShowEvacuation(node="n1", preview=True).fetch(updated.reader).items] == [""]
    assert (move(updated, vm), move(updated, vm)) == ("n2", "n1")
    assert updated.event_texts("vm.cpu-features-ignored") == []


def test_updated_host_is_a_standby_node_without_a_warning(updated: Engine) -> None:
    replicate(updated, running_vm(updated, "web", "n1"))
    assert [(item.standby, item.warnings) for item in all_protections(updated.reader)] == [("n2", [])]


def test_saved_memory_fits_after_the_update_of_its_host_and_no_feature_is_lost(updated: Engine) -> None:
    vm = running_vm(updated, "web", "n1")
    save_memory(updated, vm)
    report_processors(updated, n1=LATER_QEMU)
    assert updated.run(RevertSnapshot(vm=vm, snapshot="saved"))["operation"]
    assert updated.event_texts("processor.features-lost") == []


def test_feature_that_only_an_old_machine_type_had_can_be_lost(updated: Engine) -> None:
    report_processors(updated, n2=replace(LATER_QEMU, differences=()))
    assert updated.event_texts("processor.features-lost")[0].endswith(", ".join(KEPT_FOR_OLD_TYPES))


def test_guest_of_an_old_machine_type_needs_the_features_that_this_type_gave_it(updated: Engine) -> None:
    report_processors(updated, n1=OLD)
    vm = running_vm(updated, "web", "n2")
    report_running(updated, vm, OLD_TYPE.started_on(LATER_QEMU))
    with pytest.raises(Conflict, match=KEPT_FOR_OLD_TYPES[0]):
        move(updated, vm)


def test_feature_that_a_machine_type_withholds_counts_only_if_the_guest_has_it(updated: Engine) -> None:
    withholding = replace(OLD, differences=(FeatureDifference(machine_types=("pc-q35-7.2",), removed=("avx2",)),))
    report_processors(updated, n1=OLD, n2=withholding)
    vm = running_vm(updated, "web", "n1")
    with pytest.raises(Conflict, match="started with: avx2"):
        move(updated, vm)
    report_processors(updated, n1=withholding)  # so the guest is one that 0.4.0 has recorded with too many features
    assert move(updated, vm) == "n2"


@pytest.mark.parametrize(("level", "has_differences"), [(4, False), (5, True)])
async def test_node_and_guest_report_features_of_machine_types_from_the_same_level_on(
    tmp_path: Path, level: int, has_differences: bool
) -> None:
    with closing(Engine(level=level)) as engine:
        create_cluster(engine)
        harness = ReconcilerHarness(engine, tmp_path)
        with harness.host.state.edit("processor") as processor:
            processor.update(msgspec.to_builtins(replace(LATER_QEMU, machine_types=OLD.machine_types)))
        await run_round(ProcessorReconciler(harness.context))
        assert bool(ShowNodeProcessor(node="n1").fetch(engine.reader).differences) == has_differences
        created = create_vm(engine, "web")
        kinds = (NetworkReconciler, FirewallReconciler, VmReconciler)
        async with harness.run_reconcilers(*(kind(harness.context) for kind in kinds)):
            await harness.wait_for(lambda: finished_state(harness, created), "the VM")
        vm = created["vm"]
        guest, host = guest_processor(engine.reader, get_vm(engine.reader, vm)), host_processor(engine.reader, "n1")
        assert guest is not None
        assert host is not None
        assert (KEPT_FOR_OLD_TYPES[0] in guest.features.split()) == has_differences
        assert set(guest.features.split()) == set(host.features_for(guest.machine_type))


def test_administrator_overrides_the_check_for_one_migration(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1")
    with pytest.raises(Conflict) as refused:
        mixed.run(MigrateVm(vm=vm, target="n2"))
    assert (
        "`vm migrate --ignore-cpu-features`, or for all VMs with `cluster cpu-model set --ignore-feature`"
        in refused.value.hint
    )
    with pytest.raises(Invalid, match="name the node"):
        MigrateVm(vm=vm, ignore_cpu_features=True).validate()
    request = MigrateVm(vm=vm, target="n2", ignore_cpu_features=True)
    with pytest.raises(Forbidden):
        mixed.run(request, actor=Actor("token", "t1", "olga", Role.OPERATOR))
    assert mixed.run(request)["node"] == "n2"
    assert mixed.event_texts("vm.cpu-features-ignored") == [
        f"VM web moves to node n2, although that node lacks these CPU features: {', '.join(AVX512)}"
    ]


def test_another_vendor_cannot_be_overridden(mixed: Engine) -> None:
    report_processors(mixed, n2=AMD)
    with pytest.raises(Conflict, match="has a processor of AMD") as refused:
        mixed.run(MigrateVm(vm=running_vm(mixed, "web", "n1"), target="n2", ignore_cpu_features=True))
    assert "ignore" not in refused.value.hint


def test_ignored_features_let_a_maintenance_through_and_all_others_still_count(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1")
    mixed.run(BeginMaintenance(node="n1"))
    mixed.run(IgnoreCpuFeatures(features=AVX512[1:]))
    (stays,) = ShowEvacuation(node="n1").fetch(mixed.reader).items
    assert stays.detail.endswith("started with: avx512bw")
    assert mixed.run(IgnoreCpuFeatures(features=AVX512))["ignored_features"] == list(AVX512)
    assert "crash if they use them" in ShowDefaultCpuModel().fetch(mixed.reader).warnings[-1]
    assert mixed.run(MoveVmAway(vm=vm, node="n1"))["node"] == "n2"
    assert len(mixed.event_texts("vm.cpu-features-ignored")) == 1


def test_ignored_features_hold_for_saved_memory_until_they_are_ended(mixed: Engine) -> None:
    mixed.run(IgnoreCpuFeatures(features=AVX512))
    first, second = running_vm(mixed, "a", "n1"), running_vm(mixed, "b", "n1")
    for vm in (first, second):
        save_memory(mixed, vm)
    report_processors(mixed, n1=OLD)
    assert mixed.run(RevertSnapshot(vm=first, snapshot="saved"))["operation"]
    assert "ignored_features" not in mixed.run(IgnoreCpuFeatures(features=()))
    with pytest.raises(Conflict, match="avx512f"):
        mixed.run(RevertSnapshot(vm=second, snapshot="saved"))
    assert len(mixed.event_texts("processor.features-ignored") + mixed.event_texts("processor.features-compared")) == 2
