"""The CPU model and the machine type of a VM, and the default of the cluster."""

from __future__ import annotations

from pathlib import Path

import pytest
from msgspec.structs import replace

from girginosvm.core.errors import Conflict, Invalid
from girginosvm.core.host.processor_types import GuestProcessor
from girginosvm.features.administration.join.export import joining_vms
from girginosvm.features.backup.vm_summary.placement_preview import PreviewPlacement
from girginosvm.features.cluster.node.queries import ShowNode
from girginosvm.features.cluster.processor.commands import ResetDefaultCpuModel, SetDefaultCpuModel
from girginosvm.features.cluster.processor.compatibility import name_features
from girginosvm.features.cluster.processor.queries import ListCpuModels, ShowDefaultCpuModel, ShowNodeProcessor
from girginosvm.features.cluster.processor.reconciler import ProcessorReconciler
from girginosvm.features.registry import REGISTRY
from girginosvm.features.vm.hardware.commands import ChangeVm
from girginosvm.features.vm.snapshot.clone import CloneVm
from girginosvm.features.vm.snapshot.commands import CreateSnapshot, RevertSnapshot
from girginosvm.features.vm.vm.queries import ShowVm
from girginosvm.features.vm.vm.tasks import ReportTask
from tests.support.feature_engine import Engine
from tests.support.feature_reconciler import ReconcilerHarness, run_round
from tests.support.node_records import create_cluster, create_vm, find_pool
from tests.support.processor_records import AMD, NEW, OLD, UPDATED, report_processors, report_running, running_vm


def settings(engine: Engine, vm: str) -> tuple[str, str]:
    shown = ShowVm(vm=vm).fetch(engine.reader)
    return shown.cpu_model, shown.machine_type


def warnings(engine: Engine) -> list[str]:
    return [message.code for message in ShowDefaultCpuModel().fetch(engine.reader).warnings_said]


def test_new_vm_is_placed_on_a_node_that_offers_its_model(mixed: Engine) -> None:
    create_vm(mixed, "ballast", node="n1")
    (image,) = mixed.rows("SELECT id FROM image")
    preview = PreviewPlacement(image=image["id"], pool=find_pool(mixed), cpu_model="skylake-server").fetch(mixed.reader)
    assert (preview.fit, preview.reasons[1].text) == (1, "does not offer the CPU model Skylake-Server")
    created = create_vm(mixed, "web", cpu_model="SKYLAKE-server")
    assert (created["node"], settings(mixed, created["vm"])) == ("n1", ("Skylake-Server", ""))


def test_unknown_names_are_refused(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1")
    for command in (SetDefaultCpuModel(cpu_model="Skylark"), ChangeVm(vm=vm, cpu_model="Skylark")):
        with pytest.raises(Invalid, match="no node offers the CPU model Skylark"):
            mixed.run(command)
    with pytest.raises(Invalid, match="no node offers the machine type pc"):
        mixed.run(ChangeVm(vm=vm, machine_type="pc"))


def test_default_is_given_to_new_vms_and_to_those_that_ask(mixed: Engine) -> None:
    before = running_vm(mixed, "before", "n1")
    assert mixed.run(SetDefaultCpuModel(cpu_model="haswell-notsx"))["model"] == "Haswell-noTSX"
    after, own = running_vm(mixed, "after", "n1"), running_vm(mixed, "own", "n1", cpu_model="Host")
    assert [settings(mixed, vm)[0] for vm in (before, after, own)] == ["host", "Haswell-noTSX", "host"]
    mixed.run(ChangeVm(vm=before, cpu_model="default"))
    mixed.run(ResetDefaultCpuModel())
    last = running_vm(mixed, "last", "n1")
    assert [settings(mixed, vm)[0] for vm in (before, after, last)] == ["Haswell-noTSX", "Haswell-noTSX", "host"]


def test_models_of_all_nodes_are_listed_first(mixed: Engine) -> None:
    assert [(model.name, model.level, model.missing_on) for model in ListCpuModels().fetch(mixed.reader).items] == [
        ("Haswell-noTSX", "x86-64-v3", []),
        ("Westmere", "x86-64-v2", []),
        ("qemu64", "x86-64-v1", []),
        ("Skylake-Server", "x86-64-v4", ["n2"]),
    ]
    assert ShowDefaultCpuModel().fetch(mixed.reader).best_common == "Haswell-noTSX"


@pytest.mark.parametrize(
    ("model", "expected"),
    [
        ("host", ["processor.differ"]),
        ("Haswell-noTSX", []),
        ("Westmere", ["processor.low-level"]),
        ("Skylake-Server", ["processor.missing"]),
    ],
)
def test_default_has_warnings(mixed: Engine, model: str, expected: list[str]) -> None:
    mixed.run(SetDefaultCpuModel(cpu_model=model))
    assert warnings(mixed) == expected


def test_equal_nodes_have_no_warning_and_two_vendors_have_one(mixed: Engine) -> None:
    report_processors(mixed, n1=OLD)
    assert warnings(mixed) == []
    report_processors(mixed, n1=AMD)
    assert warnings(mixed) == ["processor.vendors"]


def test_machine_type_is_recorded_once_and_changed_by_users_only(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1")
    report_processors(mixed, n1=UPDATED)
    report_running(mixed, vm, GuestProcessor(model="host", machine_type="pc-q35-7.1"))
    assert settings(mixed, vm) == ("host", "pc-q35-7.2")
    assert mixed.run(ChangeVm(vm=vm, machine_type="Latest"))["restart_needed"]
    assert settings(mixed, vm) == ("host", "pc-q35-10.0")


def test_clone_has_the_model_and_machine_type_of_its_source(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1", cpu_model="Westmere")
    report_processors(mixed, n1=UPDATED)
    assert settings(mixed, mixed.run(CloneVm(vm=vm, name="copy"))["vm"]) == ("Westmere", "pc-q35-7.2")


def test_vm_joins_with_its_settings_and_the_processor_of_its_saved_memory(mixed: Engine) -> None:
    vm = running_vm(mixed, "web", "n1", cpu_model="Skylake-Server")
    mixed.run(CreateSnapshot(vm=vm, name="saved", memory=True))
    (task,) = mixed.rows("SELECT created_index AS task FROM vm_task")
    mixed.run(ReportTask(vm=vm, node="n1", result={"consistency": "memory", "allocated_bytes": 1}, **task))
    other = Engine()
    create_cluster(other)
    (command,) = joining_vms(mixed.reader, REGISTRY.holdings, "n1", str)
    other.run(command)
    assert settings(other, vm) == ("Skylake-Server", "pc-q35-7.2")
    report_processors(other, n1=OLD)
    report_running(other, vm)
    with pytest.raises(Conflict, match="does not offer the CPU model Skylake-Server"):
        other.run(RevertSnapshot(vm=vm, snapshot="saved"))
    other.close()


async def test_node_reports_its_processor_only_after_a_change(engine: Engine, tmp_path: Path) -> None:
    create_cluster(engine)
    harness = ReconcilerHarness(engine, tmp_path)
    reconciler, entries = ProcessorReconciler(harness.context), len(engine.log)
    assert not ShowNodeProcessor(node="n1").fetch(engine.reader).reported
    for _ in range(2):
        await run_round(reconciler)
    node = ShowNode(node="n1").fetch(engine.reader)
    assert (len(engine.log) - entries, node.cpu_vendor, node.cpu_level) == (1, "Intel", "x86-64-v3")
    with harness.host.state.edit("processor") as processor:
        processor["machine_types"] = list(UPDATED.machine_types)
    await run_round(reconciler)
    assert ShowNodeProcessor(node="n1").fetch(engine.reader).machine_types[0] == "pc-q35-10.0"


def test_lost_features_of_a_node_are_an_event(mixed: Engine) -> None:
    report_processors(mixed, n1=replace(NEW, features=NEW.features[:-1]), n2=NEW)
    (text,) = mixed.event_texts("processor.features-lost")
    assert text == "the processor of node h1 no longer has these features: avx512vl"


def test_long_list_of_features_is_cut() -> None:
    assert name_features("nmlkjihgfedcba") == "a, b, c, d, e, f, g, h, i, j, k, l (+2)"
